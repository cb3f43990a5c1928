/** @module Queries the other servers of zones: their secondaries, a second provider's servers, and their parents. */
import { dsRecordsIn, nameServersIn, serialOf, usableDs } from "../../../dns/apex.js";
import { longestTtlMs, type CachedSet } from "../../../dns/caches.js";
import { asParent, Observer } from "../../../dns/observer.js";
import { queryTypes, rcodes, type Answer } from "../../../dns/query.js";
import { fetchZones, type Answers } from "../../../dns/samples.js";
import { isAfter } from "../../../knot/serials.js";
import { groupKeys } from "../../../base/util/key-groups.js";
import { namesKey } from "./zone-removal.js";
import type { Remote, RemoteState, WatchedZone } from "./zone-types.js";
import { judgeZone, type Judgement } from "./zone-verdict.js";

export interface Subject {
  readonly watched: WatchedZone;
  /** What this host's server has answered just before. */
  readonly own: Judgement;
  /** Its keys have changed, or it has had a fault. */
  readonly isUrgent: boolean;
}

/** Reports are 80 s apart, so each zone has its turn every eight minutes. A few zones have it in each report. */
const [turns, leastZones] = [6, 100];
const dueMs = 8.5 * 60_000;
const outdatedMs = 20 * 60_000;
const [totalMs, judgingMs] = [20_000, 20_000];
/** One more than a DS record with SHA-384 has, so that a longer one still matches no key. */
const mostDsBytes = 53;
const mostDs = 32;
const rrsigTagAt = 16;

/** Returns each zone's `remotes`. Those that were not asked keep their state. */
export async function queryRemotes(subjects: readonly Subject[]): Promise<RemoteState[][]> {
  const all = subjects.map((subject) =>
    (subject.watched.remotes ?? []).map((state) => ({ subject, state })),
  );
  const servers = groupKeys(all.flat(), ({ state }) => `${state.kind} ${state.addresses.join()}`);
  const asking = servers.map(async ([, group]) => {
    const share = Math.max(leastZones, Math.ceil(group.length / turns));
    const due = group
      .toSorted((a, b) => (a.state.checkedMs ?? 0) - (b.state.checkedMs ?? 0))
      .filter(
        ({ subject, state }, i) =>
          i < share || subject.isUrgent || ageOf(state) > dueMs || state.lag !== undefined,
      );
    return { due, answers: await ask(group[0].state, due) };
  });
  // The arithmetic waits for all answers, because it would make another server look silent.
  const results = await Promise.all(asking);
  const count = results.flatMap(({ due }) => due).length;
  for (const { due, answers } of results) {
    const endMs = performance.now() + (judgingMs * due.length) / count;
    for (const [i, one] of due.entries()) {
      const answer = performance.now() < endMs ? answers[i] : undefined;
      one.state = judgeRemote(one.subject, one.state, answer ?? { apex: [undefined] }, Date.now());
    }
  }
  return all.map((ones) => ones.map(({ state }) => state));
}

function ageOf({ checkedMs = 0 }: RemoteState, nowMs: number = Date.now()): number {
  return Math.abs(nowMs - checkedMs);
}

/** For a parent, `apex` has the answers for DS, NS and SOA. */
async function ask(
  { kind, addresses }: Remote,
  due: readonly { subject: Subject; state: RemoteState }[],
): Promise<Answers[]> {
  const wanted = due.map(({ subject, state: { suspect } }) => ({
    zone: subject.watched.zone,
    isSampled: true,
    suspect,
  }));
  if (kind !== "parent") return await fetchZones(new Observer(addresses, totalMs), wanted);
  const zones = wanted.map(({ zone }) => zone);
  // A resolver is slow to give up on a dead delegation, so each type has its own connection.
  const all = await Promise.all(
    [queryTypes.ds, queryTypes.ns, queryTypes.soa].map((type) =>
      new Observer(addresses, totalMs, asParent).askApexes(zones, [type]),
    ),
  );
  return zones.map((_, i) => ({ apex: all.map((answers) => answers[i]?.[0]) }));
}

