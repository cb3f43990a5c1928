/**
 * @module Lets a recovery leave out the messages with which a compromised client has flooded THSM_KEY. Each key has a subject
 * of its own, and no rule relates two keys, so what is left out on one subject cannot change another key.
 */
import { HsmError, unlessRefused } from "../base/errors.js";
import type { Cluster } from "../identity/cluster.js";
import { claimedSender, type StoredMessage } from "../streams/wire/envelope.js";
import { settingsKey } from "../streams/wire/erasures.js";
import { keySubject, parseSubject } from "../streams/wire/subjects.js";
import { parseJson } from "../base/validation/validate.js";

/** The keys and objects that this client has created since this time, and its floods on older ones. */
export interface Omission {
  readonly client: string;
  /** By the NATS server's clock. */
  readonly since: Date;
  /** Ids of keys whose messages all stay. */
  readonly keep?: readonly string[];
}

/** A key that may be in use, and of which messages were left out. */
export interface OmittedKey {
  readonly keyId: string;
  /** Undefined for an older key, which only lacks the client's later messages. */
  readonly label: string | undefined;
}

/** More than a client publishes on one key in years of daily refreshes. */
const maxOnOlderSubject = 5000;
const wholeKeyId = /^[0-9a-f]{32}$/;

interface SubjectState {
  /** The client created it since that time. The first message decides, because a recovery stores copies with a new time. */
  readonly isNew: boolean;
  readonly label: string | undefined;
  /** The client's messages since that time. */
  count: number;
}

/** Filters one key log while it is read, because the whole log may not fit in memory. */
export class OmissionFilter {
  /** How many messages were left out so far. */
  count = 0;
  /** By subject. */
  readonly keys: Map<string, OmittedKey> = new Map();
  readonly #cluster: Cluster;
  readonly #omission: Omission;
  readonly #kept: ReadonlySet<string>;
  readonly #subjects = new Map<string, SubjectState>([
    [keySubject(settingsKey), { isNew: false, label: undefined, count: 0 }],
  ]);
  #lastSeq = 0;

  /** @throws HsmError `ERR_INVALID_ARGUMENT` unless the client is retired and the time and the ids are valid */
  constructor(cluster: Cluster, omission: Omission) {
    const fault = whyInvalidOmission(cluster, omission);
    if (fault !== undefined) throw new HsmError("ERR_INVALID_ARGUMENT", fault);
    this.#cluster = cluster;
    this.#omission = omission;
    this.#kept = new Set(omission.keep?.map(keySubject));
  }

  /** Verifies no signature: a forged entry can only cause omissions, which the log's owner could make anyway. */
  omits(message: StoredMessage): boolean {
    // This entry is the only sign that the log continues with another history.
    const startsHistory = message.seq <= this.#lastSeq;
    this.#lastSeq = message.seq;
    const isOmitted = this.#isFlood(message) && !startsHistory;
    if (isOmitted) this.count++;
    return isOmitted;
  }

  #isFlood(message: StoredMessage): boolean {
    const { subject } = message;
    if (this.#kept.has(subject)) return false;
    const isCovered = this.#isCovered(message);
    const { type, label } = isCovered ? readClaims(message) : {};
    const state = this.#subjects.getOrInsert(subject, { isNew: isCovered, label, count: 0 });
    const isExcess = isCovered && ++state.count > maxOnOlderSubject;
    const isActivation = type === "activated" || type === "joint-activated";
    if (state.isNew ? isActivation : isExcess) this.#note(subject, state);
    return state.isNew || isExcess;
  }

  #note(subject: string, { isNew, label = "" }: SubjectState): void {
    const parsed = parseSubject(subject);
    if (parsed.kind !== "key" || !wholeKeyId.test(parsed.key) || parsed.key === settingsKey) return;
    this.keys.set(subject, { keyId: parsed.key, label: isNew ? label : undefined });
  }

  #isCovered(message: StoredMessage): boolean {
    const { client, since } = this.#omission;
    if (Date.parse(message.time) < since.getTime()) return false;
    const sender = unlessRefused(() => claimedSender(this.#cluster, message));
    return sender?.role === "client" && sender.name === client;
  }
}

function whyInvalidOmission(
  cluster: Cluster,
  { client, since, keep = [] }: Omission,
): string | undefined {
  const member = cluster.find("client", client);
  if (member === undefined) return `cluster.toml has no client ${client}`;
  if (!member.retired) {
    return `client ${client} is not retired, so it could publish the same again. Retire it first (docs/operate/members.md)`;
  }
  if (Number.isNaN(since.getTime())) return "the time since which to omit is not a valid date";
  const other = keep.find((id) => !wholeKeyId.test(id));
  return other === undefined
    ? undefined
    : `${JSON.stringify(other)} is not a whole key id of 32 hex digits`;
}

function readClaims({ payload }: StoredMessage): { type?: unknown; label?: string } {
  const { type, label }: { type?: unknown; label?: unknown } = Object(
    unlessRefused(() => parseJson(payload)),
  );
  // A copy, because a slice would keep a long label in memory.
  return typeof label === "string"
    ? { type, label: Buffer.from(label.slice(0, 64)).toString() }
    : { type };
}
