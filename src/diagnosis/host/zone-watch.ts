/** @module Queries this host's DNS server for every watched zone, compares their keys with the cluster's, and reports the faults. */
import { randomBytes } from "node:crypto";
import { absolute } from "../../dns/names.js";
import {
  askServer,
  queryTypes,
  rcodes,
  type Question,
  type Reply,
  type WireRecord,
} from "../../dns/query.js";
import { groupKeys } from "../../util/key-groups.js";
import { secondsIn } from "../../util/time.js";
import { runJob } from "../jobs/run-job.js";
import type { OwnKey } from "../jobs/zone-keys.js";
import { zoneKeyName } from "../key-names.js";
import { urgencyOf, wordsOf, zoneCauses, type ZoneCause } from "../zone-causes.js";
import type { DoctorRun } from "./doctor-run.js";
import { publicly } from "./public-text.js";
import type { Member } from "./member.js";
import type { ZoneSettings } from "./watched-zones.js";
import type { SignedZone, Signer, Verdict, WatchedZone } from "./zone-types.js";
import { mostPaths, tryPaths } from "./zone-reach.js";
import { judgeZone, type Answers } from "./zone-verdict.js";

interface Entry {
  watched: WatchedZone;
  /** Undefined if no signer has named the zone in this run. */
  readonly signer?: Signer;
  readonly told?: SignedZone;
  verdict: Verdict;
}

const { soa, txt, ds, dnskey } = queryTypes;
const usualServer = "127.0.0.1";
/** How often the cluster is asked about keys that it lacked, or about the keys of a zone that no signer has. */
const compareMs = 600_000;
const mostDeadlines = 10;
const fixes: Partial<Record<ZoneCause, string>> = {
  "ds-mismatch": "dig +short DS ZONE    # send the parent the DS record of the KSK that signs",
  "ksk-replaced":
    "dig +short DS ZONE    # restore the keys that match it, or send the parent the new DS record",
  stalled: "knotc zone-status    # then zone-thaw, zone-commit, zone-abort or zone-keys-load",
};

/** Returns the zones to save. `signers` start with the one whose word counts most. */
export async function watchZones(
  run: DoctorRun,
  client: Member | undefined,
  settings: ZoneSettings,
  signers: readonly Signer[],
  saved: ReadonlyMap<string, WatchedZone>,
): Promise<WatchedZone[]> {
  const entries = entriesOf(settings, signers, saved);
  if (entries.length > 0) run.recordCheck(`the RRSIGs of ${entries.length} zones`);
  const groups = groupKeys(entries, ({ watched }) => watched.server ?? `of ${watched.source}`);
  for (const [, group] of groups) await queryZones(group, settings, signers);
  const own = client?.login && (await compareKeys(run, client, entries));
  const kept = entries.filter(({ watched: { source, keys, isOurs, comparedMs }, signer }) => {
    if (signer !== undefined) return isOurs || keys.length > 0;
    // Only evidence ends the watch: the signer has answered without the zone, and the cluster has destroyed its keys.
    const isLive = keys.some(({ id, mark }) =>
      id === undefined ? comparedMs === undefined : !own?.get(mark)?.isDestroyed,
    );
    return isOurs && (isLive || !signers.some((one) => one.source === source && one.isComplete));
  });
  const ours = kept
    .filter(({ watched }) => watched.isOurs)
    .toSorted(
      ({ verdict: a }, { verdict: b }) =>
        urgencyOf(a.cause) - urgencyOf(b.cause) || (a.renewMs ?? 0) - (b.renewMs ?? 0),
    );
  run.facts.zones = ours.map(({ watched, verdict }) => ({ ...verdict, watched }));
  reportFaults(run, ours);
  return kept.map(({ watched }) => watched);
}

