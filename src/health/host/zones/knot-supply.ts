/** @module How long the RSA keys and the SKR last that Knot was given in advance. Only Knot's policy and key database show that. */
import { keyLinesIn, roleOf, type KeyLine } from "../../../knot/key-lines.js";
import { dayMs, parseSeconds } from "../../../base/util/durations.js";
import { groupKeys, listText } from "../../../base/util/key-groups.js";
import { zoneKeyName } from "../../key-names.js";
import { remedy } from "../../remedies.js";
import type { DoctorRun } from "../doctor-run.js";
import { publicly } from "../public-text.js";
import type { WatchedZone } from "./zone-types.js";
import type { KnotEntry } from "../../../knot/settings.js";

/** Time to arrange a visit to the ceremony host. */
const noticeMs = 60 * dayMs;
const skrNoticeMs = 21 * dayMs;
const mostNamed = 5;

/** When a rollover is due for which `keymgr list` shows no key. Undefined if the policy rolls no RSA key. */
export function supplyEndOf(list: string, policy: KnotEntry): number | undefined {
  const algorithm = policy.get("algorithm")?.toUpperCase().replaceAll("-", "_") ?? "";
  // Knot 3.1 lacks the short form, which names the algorithm.
  if (!algorithm.startsWith("RSA") || list.includes("ksk=")) return undefined;
  const isManual = policy.get("manual") === "on";
  const roles = policy.get("single-type-signing") === "on" ? ["CSK"] : ["KSK", "ZSK"];
  const ends = roles.flatMap((role) => {
    const kind = role === "ZSK" ? "zsk" : "ksk";
    if (isManual && kind === "ksk") return [];
    // A manual policy shows only by an explicit lifetime that its ZSK is meant to roll.
    const text = policy.get(`${kind}-lifetime`) ?? (kind === "zsk" && !isManual ? "30d" : "0");
    const lifetime = parseSeconds(text) ?? Number(text);
    const keys = keyLinesIn(list).filter((key) => roleOf(key) === role && !key.isPublicOnly);
    // Knot ignores a spare key of another algorithm or size.
    const fitting = `${algorithm}/${policy.get(`${kind}-size`) ?? 2048}`;
    const spare = keys.filter((key) => key.isForLater && key.algorithm === fitting).length;
    const starts = keys.flatMap((key) => startOf(key, isManual) ?? []);
    const gaps = isManual ? gapsIn(keys) : [];
    if (gaps.length > 0) return gaps;
    return lifetime > 0 && starts.length > 0 ? Math.max(...starts) + (spare + 1) * lifetime : [];
  });
  return ends.length === 0 ? undefined : 1000 * Math.min(...ends);
}

/** When a key retires without a successor, as after the deletion of scheduled keys. Gaps that have ended do not count. */
function gapsIn(keys: readonly KeyLine[]): number[] {
  const signsAt = (time: number): boolean =>
    keys.some(({ active, retire }) => (active || Infinity) <= time && time < (retire || Infinity));
  const ends = keys.flatMap(({ retire }) => retire || []);
  return ends.filter((end) => !signsAt(Math.max(end, Date.now() / 1000)));
}

/** The time from which Knot counts a key's lifetime, or a little earlier during its rollover. */
function startOf(key: KeyLine, isManual: boolean): number | undefined {
  const start = key.active || key.publish || key.pre_active;
  // An automatic policy does not follow a schedule.
  if (start === 0 || (!isManual && 1000 * start > Date.now())) return undefined;
  return key.ksk ? key.created || start : start;
}

/** The first time at which a ZSK signs that the key set of that time lacks. `skr` is the output of `keymgr show-offline`. */
export function skrEndOf(list: string, skr: string = ""): number | undefined {
  const now = Date.now() / 1000;
  // Knot keeps the last key set indefinitely.
  const sets = skr.split(";; Offline records for ").slice(1);
  const ends = keyLinesIn(list).flatMap(({ ksk, tag, active, retire, post_active, remove }) => {
    if (ksk) return [];
    const end = Math.min(...[retire, post_active, remove].filter((time) => time > 0));
    return sets.flatMap((set, i) => {
      const from = Math.max(parseInt(set, 10), active || Infinity);
      const until = Math.min(parseInt(sets[i + 1] ?? "", 10) || Infinity, end);
      return Math.max(from, now) < until && !set.includes(`id = ${tag}\n`) ? from : [];
    });
  });
  return ends.length === 0 ? undefined : 1000 * Math.min(...ends);
}

type Listed = Pick<WatchedZone, "zone" | "listing">;

/** Adds the earliest to the deadlines, and returns all. */
function endsOf(
  run: DoctorRun,
  zones: readonly Listed[],
  kind: "keys" | "skr",
): { subject: string; timeMs: number; isManual?: boolean }[] {
  const ends = zones
    .flatMap(({ zone, listing }) => {
      const timeMs = listing?.[kind === "skr" ? "skrEndMs" : "supplyEndMs"];
      return timeMs ? { ...listing, subject: zoneKeyName(zone), timeMs } : [];
    })
    .toSorted((a, b) => a.timeMs - b.timeMs);
  for (const { subject, timeMs } of ends.slice(0, mostNamed))
    run.facts.deadlines.push({ kind, subject, timeMs });
  return ends;
}

export function checkSkrs(run: DoctorRun, zones: readonly Listed[]): void {
  const due = endsOf(run, zones, "skr").filter(({ timeMs }) => timeMs - Date.now() < skrNoticeMs);
  if (due.length === 0) return;
  const text = publicly`Knot needs a new SKR for ${datesOf(run, due)}, when it signs with a ZSK that the present one lacks`;
  run.reportAs("approvals-end", "KNOT_KEYS", text, remedy("planCeremony"));
}

function datesOf(run: DoctorRun, ends: ReturnType<typeof endsOf>): string {
  const names = ends.map(
    ({ subject, timeMs }) => `${subject} on ${new Date(timeMs).toJSON().slice(0, 10)}`,
  );
  const text = listText(names, mostNamed);
  // The report has these zones and dates anyway.
  run.facts.checked.add(text);
  return text;
}

/** For a name server that may not deal. */
export function checkSupply(
  run: DoctorRun,
  zones: readonly Listed[],
  nowMs: number = Date.now(),
): void {
  const due = groupKeys(
    endsOf(run, zones, "keys").filter(({ timeMs }) => timeMs - nowMs < noticeMs),
    ({ isManual }) =>
      isManual === true
        ? "If keymgr lists a retire time for the ZSK on that day, Knot then stops signing. Otherwise that key stays in use"
        : "Knot then stops signing, because this client may not deal, unless you set the policy's key lifetimes to 0",
  );
  for (const [effect, same] of due) {
    run.facts.checked.add(effect);
    const text = publicly`Knot has no RSA key for the rollover of ${datesOf(run, same)}. ${effect}. Deal more keys with thsm key pregenerate (docs/keys/rsa-in-advance.md)`;
    const fix = "thsm key pregenerate --help    # on the ceremony host";
    run.reportAs("keys-run-out", "KNOT_KEYS", text, fix);
  }
}
