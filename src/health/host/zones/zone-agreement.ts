/** @module Judges a zone by all its servers together, and by what resolvers can still have in their caches. Pure. */
import { conflict, merged, type CachedSet } from "../../../dns/caches.js";
import { worstOf, type ServerState, type ZoneCause } from "../../zone-causes.js";
import { judgeRemoval } from "./zone-removal.js";
import type { Agreement, Intent, RemoteState, WatchedZone } from "./zone-types.js";
import type { Judgement } from "./zone-verdict.js";

const lacks: ReadonlySet<ZoneCause | undefined> = new Set(["no-answer", "servfail", "refused"]);
const faults: ReadonlySet<ZoneCause | undefined> = new Set(["bogus", "expired", "premature"]);
const isAbsent = (state: ServerState): boolean => state === "down" || state === "unchecked";
const setsOf = (remotes: readonly RemoteState[]): CachedSet[] =>
  remotes.flatMap(({ sets = [] }) => sets);

/** From this many zones on, a signer has many. */
const manyZones = 10;
/** Faults at this many parents, and at this part of all, probably have one cause on this side. */
const [manyFaults, largePart] = [3, 0.1];

interface Answered {
  /** With the present states of its `remotes`. */
  readonly watched: WatchedZone;
  readonly own: Judgement;
  readonly intent: Intent;
}

/** Judges all zones of a name server. The intent `isMinor` counts only while it has many, and few of their parents fail. */
export function judgeAll<T extends Answered>(zones: readonly T[], nowMs: number): [T, Agreement][] {
  const count = zones.filter(({ watched }) => watched.isOurs && !watched.removedMs).length;
  // The secondaries follow a catalog that was emptied by mistake, so only the DS records show that outage.
  const isEmptied =
    zones.filter(({ watched }) => watched.removedMs && watched.hadDs).length >=
    Math.max(manyFaults, count);
  const judge = (hasMany: boolean): [T, Agreement][] =>
    zones.map((zone) => {
      const { watched, own, intent } = zone;
      if (watched.removedMs)
        return [
          zone,
          judgeRemoval(watched, isEmptied ? { ...intent, isMinor: false } : intent, nowMs),
        ];
      const isMinor = hasMany && intent.isMinor;
      return [zone, judgeTogether(watched, own, { ...intent, isMinor }, nowMs)];
    });
  const agreements = judge(count >= manyZones);
  // New zones often come in batches, with the DS records of their former provider.
  const { length } = agreements.filter(
    ([, { cause, hadDs, anchored }]) => cause === "parent-fault" && (anchored || !hadDs),
  );
  return length < Math.max(manyFaults, largePart * count) ? agreements : judge(false);
}

