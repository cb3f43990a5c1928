/**
 * @module Plans what to append to THSM_KEY so that it matches the nodes' key logs. Signatures prove an event's
 * sender but not its position, and up to k−1 logs may be truncated, reordered or padded. So the order counts
 * as far as k logs agree on it, and beyond that only if it changes no key.
 */
import { isDeepStrictEqual } from "node:util";
import { HsmError, unlessRefused } from "../base/errors.js";
import type { Cluster } from "../identity/cluster.js";
import { verifyMessage, type StoredMessage } from "../streams/wire/envelope.js";
import { isStep, maxKeyPayloadBytes, type KeyEvent } from "../streams/wire/keys.js";
import { parseSubject, streamNames } from "../streams/wire/subjects.js";
import { wasActivated } from "./dealing.js";
import { guardInForce } from "./guard-record.js";
import { vetoDigest, listVetoed } from "./guard-succession.js";
import { dealingWith, type KeyRecord } from "./key-record.js";
import { KeyTracker, type KeyTrackerOptions } from "./key-tracker.js";
import { lostStatements } from "./lost-statements.js";

/** A node's key log, or THSM_KEY of an export. It is not trusted. */
export interface KeySource {
  readonly name: string;
  readonly messages: readonly StoredMessage[];
}

export interface RecoveryPlan {
  /** The messages to publish, in this order. Empty if the store lacks nothing. */
  readonly append: readonly StoredMessage[];
  /** Every key as it is afterwards. */
  readonly keys: readonly KeyRecord[];
  readonly warnings: readonly string[];
}

/** One occurrence of a verified message. Sources share these objects, so they compare by identity. */
interface Item {
  readonly message: StoredMessage;
  /** Undefined for objects, and for messages that no rule reads. */
  readonly event: KeyEvent | undefined;
  /** The id of the certificate or data object. */
  readonly object: string | undefined;
}

type Keys = ReadonlyMap<string, KeyRecord>;

interface Log {
  readonly name: string;
  readonly items: readonly Item[];
  readonly hashes: ReadonlySet<string>;
  /** The keys according to this log alone. */
  readonly keys: Keys;
}

/** Anyone can repeat a message. Beyond this many copies, only those that change a key are kept. */
const maxCopies = 8;
const leaveOut =
  "Nothing was published. Ask the nodes' administrators which is true, and repeat the command without the false or outdated files";

/**
 * @param stored what THSM_KEY holds now
 * @throws HsmError `ERR_CONFLICT` if the sources disagree about a key, or if appending cannot repair the store
 */
export function planRecovery(
  cluster: Cluster,
  sources: readonly KeySource[],
  stored: readonly StoredMessage[],
): RecoveryPlan {
  const read = itemReader(cluster);
  const keysAfter = (items: Iterable<Item>, onPruned?: KeyTrackerOptions["onPruned"]): Keys => {
    const lives = new KeyTracker(cluster, { onPruned });
    for (const item of items) apply(lives, item);
    return new Map([...lives.all()].map((record) => [record.keyId, record]));
  };
  const warnings: string[] = [];
  const logs = sources.map(({ name, messages }): Log => {
    const { items, invalid } = read(messages);
    if (invalid > 0)
      warnings.push(
        `${name}: ${invalid} of its messages are not signed by any member in cluster.toml`,
      );
    return { name, items, hashes: collectHashes(items), keys: keysAfter(items) };
  });
  const quorum = Math.min(logs.length, highestThreshold(logs));
  const merged = merge(logs, quorum, keysAfter);
  const logged = keysAfter(merged);
  warnings.push(...checkEndings(logged, logs, quorum));

  const store = read(stored).items;
  // What only the store has was published after everything in the logs.
  const wanted = keysAfter(new Set([...merged, ...store]));
  const present = collectHashes(store);
  const isComplete =
    merged.every(({ object, message }) => object !== undefined || present.has(message.hash)) &&
    isDeepStrictEqual(keysAfter(store), wanted);
  const append = findMissing(store, merged).filter(
    ({ object }) => !isComplete || object !== undefined,
  );
  const erased = new Set<string>();
  const keys = keysAfter([...store, ...append], ({ hash }) => erased.add(hash));
  const mismatched = firstDifference(wanted, keys);
  if (mismatched !== undefined) {
    const [would, should] = [keys, wanted].map((one) => describeState(one.get(mismatched.keyId)));
    const result =
      would === should
        ? "would differ from the key logs"
        : `would be ${would}, but should be ${should}`;
    throw new HsmError(
      "ERR_CONFLICT",
      `THSM_KEY holds later events that would precede the missing ones: key ${describeKey(mismatched)} ${result}. ` +
        "Nothing was published. Stop all nodes and clients, move the store of every NATS server aside, run thsm cluster provision, and repeat this command",
    );
  }
  warnings.push(
    ...endingsInStore(keys, logged),
    ...lostDealings(keys, erased, merged),
    ...findLostInGaps(keys, wanted),
  );
  return { append: append.map(({ message }) => message), keys: [...keys.values()], warnings };
}