function entriesOf(
  settings: ZoneSettings,
  signers: readonly Signer[],
  saved: ReadonlyMap<string, WatchedZone>,
): Entry[] {
  const named = new Set(settings.zones?.map((zone) => absolute(zone, ".")));
  const refreshMs = 1000 * (secondsIn(settings.refresh ?? "") ?? 0) || undefined;
  const names = new Set([...saved.keys(), ...signers.flatMap(({ zones }) => [...zones.keys()])]);
  return [...names].map((zone): Entry => {
    const known = saved.get(zone);
    const having = signers.filter(({ zones }) => zones.has(zone));
    const signer = having.find(({ zones }) => zones.get(zone)?.keys === "token") ?? having[0];
    const told = signer?.zones.get(zone);
    const isKnot = signer === undefined ? known?.isKnot === true : signer.isKnot === true;
    const usesToken = told?.keys === "token" || known?.usesToken === true;
    // A zone that is no longer signed keeps the margin that it had.
    const margin = told?.refreshMs === undefined ? known : told;
    // Status excuses every key that was destroyed after the oldest listing, so a dropped zone must not keep its own.
    const mayReturn = signers.some((one) => one.source === known?.source && !one.isComplete);
    const watched: WatchedZone = {
      keys: [],
      ...known,
      zone,
      source: signer?.source ?? known?.source ?? "",
      isKnot,
      // A Knot that has stopped listening must fail.
      server:
        settings.server ?? signer?.server ?? (signer && !isKnot ? usualServer : known?.server),
      isOurs: usesToken || named.has(zone) || known?.isOurs === true,
      usesToken,
      refreshMs: told?.refreshMs ?? refreshMs ?? margin?.refreshMs,
      addsTtl: margin?.addsTtl === true,
      isOffline: margin?.isOffline === true,
      listing: told === undefined && mayReturn ? known?.listing : told?.listing,
    };
    return { watched, verdict: {}, ...(signer && told && { signer, told }) };
  });
}

/** The zones have the same server. Any RRset may have the oldest RRSIG, so each run also samples the answer for a random name. */
async function queryZones(
  entries: readonly Entry[],
  settings: ZoneSettings,
  signers: readonly Signer[],
): Promise<void> {
  const zones = entries.map(({ watched }) => watched);
  const [address, { resolver }] = [zones[0]?.server, settings];
  const label = `thsm-${randomBytes(6).toString("hex")}`;
  const probeOf = ({ probe, zone }: WatchedZone): string =>
    probe ?? (zone.length > 230 ? zone : absolute(label, zone));
  const questions = zones.flatMap((one): Question[] => [
    { name: one.zone, type: soa },
    { name: one.zone, type: dnskey },
    { name: probeOf(one), type: txt },
  ]);
  const ours = zones.flatMap(({ zone, isOurs }) => (isOurs ? zone : []));
  const [replies, parents, reach] = await Promise.all([
    address === undefined
      ? readInstead(entries, signers.find(({ source }) => source === zones[0]?.source)?.read)
      : askServer({ address, mayBeRemote: address === settings.server }, questions),
    askServer(
      { address: resolver ?? "", mayBeRemote: true, isResolver: true },
      resolver === undefined ? [] : ours.map((name) => ({ name, type: ds })),
    ),
    address === undefined
      ? []
      : tryPaths(
          address,
          ours,
          zones.flatMap(({ paths = [] }) => paths),
        ),
  ]);
  const byZone = new Map(parents.map((reply, i) => [ours[i], [reply] as const]));
  const pathsOf = new Map(reach.map((paths, i) => [ours[i], paths]));
  for (const [i, entry] of entries.entries()) {
    const { watched, told } = entry;
    const parent = byZone.get(watched.zone);
    const answers: Answers = {
      apex: replies.slice(3 * i, 3 * i + 2),
      sample: replies[3 * i + 2],
      ...(parent && { parent }),
    };
    const verdict = judgeZone(watched, told?.hint, answers, Date.now());
    const { keys = watched.keys, keepsProbe = false, expiresMs } = verdict;
    const isNew = keys.some((key) => watched.keys.every(({ mark }) => mark !== key.mark));
    const tried = pathsOf.get(watched.zone);
    const isShut = watched.paths?.some((path) => tried?.get(path) === false) === true;
    const isWorse = isShut && urgencyOf(verdict.cause) > urgencyOf("shut-out");
    entry.verdict = isWorse ? { ...verdict, cause: "shut-out" } : verdict;
    const open = [...(tried ?? [])].flatMap(([path, isOpen]) => (isOpen ? path : []));
    entry.watched = {
      ...watched,
      keys,
      proofs: verdict.proofs,
      paths: [...new Set([...(watched.paths ?? []), ...open])].slice(-2 * mostPaths),
      comparedMs: isNew ? undefined : watched.comparedMs,
      probe: keepsProbe ? (expiresMs === undefined ? watched.probe : probeOf(watched)) : undefined,
    };
  }
}

