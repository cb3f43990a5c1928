/**
 * @module The operations that exposed a private key or put it at risk: imports, backups, redeals, restores,
 * rehearsals and destructions. Only events that count by the life-cycle rules are listed. The audit reports the others as findings.
 */
import type { Cluster } from "../../identity/cluster.js";
import { wasActivated } from "../../keys/dealing.js";
import { exposuresOf, rehearsedReason, type KeyExposure } from "../../keys/exposure.js";
import { dnskeyNameOf, isImportedProposal } from "../../keys/group-key.js";
import { isRefusal } from "../../keys/refusal.js";
import {
  dealingsOf,
  dealingWith,
  jointsOf,
  redealsOf,
  type KeyRecord,
  type RedealRecord,
} from "../../keys/key-record.js";
import { KeyTracker } from "../../keys/key-tracker.js";
import type { KeyEvent } from "../../streams/wire/keys.js";
import type { AuditedEvent } from "../checks/audit-items.js";
import { unlessRefused } from "../../base/errors.js";
import { presentLines } from "../../base/util/lists.js";

export interface KeyOperation {
  readonly kind:
    | "import"
    | "backup"
    | "redeal"
    | "restore"
    | "rehearsal"
    | "destruction"
    | "revival";
  readonly key: string;
  readonly label: string;
  /** The client that requested the operation. */
  readonly client: string;
  /** By that client's clock. */
  readonly time: string;
  /** The entry of THSM_KEY that began the operation. */
  readonly seq: number;
  /** The nodes that approved a redeal, or the custodians who approved a restore or a rehearsal. */
  readonly approvedBy: readonly string[];
  /** Set for a redeal in which nodes gave their shares to the client. */
  readonly hadDealer?: true;
  /** Set for a restore that has led to no new shares. The log cannot tell it from a rehearsal that is open or has failed. */
  readonly isUnfinished?: true;
  /** Set for a restore under a new id: the first id of the same key. */
  readonly formerKey?: string;
  readonly text: string;
}

type Origin = Pick<KeyOperation, "client" | "time" | "seq">;
type Described = Pick<
  KeyOperation,
  "kind" | "hadDealer" | "isUnfinished" | "formerKey" | "text"
> & {
  readonly approvedBy?: readonly string[];
};

const origins: ReadonlySet<KeyEvent["type"]> = new Set<KeyEvent["type"]>([
  "proposed",
  "redeal-proposed",
  "redeal-wished",
  "reshare-proposed",
  "destroyed",
]);

export class KeyOperations {
  readonly #lives: KeyTracker;
  /** By message hash. */
  readonly #origins = new Map<string, Origin>();
  /** A key's final record does not name these events. */
  readonly #completed: KeyOperation[] = [];

  constructor(cluster: Cluster) {
    this.#lives = new KeyTracker(cluster);
  }

  add({ stream, message, body }: AuditedEvent): void {
    unlessRefused(() => this.#lives.applyClusterEvent(message));
    if (stream !== "THSM_KEY" || body === undefined || !isKeyEvent(body)) return;
    const before = this.#lives.get(body.key);
    const after = this.#lives.judge(body, message.hash);
    if (!("client" in body)) return;
    const origin = { client: body.client, time: body.time, seq: message.seq };
    if (origins.has(body.type)) this.#origins.getOrInsert(message.hash, origin);
    if (before === undefined || after === undefined || isRefusal(after)) return;
    if (before.state === "destroyed" && after.state === "active") {
      const text = "The destruction was cancelled, and the key signs again.";
      this.#completed.push(operation(after, origin, { kind: "revival", text }));
    } else if (body.type === "backed-up" && after.backups.length > before.backups.length) {
      const text = `Any ${body.opening} of the custodians ${body.custodians.join(", ")} can reconstruct the key.`;
      this.#completed.push(operation(after, origin, { kind: "backup", text }));
    }
  }

  /** The key's record after the events so far. */
  record(key: string): KeyRecord | undefined {
    return this.#lives.get(key);
  }

  /** Every key's record after the events so far. */
  records(): Iterable<KeyRecord> {
    return this.#lives.all();
  }

  /** By key id: when a machine held the whole key. Keys that never signed are left out. */
  exposures(): Record<string, KeyExposure[]> {
    const used = [...this.#lives.all()].filter(({ dealing }) => wasActivated(dealing.state));
    return Object.fromEntries(used.map((record) => [record.keyId, exposuresOf(record)]));
  }

  /** In the order of THSM_KEY. */
  list(): KeyOperation[] {
    const firstKeyIds = new Map<string, string>();
    const recorded = [...this.#lives.all()].flatMap((record) =>
      [...describeOrigin(record, firstKeyIds), ...describeLife(record)].flatMap(
        ([hash, described]) => {
          const origin = this.#origins.get(hash);
          return origin === undefined ? [] : [operation(record, origin, described)];
        },
      ),
    );
    const completed = this.#completed.map((one) => ({
      ...one,
      label: this.#lives.get(one.key)?.label ?? one.label,
    }));
    return [...recorded, ...completed].toSorted((one, other) => one.seq - other.seq);
  }
}

