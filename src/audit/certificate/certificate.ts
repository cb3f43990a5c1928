/** @module A certificate of generation: the signed events with which the nodes generated a key, from its proposal to their confirmations. */
import { HsmError, unlessRefused } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { readNamedJson } from "../../identity/state-file.js";
import { isBlank } from "../../keys/dealing.js";
import { jointsOf, type JointRecord, type KeyRecord } from "../../keys/key-record.js";
import { KeyTracker } from "../../keys/key-tracker.js";
import { openMember } from "../../streams/members/member.js";
import { carry, IsCarriedList, type CarriedMessage } from "../../streams/wire/carried.js";
import type { SignedMessage } from "../../streams/wire/envelope.js";
import type { KeyEventType } from "../../streams/wire/keys.js";
import { StreamReader } from "../../streams/access/read.js";
import { keySubject, streamNames } from "../../streams/wire/subjects.js";
import { validated } from "../../base/validation/validate.js";
import { Equals } from "../../base/validation/validators.js";

export class KeyCertificate {
  @Equals(1) readonly version: number = 1;
  @Equals("thsm-key-certificate") readonly type: string = "thsm-key-certificate";
  @IsCarriedList() readonly messages!: CarriedMessage[];
}

const steps: ReadonlySet<KeyEventType> = new Set<KeyEventType>([
  "proposed",
  "joint-proposed",
  "joint-ready",
  "joint-dealt",
  "joint-recorded",
  "joint-accepted",
  "backed-up",
  "joint-activated",
  "joint-confirmed",
]);

/** Applies the life-cycle rules to the events of one generation. */
export class GenerationReplay {
  record: KeyRecord | undefined;
  /** The attempt as it was while it still had its events. */
  joint: JointRecord | undefined;
  readonly #tracker: KeyTracker;

  constructor(cluster: Cluster) {
    this.#tracker = new KeyTracker(cluster, { isExcerpt: true });
  }

  /**
   * Returns whether the message is a step of the generation that took effect.
   * @throws as `KeyTracker.apply`
   */
  add(message: SignedMessage): boolean {
    const before = this.record;
    const event = this.#tracker.open({ ...message, seq: 0, time: "" });
    if (event === undefined || !steps.has(event.type)) return false;
    if (before !== undefined && event.key !== before.keyId) return false;
    if (before?.state === "active" && event.type !== "joint-confirmed") return false;
    const { record } = this.#tracker.take(event, message.hash);
    this.record = record;
    if (record?.state === "proposed") [this.joint] = jointsOf(record);
    return record !== before;
  }
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` unless the nodes generated the key; `ERR_BROKER_UNREACHABLE` */
export async function exportCertificate(
  configFile: string,
  keyId: string,
): Promise<KeyCertificate> {
  const { cluster, connection } = await openMember(configFile);
  try {
    return await collect(new StreamReader(connection), cluster, keyId);
  } finally {
    await connection.close();
  }
}

async function collect(
  reader: Pick<StreamReader, "nextEntry">,
  cluster: Cluster,
  keyId: string,
): Promise<KeyCertificate> {
  const replay = new GenerationReplay(cluster);
  const messages: CarriedMessage[] = [];
  for (let seq = 1; !isComplete(replay.record);) {
    const entry = await reader.nextEntry(streamNames.keys, keySubject(keyId), seq);
    if (entry === undefined || entry.seq < seq) break;
    seq = entry.seq + 1;
    if ("message" in entry && unlessRefused(() => replay.add(entry.message)) === true) {
      messages.push(carry(entry.message));
    }
  }
  if (replay.record?.state === "active") return Object.assign(new KeyCertificate(), { messages });
  const text = `key ${keyId} has no certificate, because THSM_KEY does not show that the nodes generated it: thsm key show names its dealer`;
  throw new HsmError("ERR_INVALID_ARGUMENT", text);
}

/** Whether later events can add nothing. */
function isComplete(record: KeyRecord | undefined): boolean {
  if (record === undefined || isBlank(record.proposal)) return false;
  const { protocol, confirmed, proposal } = record.dealing;
  return protocol !== "joint" || confirmed.size === proposal.minimum;
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` for a file that cannot be read, or holds no certificate */
export function readCertificate(path: string): Promise<KeyCertificate> {
  return readNamedJson(path, "is not a file from thsm key certificate", (plain) =>
    validated(KeyCertificate, plain, "ERR_INVALID_ARGUMENT"),
  );
}