function apply(lives: KeyTracker, { event, message }: Item): void {
  if (event === undefined) unlessRefused(() => lives.applyClusterEvent(message));
  else lives.judge(event, message.hash);
}

/** Verifies and parses each message once, however many sources have it. */
function itemReader(
  cluster: Cluster,
): (messages: readonly StoredMessage[]) => { items: Item[]; invalid: number } {
  const opener = new KeyTracker(cluster);
  const known = new Map<string, Item[] | undefined>();
  const open = (message: StoredMessage): Item | undefined => {
    const subject = unlessRefused(() => parseSubject(message.subject));
    // A member can sign any subject, and the command must not publish elsewhere.
    if (subject?.kind !== "key" && subject?.kind !== "object") return undefined;
    if (message.stream !== streamNames.keys || message.payload.length > maxKeyPayloadBytes)
      return undefined;
    const object = subject.kind === "object" ? subject.object : undefined;
    const event = object === undefined ? unlessRefused(() => opener.open(message)) : undefined;
    const isSigned =
      event !== undefined || unlessRefused(() => verifyMessage(cluster, message)) !== undefined;
    return isSigned ? { message, event, object } : undefined;
  };
  return (messages) => {
    const counts = new Map<string, number>();
    const lives = new KeyTracker(cluster);
    const items: Item[] = [];
    let invalid = 0;
    for (const message of messages) {
      const name = `${message.hash} ${message.signature}`;
      if (!known.has(name)) {
        const item = open(message);
        known.set(name, item && [item]);
      }
      const copies = known.get(name);
      const count = counts.get(name) ?? 0;
      counts.set(name, count + 1);
      if (copies?.[0] === undefined) {
        invalid++;
        continue;
      }
      // A node's event that was refused as too early counts when it is stored again.
      const { event } = copies[0];
      const before = event && lives.get(event.key);
      const { inForce } = lives.rosters;
      apply(lives, copies[0]);
      const hasChanged =
        event === undefined ? lives.rosters.inForce !== inForce : lives.get(event.key) !== before;
      if (count < maxCopies || hasChanged) items.push((copies[count] ??= { ...copies[0] }));
    }
    return { items, invalid };
  };
}

function highestThreshold(logs: readonly Log[]): number {
  let highest = 1;
  for (const { keys } of logs) {
    for (const { state, dealing } of keys.values()) {
      if (state === "active" || state === "destroyed")
        highest = Math.max(highest, dealing.threshold);
    }
  }
  return highest;
}

/**
 * Continues the agreed order with each log in turn. One of these versions is the true history followed by padding,
 * which a dishonest node could publish at any time. So if all versions give the same keys, any of them will do.
 */