export function judgeTogether(
  { zone, role, keys, remotes = [], cached: saved = [], hadDs = false, anchored }: WatchedZone,
  own: Judgement,
  { isInsecure, isGuessed, maxLagMs, isMinor = false }: Intent,
  nowMs: number,
): Agreement {
  if (role === "shadow")
    return { cause: own.cause, states: [], cached: [], hadDs: false, anchored, isDoubted: false };
  const parents = remotes.filter(({ kind }) => kind === "parent");
  const [ds, served] = [setsOf(parents), setsOf(remotes.filter(({ kind }) => kind !== "parent"))];
  const cached = saved.filter(({ untilMs }) => untilMs > nowMs);
  const answering = parents.filter(({ cause }) => cause === undefined);
  const hasParent = answering.length > 0;
  const hasDs = [...ds, ...cached].some(({ type }) => type === "DS");
  // No resolver validates such a zone, so its keys may change at any speed.
  const isExempt = !hasDs && hasParent && !isGuessed;
  const fails = (ones: readonly CachedSet[], others: readonly CachedSet[]): boolean =>
    !isExempt && conflict(zone, ones, others);

  const [mine, isStandby] = [own.sets ?? [], role === "standby"];
  const offered = isStandby ? served : [...served, ...mine];
  const present = [...offered, ...ds];
  const isSwapped = own.isKskNew === true && !isStandby && fails(mine, ds);
  const isMismatch = fails(offered, ds);
  // DS records that fit the former keys show that this side has changed.
  const isOurFault = isMismatch && (anchored ? !fails(anchored, ds) : isSwapped);
  const atParent = (cause: ZoneCause): ZoneCause =>
    isMinor && !isOurFault ? "parent-fault" : cause;
  const misfit = worstOf(
    isMismatch && atParent("ds-mismatch"),
    fails(offered, offered) && "keys-differ",
    fails(
      isMinor ? offered : present,
      cached.filter(({ isSuspect }) => isSuspect !== true),
    ) && "too-fast",
  );
  const keySets = merged(offered.filter(({ type }) => type === "DNSKEY"));
  // No resolver has ever validated the zone, and no secondary has served it.
  const isNew =
    parents.length > 0 &&
    anchored === undefined &&
    (ds.length === 0 || fails(mine, ds)) &&
    remotes.every(({ kind, serial }) => kind === "parent" || serial === undefined);
  // The source may not have the zone yet.
  const isAwaited = isMinor && isNew && hasParent && keys.length === 0 && own.cause === "servfail";
  const stateOf = ({
    kind,
    cause,
    sets = [],
    lag,
    delegation = "ours",
  }: RemoteState): ServerState => {
    if (cause === "unchecked") return "unchecked";
    const isBehind = lag !== undefined && nowMs - lag.sinceMs >= maxLagMs + (lag.ttlMs ?? 0);
    if (delegation !== "ours" && misfit === undefined) return "lame";
    if (kind === "parent" && !isBehind)
      return sets.length === 0 ? "no-ds" : fails(sets, offered) ? "other-keys" : "valid";
    if (lacks.has(cause)) return "down";
    if (faults.has(cause) || (cause === "unsigned" && !isExempt)) return "bogus";
    if (fails(sets, offered)) return "other-keys";
    return isBehind ? "behind" : "valid";
  };
  const states = remotes.map(stateOf);
  const secondaries = states.filter((_, i) => remotes[i]?.kind === "secondary");
  const isUnserved = secondaries.length > 0 && secondaries.every(isAbsent);
  // Without a DS record to compare with, a KSK is trusted only if the zone has published it before.
  const isReplaced = own.isKskNew === true && ds.length === 0 && !isStandby && !isExempt;
  const cause = worstOf(
    isAwaited ? "not-served" : !(own.cause === "unsigned" && isInsecure && !hasDs) && own.cause,
    isReplaced && "ksk-replaced",
    misfit,
    states.includes("bogus") && "secondary-bogus",
    isUnserved &&
      (isNew
        ? "not-served"
        : secondaries.includes("unchecked")
          ? "secondary-unchecked"
          : "unpublished"),
    // A resolver among them is the only one to notice wrong glue.
    answering.some(({ delegation }) => delegation === "broken") && atParent("unresolved"),
    hadDs && hasParent && ds.length === 0 && !isInsecure && atParent("ds-gone"),
    secondaries.includes("behind") && "secondary-behind",
    (parents.length > 0 || (isInsecure && own.cause === "unsigned")) &&
      !hasParent &&
      atParent("ds-unchecked"),
    answering.some((one) => ["lame", "behind"].includes(stateOf(one))) && "delegation-differs",
    isStandby && fails(mine, present) && "standby-stale",
    states.some((state, i) => isAbsent(state) && remotes[i]?.kind !== "parent") && "secondary-down",
    fails([...present, ...cached], cached) && "recovering",
  );
  // Resolvers see a hidden signer's sets only if a secondary accepts them.
  const seen = secondaries.length > 0 ? [...served, ...ds] : present;
  return {
    cause,
    states,
    cached: merged([
      ...cached,
      ...seen.map((set) => Object.assign({ isSuspect: misfit !== undefined }, set)),
    ]),
    hadDs: ds.length > 0 || (hadDs && !isInsecure),
    anchored: ds.length > 0 && keySets.length > 0 && !isMismatch ? keySets : anchored,
    isDoubted: isReplaced || isSwapped,
  };
}