/** The replies that a signer without an address would give. */
async function readInstead(
  entries: readonly Entry[],
  read: Signer["read"],
): Promise<(Reply | "silent" | undefined)[]> {
  const all = await read?.();
  const byZone = new Map<string, WireRecord[]>(groupKeys(all ?? [], ({ owner }) => owner));
  return entries.flatMap(({ watched, signer }) => {
    const records = byZone.get(watched.zone) ?? [];
    const rcode = records.length === 0 && signer !== undefined ? rcodes.servfail : rcodes.noError;
    const reply = all ? { rcode, isAuthoritative: true, records } : read && "silent";
    return [reply, reply, reply];
  });
}

const isSignedByUs = ({ keys }: WatchedZone): boolean =>
  keys.some(({ id, signs }) => signs && id !== undefined);

/** Asks the cluster only about keys that are new or in doubt. Returns what it has answered. */
async function compareKeys(
  run: DoctorRun,
  { owner, path }: Member,
  entries: readonly Entry[],
): Promise<Map<string, OwnKey> | undefined> {
  const due = entries.filter(({ watched, signer, verdict }) => {
    const { keys, isOurs, comparedMs } = watched;
    const isInDoubt = signer === undefined || !isSignedByUs(watched);
    const isUrgent = isOurs && (verdict.cause !== undefined || !isSignedByUs(watched));
    const isOld = !run.isLight || Math.abs(Date.now() - (comparedMs ?? 0)) > compareMs;
    return keys.length > 0 && (comparedMs === undefined || (isInDoubt && (isUrgent || isOld)));
  });
  const marks = due.flatMap(({ watched }) => watched.keys.map(({ mark }) => mark));
  const found = await (marks.length === 0
    ? []
    : runJob(owner, "zoneKeys", { configFile: path, marks }).catch(() => undefined));
  const own = found && new Map(found.map((key) => [key.mark, key]));
  for (const entry of own === undefined ? [] : due) {
    // A key that the cluster has lost is still the zone's, and status must miss it.
    const keys = entry.watched.keys.map((key) => {
      const { id, token } = own?.get(key.mark) ?? key;
      return { ...key, id, token };
    });
    const watched = { ...entry.watched, keys, comparedMs: Date.now() };
    entry.watched = { ...watched, isOurs: watched.isOurs || isSignedByUs(watched) };
  }
  for (const { watched, told, verdict } of entries) {
    const isOff = watched.usesToken && told?.keys === "elsewhere";
    const lack = watched.comparedMs === undefined ? "keys-unchecked" : "foreign";
    const cause = isSignedByUs(watched) ? (isOff ? "off-token" : undefined) : lack;
    // A lost keystore explains why a renewal is late.
    const isCause = cause === "off-token" && verdict.cause === "late";
    Object.assign(verdict, { cause: isCause ? cause : (verdict.cause ?? cause) });
  }
  return own;
}

function reportFaults(run: DoctorRun, entries: readonly Entry[]): void {
  const ends = entries.flatMap(({ watched, verdict: { expiresMs: timeMs } }) =>
    timeMs === undefined ? [] : { kind: "rrsig", subject: zoneKeyName(watched.zone), timeMs },
  );
  run.facts.deadlines.push(...ends.toSorted((a, b) => a.timeMs - b.timeMs).slice(0, mostDeadlines));
  const groups = groupKeys(
    entries,
    ({ verdict: { cause }, watched }) => cause && `${cause} ${watched.source}`,
  );
  for (const [, group] of groups) {
    const [first] = group;
    const cause = first?.verdict.cause;
    if (first === undefined || cause === undefined || zoneCauses[cause][0] === "pending") continue;
    const { watched, signer } = first;
    const [state] = zoneCauses[cause];
    const names = run.facts.named(group.map((one) => one.watched.zone));
    const [subject, words] = [
      group.length === 1 ? "the zone" : "each of the zones",
      wordsOf(cause),
    ];
    run.facts.checked.add(subject).add(words);
    const text = publicly`${subject} ${names} ${words}`;
    const code = state === "unknown" ? "UNCHECKED" : watched.isKnot ? "KNOT_ZONE" : "ZONE";
    const fix =
      fixes[cause] ?? signer?.fix ?? "thsm status    # after correcting the signer's configuration";
    // A report has the zones' states too. Release 0.4.0 reads only its findings.
    if (state === "failing" || state === "expiring") run.report(code, text, fix);
    else if (!run.isLight) run.reportRisk(code, text, fix);
  }
}