function merge(
  logs: readonly Log[],
  quorum: number,
  keysAfter: (items: Iterable<Item>) => Keys,
): Item[] {
  const agreed = agreeOnOrder(logs, quorum);
  const longestFirst = logs.toSorted((one, other) => other.items.length - one.items.length);
  const everything = longestFirst.flatMap(({ items }) => items);
  const versions = longestFirst.map(({ name, items }) => {
    const order = [...new Set([...agreed, ...items, ...everything])];
    return { name, order, keys: keysAfter(order) };
  });
  const [first] = versions;
  for (const { keys } of versions) {
    const disputed = firstDifference(first?.keys ?? keys, keys);
    if (disputed === undefined) continue;
    const claims = logs.map(
      (log) => `${describeState(log.keys.get(disputed.keyId))} by ${log.name}`,
    );
    throw new HsmError(
      "ERR_CONFLICT",
      `the files disagree about the order of events, and fewer than ${quorum} support one order: key ${describeKey(disputed)} is ${claims.join("; ")}. ${leaveOut}`,
    );
  }
  return first?.order ?? [];
}

/** Takes the next event as long as a quorum of the logs, and so an honest one, has it next. */
function agreeOnOrder(logs: readonly Log[], quorum: number): Set<Item> {
  const agreed = new Set<Item>();
  const cursors = logs.map(({ items }) => ({ items, at: 0 }));
  for (;;) {
    const votes = new Map<Item, number>();
    for (const cursor of cursors) {
      let next = cursor.items[cursor.at];
      while (next !== undefined && agreed.has(next)) next = cursor.items[++cursor.at];
      if (next !== undefined) votes.set(next, (votes.get(next) ?? 0) + 1);
    }
    const [winner, another] = [...votes].filter(([, count]) => count >= quorum);
    if (winner === undefined || another !== undefined) return agreed;
    agreed.add(winner[0]);
  }
}

/**
 * If one log shows a key in use, ending the key takes the support of k logs. A remaining conflict gives a
 * warning.
 */
function checkEndings(keys: Keys, logs: readonly Log[], quorum: number): string[] {
  return [...keys.values()].flatMap((record) => {
    const { keyId, state, ends, owner, lastDecision } = record;
    if (owner !== undefined || (state === "active" && ends === undefined)) return [];
    const objectors = logs.filter((log) => {
      const own = log.keys.get(keyId);
      return own?.state === "active" && endsEarlier(record, own);
    });
    if (objectors.length === 0) return [];
    const fate = `key ${describeKey(record)} is ${describeState(record)}`;
    const witnesses = logs.filter(({ hashes }) => hashes.has(lastDecision));
    if (witnesses.length < quorum) {
      throw new HsmError(
        "ERR_CONFLICT",
        `${fate} only by ${joinNames(witnesses)}, and in use by ${joinNames(objectors)}. ${leaveOut}`,
      );
    }
    // A log that ends before the decision is merely outdated.
    const informed = objectors.filter((log) => witnesses.includes(log));
    if (informed.length === 0) return [];
    return `${fate}, but in use by ${joinNames(informed)}: if you need it, run thsm key keep ${keyId} before you start the nodes`;
  });
}

function endsEarlier({ state, ends }: KeyRecord, other: KeyRecord): boolean {
  return (
    state !== "active" || (ends !== undefined && (other.ends === undefined || ends < other.ends))
  );
}

/** The nodes protect their shares only until their administrators accept the store. */
function endingsInStore(keys: Keys, logged: Keys): string[] {
  return [...keys.values()].flatMap((record) => {
    const own = logged.get(record.keyId);
    if (own?.state !== "active" || own.owner !== undefined || !endsEarlier(record, own)) return [];
    return `key ${describeKey(record)} is ${describeState(record)} by the store alone: if you need it, run thsm key keep ${record.keyId} before you start the nodes`;
  });
}