function isKeyEvent(body: NonNullable<AuditedEvent["body"]>): body is KeyEvent {
  return "type" in body && "key" in body && !("object" in body);
}

function operation({ keyId, label }: KeyRecord, origin: Origin, what: Described): KeyOperation {
  return { key: keyId, label, ...origin, approvedBy: [], ...what };
}

/** An operation with the hash of the message that began it. */
type Entry = readonly [hash: string, described: Described];

/**
 * A restore under a new key id records no request, so it is recognised by its public key.
 * `firstKeyIds`: for each public key so far, the first key that had it.
 */
function describeOrigin(record: KeyRecord, firstKeyIds: Map<string, string>): Entry[] {
  const [first] = dealingsOf(record);
  if (first === undefined || !wasActivated(first.state)) return [];
  const publicKey = dnskeyNameOf(first.proposal) ?? record.keyId;
  const earlier = firstKeyIds.get(publicKey);
  if (earlier !== undefined) {
    const text = `This is key ${earlier} under a new id. It came from a backup or a key file.`;
    return [[record.hash, { kind: "restore", formerKey: earlier, text }]];
  }
  firstKeyIds.set(publicKey, record.keyId);
  const text = "The key came from a key file or a backup. Any copy of it can still sign.";
  return isImportedProposal(first.proposal) ? [[record.hash, { kind: "import", text }]] : [];
}

function describeLife(record: KeyRecord): Entry[] {
  const destroyed = record.owner === undefined ? "The key" : "The session key";
  return [
    // Any client can publish requests without end, so one that nobody approved is not listed.
    ...redealsOf(record)
      .filter(({ approved, custodianApprovals }) => approved.size + custodianApprovals.size > 0)
      .map((redeal) => [redeal.hash, describeRedeal(record, redeal)] as const),
    ...record.destructions.map(
      (hash) => [hash, { kind: "destruction", text: `${destroyed} stopped signing.` }] as const,
    ),
  ];
}

function describeRedeal(record: KeyRecord, redeal: RedealRecord): Described {
  const { request, backup, approved, released, custodianApprovals, end } = redeal;
  const custodians = (backup?.custodians ?? []).filter(({ key }) => custodianApprovals.has(key));
  const names = custodians.map(({ name }) => name);
  const sources = backup === undefined ? [...released] : names;
  const what = backup === undefined ? "their shares" : "their parts of the backup";
  const dealing = dealingWith(record, redeal.dealing);
  const isFinished = wasActivated(dealing?.state);
  const isOpened = backup !== undefined && custodianApprovals.size >= backup.opening;
  // That it was a test is only the client's word, so the text keeps the reason that the custodians saw.
  if (isOpened && !isFinished && end === rehearsedReason) {
    const text = `${names.join(", ")} gave ${what} to ${request.client}, which reconstructed the key, and recorded that as a test of the backup. The nodes' shares did not change. Stated reason: ${request.reason}`;
    return { kind: "rehearsal", approvedBy: names, text };
  }
  const outcome = isFinished
    ? `The key then signed with ${request.threshold} of ${request.parties.join(", ")}.`
    : end === undefined
      ? "The operation has not finished."
      : `The operation ended without new shares: ${end}.`;
  const hasDealt = jointsOf(record).some((one) => one.parent === redeal.hash && one.hasDealt);
  const sentences = presentLines([
    hasDealt && `The holders reshared the key to ${request.parties.join(", ")}, without a dealer.`,
    sources.length > 0 && `${sources.join(", ")} gave ${what} to ${request.client}.`,
    outcome,
    request.lost !== undefined && `Declared lost: ${request.lost.join(", ")}.`,
    `Stated reason: ${request.reason}`,
  ]);
  return {
    kind: backup === undefined ? "redeal" : "restore",
    approvedBy: backup === undefined ? [...approved] : names,
    ...(backup === undefined && sources.length > 0 && { hadDealer: true }),
    ...(backup !== undefined && !isFinished && { isUnfinished: true }),
    text: sentences.join(" "),
  };
}
