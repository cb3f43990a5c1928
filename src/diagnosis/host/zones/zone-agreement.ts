/** @module Judges a zone by all its servers together, and by what resolvers can still have in their caches. Pure. */
import { conflict, merged, type CachedSet } from "../../../dns/caches.js";
import { worstOf, type ServerState, type ZoneCause } from "../../zone-causes.js";
import type { RemoteState, WatchedZone } from "./zone-types.js";
import type { Judgement } from "./zone-verdict.js";

export interface Agreement extends Required<Pick<WatchedZone, "cached" | "hadDs">> {
  /** Includes that of this host's own server. */
  readonly cause: ZoneCause | undefined;
  /** In the order of the zone's `remotes`. */
  readonly states: readonly ServerState[];
  /** The zone's keys may be wrong, so they must not replace the remembered ones. */
  readonly isDoubted: boolean;
}

export interface Intent {
  /** The operator is turning DNSSEC off. */
  readonly isInsecure: boolean;
  /** No setting names the parent. The host's resolver may have an internal view, so its denial of a DS record proves nothing. */
  readonly isGuessed: boolean;
  readonly maxLagMs: number;
}

const lacks: ReadonlySet<ZoneCause | undefined> = new Set(["no-answer", "servfail", "refused"]);
const faults: ReadonlySet<ZoneCause | undefined> = new Set(["bogus", "expired", "premature"]);
const isAbsent = (state: ServerState): boolean => state === "down" || state === "unchecked";
const setsOf = (remotes: readonly RemoteState[]): CachedSet[] =>
  remotes.flatMap(({ sets = [] }) => sets);

export function judgeTogether(
  { zone, role, remotes = [], cached: saved = [], hadDs = false }: WatchedZone,
  own: Judgement,
  { isInsecure, isGuessed, maxLagMs }: Intent,
  nowMs: number,
): Agreement {
  if (role === "shadow")
    return { cause: own.cause, states: [], cached: [], hadDs: false, isDoubted: false };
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
  const misfit = worstOf(
    fails(offered, ds) && "ds-mismatch",
    fails(offered, offered) && "keys-differ",
    fails(
      present,
      cached.filter(({ isSuspect }) => isSuspect !== true),
    ) && "too-fast",
  );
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
    !(own.cause === "unsigned" && isInsecure && !hasDs) && own.cause,
    isReplaced && "ksk-replaced",
    misfit,
    states.includes("bogus") && "secondary-bogus",
    isUnserved && (secondaries.includes("unchecked") ? "secondary-unchecked" : "unpublished"),
    // A resolver among them is the only one to notice wrong glue.
    answering.some(({ delegation }) => delegation === "broken") && "unresolved",
    hadDs && hasParent && ds.length === 0 && !isInsecure && "ds-gone",
    secondaries.includes("behind") && "secondary-behind",
    (parents.length > 0 || (isInsecure && own.cause === "unsigned")) &&
      !hasParent &&
      "ds-unchecked",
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
    isDoubted: isReplaced || (own.isKskNew === true && !isStandby && fails(mine, ds)),
  };
}
