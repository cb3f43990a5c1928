/** @module Checks every watched zone on all its servers, compares their keys with the cluster's, and reports the faults. */
import { parseSeconds } from "../../../base/util/durations.js";
import { groupKeys } from "../../../base/util/key-groups.js";
import { waitAtMost } from "../../../base/util/waiting.js";
import { findZoneKeys, type OwnKey } from "./zone-keys.js";
import { zoneKeyName } from "../../key-names.js";
import { urgencyOf, wordsOf, worstOf, zoneCauses } from "../../zone-causes.js";
import type { DoctorRun } from "../doctor-run.js";
import { publicly } from "../public-text.js";
import type { Client } from "../roles/client.js";
import { failureAfter } from "./signer-log.js";
import type { ZoneSettings } from "./watched-zones.js";
import { judgeAll } from "./zone-agreement.js";
import { entriesOf, type Entry } from "./zone-entries.js";
import { fixOf } from "./zone-fixes.js";
import { queryLocally, type LocalAnswers } from "./zone-queries.js";
import { queryRemotes } from "./zone-remotes.js";
import type { Signer, SignerLog, View, WatchedZone } from "./zone-types.js";
import { excused, judgeZone, type Judgement } from "./zone-verdict.js";

const usualLag = "15m";
/** How often the cluster is asked about keys that it lacked, or about the keys of a zone that no signer has. */
const compareMs = 600_000;
/** The zones' states must be reported even while the cluster does not answer. */
const askMs = 40_000;
const mostDeadlines = 10;