/** Nodes erase their earlier shares after they have confirmed a dealing, so a result without it cannot sign. */
function lostDealings(keys: Keys, erased: ReadonlySet<string>, items: readonly Item[]): string[] {
  const confirmers = new Map<string, Set<string>>();
  const warnings = new Set<string>();
  for (const { event } of items) {
    if (event === undefined || !isStep(event, "confirm") || erased.has(event.proposal)) continue;
    const record = keys.get(event.key);
    const nodes = confirmers.getOrInsert(event.proposal, new Set()).add(event.node);
    if (record?.state !== "active" || nodes.size !== record.dealing.threshold) continue;
    if (wasActivated(dealingWith(record, event.proposal)?.state)) continue;
    warnings.add(
      `key ${describeKey(record)} is ${describeState(record)}, but its nodes have confirmed shares that this history lacks: erase nothing, and try their other key logs`,
    );
  }
  return [...warnings];
}

function findLostInGaps(keys: Keys, wanted: Keys): string[] {
  return [...wanted.values()].flatMap((record) => {
    const result = keys.get(record.keyId);
    if (result?.state !== "active") return [];
    return lostStatements(record, result).map(
      (what) => `key ${describeKey(record)} has lost ${what}`,
    );
  });
}

/**
 * What must follow so that the store has all of `wanted` in order. An event that the store has too early is published
 * again. Each object has an order of its own, because another client's login may have to publish it later.
 */
function findMissing(store: readonly Item[], wanted: readonly Item[]): Item[] {
  const positions = new Map<string, number[]>();
  for (const [position, { message }] of store.entries()) {
    positions.getOrInsert(message.hash, []).push(position);
  }
  const reached = new Map<string | undefined, number>();
  return wanted.filter(({ message, object }) => {
    const after = reached.get(object) ?? -1;
    const position = positions.get(message.hash)?.find((one) => one > after);
    reached.set(object, position ?? Infinity);
    return position === undefined;
  });
}

function firstDifference(one: Keys, other: Keys): KeyRecord | undefined {
  return [...one.values(), ...other.values()].find(
    ({ keyId }) =>
      !isDeepStrictEqual(
        extractSigningState(one.get(keyId)),
        extractSigningState(other.get(keyId)),
      ),
  );
}

/** What decides whether, how and for how long a key signs. Nodes repeat their receipts by themselves. */
function extractSigningState(record: KeyRecord | undefined): unknown[] {
  if (record === undefined || record.state === "proposed" || record.state === "abandoned")
    return [];
  const { hash, state, dealing, lastDecision, ends, label, id, isUndestroyable, backups } = record;
  return [
    hash,
    state,
    dealing.hash,
    dealing.holders,
    lastDecision,
    ends,
    label,
    id,
    isUndestroyable,
    backups,
    record.guardId,
    listVetoed(record),
  ];
}

export function describeState(record: KeyRecord | undefined): string {
  if (record?.state !== "active") return record?.state ?? "unknown";
  const { epoch, parties, holders } = record.dealing;
  const nodes = holders.map((party) => parties[party - 1]).join(" ");
  const end = record.ends === undefined ? "" : `, to be destroyed at ${record.ends}`;
  const guard = guardInForce(record);
  const { length } = listVetoed(record);
  // Two histories may veto different statements.
  const vetoes = length === 0 ? "0" : `${length} with digest ${vetoDigest(record).slice(0, 8)}`;
  const guarded = guard === undefined ? "" : `, guard ${guard.id.slice(0, 8)}, vetoes: ${vetoes}`;
  return `active (epoch ${epoch} on ${nodes}${guarded}${end})`;
}

function describeKey({ label, keyId }: KeyRecord): string {
  return `${JSON.stringify(label)} (${keyId.slice(0, 8)})`;
}

function joinNames(logs: readonly Log[]): string {
  return logs.map(({ name }) => name).join(", ");
}

function collectHashes(items: readonly Item[]): Set<string> {
  return new Set(items.map(({ message }) => message.hash));
}
