/**
 * @module Reduces a node's key log to one history. The node may have read several, because the store was rolled back or
 * replaced. The newest is not always the right one: it may be an empty store that was accepted by mistake.
 */
import { isDeepStrictEqual } from "node:util";
import { wasActivated } from "./dealing.js";
import { HsmError } from "../base/errors.js";
import type { Cluster } from "../identity/cluster.js";
import { claimedSender, type StoredMessage } from "../streams/wire/envelope.js";
import { parseSubject } from "../streams/wire/subjects.js";
import { guardsOf, vetoOf, wasInForce } from "./guard-record.js";
import { dealingsOf, redealsOf, type KeyRecord } from "./key-record.js";
import { KeyTracker } from "./key-tracker.js";

/** Bounds the work for a forged log. */
const maxHistories = 32;

/** One key in one history. */
interface Version {
  readonly record: KeyRecord;
  readonly messages: readonly StoredMessage[];
  /** Hashes of the clients' events. */
  readonly decisions: ReadonlySet<string>;
  /** Hashes of the dealings that have signed, and that the records of this history have forgotten. */
  readonly pruned: ReadonlySet<string>;
}

/** For each key, keeps the events of one history. It verifies no signature: `planRecovery` does. */
export function oneHistory(cluster: Cluster, log: readonly StoredMessage[]): StoredMessage[] {
  const histories = splitHistories(log);
  if (histories.length < 2) return [...log];
  const chosen = new Map<string, Version>();
  for (const history of histories) {
    for (const [subject, version] of replayVersions(cluster, history)) {
      const earlier = chosen.get(subject);
      if (earlier === undefined || !isBetter(earlier, version)) chosen.set(subject, version);
    }
  }
  // Each event stays where it was first read, because the nodes' announcements around it decide whether it counts.
  const places = new Map<string, number>();
  const others = new Set<string>();
  return histories.flat().filter(({ subject, hash }) => {
    const version = chosen.get(subject);
    if (version === undefined) return !others.has(hash) && Boolean(others.add(hash));
    const place = places.get(subject) ?? 0;
    if (version.messages[place]?.hash !== hash) return false;
    places.set(subject, place + 1);
    return true;
  });
}

/** An entry whose number is not above its predecessor's replaces the entries from that number on. */
function splitHistories(log: readonly StoredMessage[]): StoredMessage[][] {
  interface Link {
    readonly message: StoredMessage;
    readonly before: Link | undefined;
  }
  const ends: (Link | undefined)[] = [];
  let last: Link | undefined;
  for (const message of log) {
    if (last !== undefined && last.message.seq >= message.seq) ends.push(last);
    while (last !== undefined && last.message.seq >= message.seq) last = last.before;
    last = { message, before: last };
  }
  return [...ends, last].slice(-maxHistories).map((end) => {
    const history: StoredMessage[] = [];
    for (let link = end; link !== undefined; link = link.before) history.push(link.message);
    return history.toReversed();
  });
}

/** The version of each key after this history, by the key's subject. */
function replayVersions(cluster: Cluster, history: readonly StoredMessage[]): Map<string, Version> {
  const pruned = new Set<string>();
  const lives = new KeyTracker(cluster, {
    verify: claimedSender,
    onPruned: ({ hash, state }) => void (wasActivated(state) && pruned.add(hash)),
  });
  const found = new Map<
    string,
    { key: string; messages: StoredMessage[]; decisions: Set<string> }
  >();
  for (const message of history) {
    try {
      const subject = parseSubject(message.subject);
      if (subject.kind !== "key" || lives.applyClusterEvent(message)) continue;
      const own = found.getOrInsert(message.subject, {
        key: subject.key,
        messages: [],
        decisions: new Set(),
      });
      own.messages.push(message);
      const event = lives.open(message);
      if (event === undefined) continue;
      lives.judge(event, message.hash);
      if ("client" in event) own.decisions.add(message.hash);
    } catch (error) {
      if (!(error instanceof HsmError)) throw error;
    }
  }
  const versions = new Map<string, Version>();
  for (const [subject, { key, messages, decisions }] of found) {
    const record = lives.get(key);
    if (record !== undefined) versions.set(subject, { record, messages, decisions, pruned });
  }
  return versions;
}

/** Whether the earlier history of a key is preferred to the later one. */
function isBetter(earlier: Version, later: Version): boolean {
  const old = earlier.record;
  const next = later.record;
  if (!wasActive(old) || !wasActive(next)) return wasActive(old);
  // Two keys with one id. If the nodes generated them, they may even share their blank proposal.
  if (dealingsOf(old)[0]?.hash !== dealingsOf(next)[0]?.hash) return isInUse(old) && !isInUse(next);
  // The nodes hold the shares of the dealing that they activated last.
  if (old.dealing.hash !== next.dealing.hash) {
    const staged = basesOfStagedRestores(next, old);
    // An inserted backup invalidates the guard. Only an administrator erases the shares that such a restore replaces.
    if (old.wasGuarded && !next.wasGuarded && staged.includes(old.dealing.hash)) return true;
    return [next.dealing.hash, ...staged].some((one) => hasReplaced(earlier, one));
  }
  // The nodes sign nothing in a history without their guard. They keep a guarded key's shares even if it is destroyed.
  if (old.wasGuarded !== next.wasGuarded) return old.wasGuarded;
  if ([...earlier.decisions].every((hash) => later.decisions.has(hash))) return false;
  // The later history has lost decisions. In doubt the key stays, because a client can destroy it again.
  if (isInUse(old) !== isInUse(next)) return isInUse(old);
  const had = listGuardIds(old);
  const has = listGuardIds(next);
  // After a rollback, the nodes may have stored a veto of that guard instead.
  const isVetoed = had.some((id) => vetoOf(next, id)?.hash !== undefined);
  if (had.length > has.length && has.every((id) => had.includes(id)) && !isVetoed) return true;
  return [...later.decisions].every((hash) => earlier.decisions.has(hash));
}

function listGuardIds(record: KeyRecord): string[] {
  return guardsOf(record)
    .filter(wasInForce)
    .map(({ id }) => id);
}

function wasActive({ state }: KeyRecord): boolean {
  return state === "active" || state === "destroyed";
}

function isInUse({ state, ends }: KeyRecord): boolean {
  return state === "active" && ends === undefined;
}

function hasReplaced({ record, pruned }: Version, dealing: string): boolean {
  const same = record.others.find(({ hash }) => hash === dealing);
  return wasActivated(same?.state) || pruned.has(dealing);
}

/**
 * The dealings from which restores lead to the present one, if the earlier history lacks their backups. A real backup
 * is recorded before its dealing is activated, so one that appears only afterwards was inserted.
 */
function basesOfStagedRestores(record: KeyRecord, earlier: KeyRecord): string[] {
  const bases: string[] = [];
  let ancestor: string | undefined = record.dealing.hash;
  for (const { hash, base } of dealingsOf(record).toReversed()) {
    if (hash !== ancestor || base === undefined) continue;
    ancestor = base;
    const { backup } = redealsOf(record).find(({ dealing }) => dealing === hash) ?? {};
    if (backup !== undefined && !earlier.backups.some((one) => isDeepStrictEqual(one, backup))) {
      bases.push(base);
    }
  }
  return bases;
}