/** Returns the zones to save. `signers` start with the one whose word counts most. */
export async function watchZones(
  run: DoctorRun,
  client: Client | undefined,
  settings: ZoneSettings,
  signers: readonly Signer[],
  saved: ReadonlyMap<string, WatchedZone>,
  resolver?: readonly string[],
): Promise<WatchedZone[]> {
  const entries = entriesOf(settings, signers, saved, resolver);
  if (entries.length > 0)
    run.recordCheck(`the apex and a sample of the RRSIGs of ${entries.length} zones`);
  await checkServers(entries, settings, signers);
  const own = client?.cluster && (await compareKeys(run, client, entries));
  const liveIds = new Set(
    own?.values().flatMap(({ id, isDestroyed }) => (isDestroyed ? [] : [id])),
  );
  const kept = entries.filter(({ watched, signer, isDropped }) => {
    const { keys, listing, isOurs, comparedMs } = watched;
    if (signer !== undefined) return isOurs || keys.length > 0;
    // Only evidence ends the watch: the signer has answered without the zone, and the cluster has destroyed its keys.
    const isLive = keys.some(({ id, mark }) =>
      id === undefined ? comparedMs === undefined : !own?.get(mark)?.isDestroyed,
    );
    const isListed = listing?.keys.some(({ id }) => own === undefined || liveIds.has(id));
    return isOurs && (isLive || isListed || !isDropped);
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

/** This host's server comes first, so that a secondary has had the time to follow it. */
async function checkServers(
  entries: readonly Entry[],
  settings: ZoneSettings,
  signers: readonly Signer[],
): Promise<void> {
  const maxLagMs = 1000 * (parseSeconds(settings.maxLag ?? usualLag) ?? 0);
  const asking = groupKeys(entries, ({ watched }) => watched.source).map(
    async ([source, group]) => {
      const signer = signers.find((one) => one.source === source);
      const log = await readLog(group, signer);
      const answers = await queryLocally(
        group.map(({ watched }) => watched),
        signer,
        settings.server,
      );
      return group.flatMap((entry, i) => {
        if (answers[i] === undefined) return [];
        const { view, isTroubled = false } = entry.watched;
        const own = judgeOwn(entry, answers[i], log, maxLagMs);
        const { watched } = entry;
        const isUrgent = isTroubled || view !== watched.view || own.isKskNew === true;
        return { entry, watched, own, isUrgent };
      });
    },
  );
  const subjects = (await Promise.all(asking)).flat();
  const remotes = await queryRemotes(subjects);
  const answered = subjects.map(({ entry, own }, i) => ({
    entry,
    own,
    watched: { ...entry.watched, remotes: remotes[i] ?? [] },
    intent: { ...entry, isMinor: !entry.isImportant, maxLagMs },
  }));
  for (const [{ entry, watched, own }, agreement] of judgeAll(answered, Date.now())) {
    const { cause, states, isDoubted, ...memory } = agreement;
    const keys = (isDoubted ? undefined : own.keys) ?? watched.keys;
    const isNew = keys.some((key) => watched.keys.every(({ mark }) => mark !== key.mark));
    const isPending = own.cause !== undefined && zoneCauses[own.cause][0] === "pending";
    entry.verdict = { ...own, states, cause: isPending ? own.cause : cause };
    entry.watched = {
      ...watched,
      ...memory,
      keys,
      isTroubled: cause !== undefined,
      comparedMs: isNew ? undefined : watched.comparedMs,
    };
  }
}

/** Continues where the last check has stopped, however long ago that was. */
async function readLog(
  entries: readonly Entry[],
  signer: Signer | undefined,
): Promise<SignerLog | undefined> {
  const ours = entries.filter(({ watched }) => watched.isOurs);
  if (ours.length === 0 || signer?.readLog === undefined) return undefined;
  const lastMs = ours.reduce((ms, { watched }) => Math.max(ms, watched.logReadMs ?? 0), 0);
  const logReadMs = Date.now();
  for (const entry of ours) entry.watched = { ...entry.watched, logReadMs };
  // An old failure says nothing about today unless the log would also show its end.
  return await signer.readLog(lastMs || (signer.logsEndOf?.length ? 0 : logReadMs));
}

/** Adds what the signer has told to what its server has answered, and remembers that in the entry. */
function judgeOwn(
  entry: Entry,
  answers: LocalAnswers,
  log: SignerLog | undefined,
  maxLagMs: number,
): Judgement {
  const [{ watched, told, signer }, { paths, isShut }, nowMs] = [entry, answers, Date.now()];
  const own = judgeZone(watched, answers, nowMs, watched.suspect);
  const { serial, proofs, suspect } = own;
  const [logged, signing] = [log?.loads.get(watched.zone), log?.signings.get(watched.zone)];
  // A plain secondary also asks the standby, whose serial is outdated.
  const load = told?.isRelayed && logged?.outcome === "untransferred" ? undefined : logged;
  const { outcome = "loaded" } = load ?? watched.failure ?? {};
  const logsSuccess = signer?.logsEndOf?.includes(outcome) === true;
  const failure = failureAfter(watched.failure, load, serial, logsSuccess, nowMs);
  const isStale =
    failure?.isOver === false && (outcome === "rejected" || nowMs - failure.sinceMs >= maxLagMs);
  const signingFailure = failureAfter(watched.signingFailure, signing, serial, false, nowMs);
  const server = (serial === undefined ? undefined : answers.server) ?? watched.server;
  // A zone that only zones.toml or named.conf has lost may still be signed. It keeps no listing, which would only age.
  const [isServed, { isDropped }] = [serial !== undefined, entry];
  entry.watched = {
    ...watched,
    removedMs: isServed ? undefined : (watched.removedMs ?? (isDropped ? nowMs : undefined)),
    listing: isServed && isDropped ? undefined : watched.listing,
    paths,
    proofs,
    suspect,
    failure,
    signingFailure,
    server,
    view: viewOf(watched, own, nowMs),
  };
  const isStalled = told?.hint === "stalled";
  const cause = excused(own.cause, watched, told?.hint);
  if (cause !== own.cause) return { ...own, cause };
  return {
    ...own,
    cause: worstOf(
      cause,
      isShut && "shut-out",
      isStalled && "stalled",
      isStale && (logsSuccess || outcome === "rejected" ? "load-failed" : "transfer-failed"),
      signingFailure?.isOver === false &&
        nowMs - signingFailure.sinceMs >= maxLagMs &&
        "signing-failed",
    ),
  };
}

/** The view stays the same object until it changes. */
function viewOf(
  { view: last, role, rolls, keys }: WatchedZone,
  { sets = [] }: Judgement,
  nowMs: number,
): View | undefined {
  const [published, signers] = sets.map(({ members }) => members);
  if (published === undefined || signers === undefined) return undefined;
  const view = {
    role,
    rolls,
    published,
    signers,
    sinceMs: Math.min(last?.sinceMs ?? nowMs, nowMs),
  };
  if (JSON.stringify(view) === JSON.stringify(last)) return last;
  // The first view is no change.
  return { ...view, sinceMs: keys.length === 0 ? 0 : nowMs };
}

const isSignedByUs = ({ keys }: WatchedZone): boolean =>
  keys.some(({ id, signs }) => signs && id !== undefined);

/** Asks the cluster only about keys that are new or in doubt. Returns what it has answered. */
async function compareKeys(
  run: DoctorRun,
  { path }: Client,
  entries: readonly Entry[],
): Promise<Map<string, OwnKey> | undefined> {
  const due = entries.filter(({ watched, signer, verdict }) => {
    const { keys, isOurs, comparedMs, removedMs } = watched;
    if (removedMs) return isOurs;
    const isInDoubt = signer === undefined || !isSignedByUs(watched);
    const isUrgent = isOurs && (verdict.cause !== undefined || !isSignedByUs(watched));
    const isOld = !run.isLight || Math.abs(Date.now() - (comparedMs ?? 0)) > compareMs;
    return keys.length > 0 && (comparedMs === undefined || (isInDoubt && (isUrgent || isOld)));
  });
  const marks = due.flatMap(({ watched: { keys, listing } }) => [
    ...keys.map(({ mark }) => mark),
    ...(listing?.keys ?? []).map(({ id }) => id),
  ]);
  const found = await (marks.length === 0
    ? []
    : waitAtMost(
        askMs,
        findZoneKeys({ configFile: path, marks }).catch(() => undefined),
      ));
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
  for (const { watched, told, verdict, isInsecure, isLeaving } of entries) {
    if (isInsecure || isLeaving || watched.removedMs) continue;
    const isOff = watched.usesToken && told?.keys === "elsewhere";
    const lack = watched.comparedMs === undefined ? "keys-unchecked" : "foreign";
    const cause = isSignedByUs(watched) ? (isOff ? "off-token" : undefined) : lack;
    // A lost keystore explains why a renewal is late.
    const isCause = cause === "off-token" && verdict.cause === "late";
    if (isCause) Object.assign(verdict, { cause });
    else if (watched.keys.length > 0)
      Object.assign(verdict, { cause: worstOf(verdict.cause, cause) });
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
    ({ verdict: { cause }, watched }) =>
      cause && `${cause} ${watched.source} ${cause === "load-failed" && watched.failure?.outcome}`,
  );
  for (const [, group] of groups) {
    const [first] = group;
    const [{ watched }, { cause }] = [first, first.verdict];
    if (cause === undefined) continue;
    const [state] = zoneCauses[cause];
    if (state === "pending") continue;
    const names = run.facts.named(group.map((one) => one.watched.zone));
    const [subject, words] = [
      group.length === 1 ? "the zone" : "each of the zones",
      wordsOf(cause),
    ];
    run.facts.checked.add(subject).add(words);
    const text = publicly`${subject} ${names} ${words}`;
    const code = state === "unknown" ? "UNCHECKED" : watched.isKnot ? "KNOT_ZONE" : "ZONE";
    const fix = fixOf(cause, first);
    // A report has the zones' states too, so it needs only the urgent findings. Only status sees whether another signer has a removed zone.
    if ((state === "failing" || state === "expiring") && !watched.removedMs)
      run.add({ code, ...text, fix, zoneCause: cause });
    else if (!run.isLight) run.reportRisk(code, text, fix);
  }
}