export function judgeRemote(
  { watched, own }: Omit<Subject, "isUrgent">,
  last: RemoteState,
  answers: Answers,
  nowMs: number,
): RemoteState {
  const { kind, addresses } = last;
  if (answers.apex.slice(0, kind === "parent" ? 1 : 2).includes(undefined))
    return ageOf(last, nowMs) < outdatedMs ? last : { ...last, cause: "unchecked", sets: [] };
  const state = { kind, addresses, checkedMs: nowMs };
  if (kind === "parent") {
    const [ds, ns, soa] = answers.apex;
    const found = judgeParent(watched.zone, ds, nowMs);
    const delegation = found.cause
      ? last.delegation
      : delegationOf(watched.zone, own, { ...last, ...found }, ns);
    return { ...state, ...found, delegation, ...cachedVersion({ watched, own }, last, soa, nowMs) };
  }
  const known = { ...watched, proofs: own.proofs };
  const { cause, serial, sets = [], suspect } = judgeZone(known, answers, nowMs, last.suspect);
  // Some signers renew RRSIGs without a new serial.
  const isBehind = serial !== own.serial || (cause === "late" && own.cause !== "late");
  const follows = kind === "secondary" && watched.role !== "standby";
  // A server that has never served the zone may only refuse this host.
  if (serial === undefined && last.serial === undefined && !watched.removedMs)
    return { ...state, cause: "unchecked" };
  return {
    ...state,
    cause: cause === "late" ? undefined : cause,
    serial: serial ?? last.serial,
    sets,
    suspect,
    lag:
      serial === undefined || own.serial === undefined
        ? last.lag
        : follows && isBehind
          ? lagOf(last, serial, own.serial, nowMs)
          : undefined,
  };
}

/** A busy zone's secondary always differs a little. It follows if it reaches the signer's earlier serial, and the signer reaches its own. */
function lagOf(
  last: RemoteState,
  serial: number,
  signers: number,
  nowMs: number,
): NonNullable<RemoteState["lag"]> {
  const { lag, serial: earlier = serial } = last;
  const isOver =
    lag === undefined ||
    lag.sinceMs > nowMs ||
    (serial !== earlier && !isAfter(lag.wanted, serial) && !isAfter(earlier, signers));
  return isOver ? { sinceMs: nowMs, wanted: signers } : lag;
}

/** A resolver shows the version that the delegation leads to. It may keep that for its TTL. */
function cachedVersion(
  { watched, own }: Omit<Subject, "isUrgent">,
  last: RemoteState,
  answer: Answer,
  nowMs: number,
): Pick<RemoteState, "serial" | "lag"> {
  const records = answer instanceof Object ? answer.records : [];
  const serial = serialOf(watched.zone, records);
  const hasOthers =
    watched.role === "standby" || watched.remotes?.some(({ kind }) => kind === "provider");
  // After a removal, any version that the zone's former keys have signed is outdated.
  const isOutdated = watched.removedMs
    ? records.some(({ type, data }) => type === "RRSIG" && namesKey(watched, data, rrsigTagAt))
    : own.serial !== undefined && serial !== own.serial;
  if (hasOthers || serial === undefined || !isOutdated) return {};
  const lag = lagOf(last, serial, own.serial ?? serial, nowMs);
  return {
    serial,
    lag: { ...lag, ttlMs: Math.max(lag.ttlMs ?? 0, 1000 * (records[0]?.ttl ?? 0)) },
  };
}

/** A parent may name the same servers differently, or not delegate a zone without a DS record yet, so those count only as a change. */
function delegationOf(
  zone: string,
  { nameServers = [] }: Judgement,
  { delegation: last, sets = [] }: RemoteState,
  answer: Answer,
): RemoteState["delegation"] {
  if (nameServers.length === 0 || answer === undefined) return last;
  if (answer === "silent" || answer.rcode !== rcodes.noError)
    return last || sets.length > 0 ? "broken" : undefined;
  return nameServersIn(zone, answer.records).some((one) => nameServers.includes(one))
    ? "ours"
    : last && "doubted";
}

function judgeParent(
  zone: string,
  answer: Answer,
  nowMs: number,
): Pick<RemoteState, "cause" | "sets"> {
  const records = dsRecordsIn(answer, zone);
  if (records === undefined) return { cause: "unchecked" };
  const members = usableDs(records.map(({ data }) => data)).map((ds) =>
    ds.toString("base64", 0, mostDsBytes),
  );
  // Resolvers may know a digest type that this checker lacks.
  if (members.length > mostDs || (members.length === 0 && records.length > 0))
    return { cause: "unchecked" };
  const untilMs = nowMs + Math.min(longestTtlMs, 1000 * (records[0]?.ttl ?? 0));
  const set: CachedSet = { type: "DS", members: members.toSorted(), untilMs };
  return { sets: members.length === 0 ? [] : [set] };
}
