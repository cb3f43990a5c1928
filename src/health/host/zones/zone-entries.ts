/** @module Combines what the signers, zones.toml and the last check say about each zone. Pure. */
import { parseSeconds } from "../../../base/util/durations.js";
import { zoneSet, type ZoneSettings } from "./watched-zones.js";
import type { Remote, SignedZone, Signer, Verdict, WatchedZone } from "./zone-types.js";

export interface Entry {
  watched: WatchedZone;
  /** Undefined if no signer has named the zone in this run. */
  readonly signer?: Signer;
  readonly told?: SignedZone;
  /** Its signer has named all its zones in this run, without this one. */
  readonly isDropped: boolean;
  /** As declared in zones.toml. */
  readonly isImportant: boolean;
  readonly isInsecure: boolean;
  readonly isLeaving: boolean;
  /** Only the host's resolver stands for the parent. */
  readonly isGuessed: boolean;
  verdict: Verdict;
}

/** `signers` start with the one whose word counts most. `resolver` has the addresses that stand for each parent that no setting names. */
export function entriesOf(
  settings: ZoneSettings,
  signers: readonly Signer[],
  saved: ReadonlyMap<string, WatchedZone>,
  resolver?: readonly string[],
): Entry[] {
  const [named, shadow] = [zoneSet(settings.zones), zoneSet(settings.shadow)];
  const [insecure, leaving] = [zoneSet(settings.insecure), zoneSet(settings.leaving)];
  const [important, remotesOf] = [zoneSet(settings.important), remotesIn(settings)];
  const refreshMs = 1000 * (parseSeconds(settings.refresh ?? "") ?? 0) || undefined;
  const names = new Set([...saved.keys(), ...signers.flatMap(({ zones }) => [...zones.keys()])]);
  return [...names].map((zone): Entry => {
    const having = signers.filter(({ zones }) => zones.has(zone));
    const signer = having.find(({ zones }) => zones.get(zone)?.keys === "token") ?? having[0];
    const [told, last] = [signer?.zones.get(zone), saved.get(zone)];
    // A returning zone is a new one, unless a DS record still binds it to its former keys.
    const known = told && last?.removedMs && !last.hadDs ? undefined : last;
    const isDropped = !told && signers.some((one) => one.source === last?.source && one.isComplete);
    const usesToken = told?.keys === "token" || known?.usesToken === true;
    const isOurs = usesToken || named.has(zone) || known?.isOurs === true;
    // A zone that is no longer signed keeps the margin that it had.
    const margin =
      told === undefined || (known?.isScheduled === true && !told.isScheduled) ? known : told;
    const mayReturn = signers.some((one) => one.source === known?.source);
    const listing = told === undefined && mayReturn ? known?.listing : told?.listing;
    // A forgotten declaration must not hide a zone that has been taken over.
    const role = (told ?? known)?.role ?? (shadow.has(zone) ? "shadow" : undefined);
    const toldRemotes = told ? told.remotes : known?.toldRemotes;
    const others = [...(toldRemotes ?? [])];
    const isGuessed =
      resolver !== undefined && !settings.resolver && others.every(({ kind }) => kind !== "parent");
    if (isGuessed) others.push({ kind: "parent", addresses: resolver });
    const remotes = isOurs && role !== "shadow" ? remotesOf(zone, others) : [];
    const watched: WatchedZone = {
      keys: [],
      ...known,
      zone,
      source: signer?.source ?? known?.source ?? "",
      isKnot: signer === undefined ? known?.isKnot === true : signer.isKnot === true,
      isOurs,
      usesToken,
      refreshMs: told?.refreshMs ?? refreshMs ?? margin?.refreshMs,
      isScheduled: margin?.isScheduled === true,
      isOffline: margin?.isOffline === true,
      listing: leaving.has(zone) ? undefined : listing,
      role,
      toldRemotes,
      removedMs: told ? undefined : known?.removedMs,
      // Each provider rolls its own keys.
      rolls: told?.rolls === true && remotes.every(({ kind }) => kind !== "provider"),
      rollovers: told?.rollovers,
      awaitsDs: told?.awaitsDs,
      remotes: remotes.map(
        (remote) => known?.remotes?.find((one) => nameOf(one) === nameOf(remote)) ?? remote,
      ),
    };
    return {
      watched,
      verdict: {},
      isDropped,
      isImportant: important.has(zone),
      isInsecure: insecure.has(zone),
      isLeaving: leaving.has(zone),
      isGuessed,
      ...(signer && told && { signer, told }),
    };
  });
}

/** A setting for a zone that does not exist checks nothing. The name may also be a second address, or a port. */
export function unknownZonesIn(
  { secondaries = [], providers = [], important, shadow, insecure, leaving }: ZoneSettings,
  known: readonly ReadonlyMap<string, unknown>[],
): string[] {
  const served = [...secondaries, ...providers].flatMap((entry) => entry.split(/ +/).slice(1));
  const named = [served, important, shadow, insecure, leaving].flatMap((names = []) => names);
  return [...zoneSet(named)].filter((zone) => !known.some((zones) => zones.has(zone)));
}

const nameOf = ({ kind, addresses }: Remote): string => `${kind} ${addresses.join()}`;

/** Each setting replaces the servers of its kind that the signer names. */
function remotesIn({
  secondaries,
  providers,
  resolver,
}: ZoneSettings): (zone: string, told: readonly Remote[]) => Remote[] {
  const lists = new Map<Remote["kind"], readonly string[] | undefined>([
    ["secondary", secondaries],
    ["provider", providers],
    ["parent", resolver === undefined ? undefined : [resolver]],
  ]);
  const all = [...lists].flatMap(([kind, entries = []]) =>
    entries.map((entry) => {
      const [address = "", ...zones] = entry.split(/ +/);
      return { remote: { kind, addresses: [address] }, zones: zoneSet(zones) };
    }),
  );
  return (zone, told) => [
    ...all.flatMap(({ remote, zones }) => (zones.size === 0 || zones.has(zone) ? remote : [])),
    ...told.filter(({ kind }) => lists.get(kind) === undefined),
  ];
}
