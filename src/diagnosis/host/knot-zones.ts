/** @module The state of a running Knot's signed zones, their keys, and when their signatures expire. */
import { join } from "node:path";
import { codeOf } from "../../errors.js";
import { open } from "../../process/files.js";
import { type Application, knotConfig } from "./applications.js";
import { chain, chown, comment, edit, runAs, shellQuote, restore } from "./fix-commands.js";
import { asOwner, type Owner, canBecome } from "../../process/users.js";
import { runProgram, type ProgramResult } from "./programs.js";
import type { DoctorRun } from "./doctor-run.js";
import { supplyEndOf } from "./knot-supply.js";
import { statOf } from "../../process/trust.js";
import { findProgram } from "../../process/find-program.js";
import { zoneKeyName, type ZoneKey } from "../key-names.js";
import { idDigits } from "../../streams/machine-report.js";
import { dayMs } from "../../util/durations.js";
import { listText } from "../../util/key-groups.js";

/** keymgr needs a process for each zone, so a run lists only those that were listed longest ago. */
const mostListed = 20;
const maxZonesNamed = 10;
/** A report omits a zone with more keys. */
const mostZoneKeys = 32;
/** Knot 3.2 renews a signature even later unless `rrsig-refresh` is set, which leaves no time to repair a cluster. */
const lateFraction = 0.05;
const firstCeremonyMs = 14 * dayMs;
const noSerial = /serial: (-|none)/;

/** `canLogIn`: Knot's login has just worked. */
export async function checkZones(
  run: DoctorRun,
  application: Application,
  canLogIn: boolean,
): Promise<void> {
  const { configFile, user, running, zones = [], databases = [], restart = "" } = application;
  if (configFile === undefined || databases.length === 0) return;
  if (configFile === knotConfig && running !== undefined)
    run.facts.units.set("knot.service", "UNIT");
  if (zones.length === 0) return await listKeys(run, application, []);
  const syntax = await runKnotTool(user, "knotc", ["-c", configFile, "conf-check"]);
  if (syntax?.code === 1 && /^error: config/m.test(syntax.out + syntax.error)) {
    const text = `Knot rejects ${configFile}: ${(syntax.out + syntax.error).split("\n")[0]}`;
    run.reportWithRestart("SETTING_WRONG", text, edit(configFile), restart);
    return;
  }
  // keymgr leaves files that Knot cannot open if it is run as root.
  for (const path of databases) await checkDatabase(run, user, path, restart);
  if (running === undefined) {
    if (configFile.startsWith("/etc/"))
      run.note(`Knot is not running; to start it, run: ${restart}`, {
        warning: "knot-fault",
        code: "KNOT_ZONE",
      });
    return await listKeys(run, application, []);
  }
  const mayHaveFailed = !canLogIn || run.logged.length > 0;
  const isBlocked = run.findings.length > 0;
  run.recordCheck("whether Knot has loaded and signed its zones");
  const status = await runKnotTool(user, "knotc", ["-c", configFile, "-t", "5", "zone-status"]);
  const stuck = stuckZones(status?.out ?? "", zones);
  await listKeys(run, application, stuck);
  const signatures = await runKnotTool(user, "knotc", [
    "-c",
    configFile,
    "-t",
    "5",
    "zone-read",
    "--",
    "@",
    "RRSIG",
  ]);
  const waiting = await zonesBeforeFirstSkr(application, stuck, status?.out ?? "");
  const failed = stuck.filter((zone) => !waiting.includes(zone));
  await reportWaiting(run, application, waiting);
  if (failed.length === 0) checkSignatures(run, signatures?.out ?? "", zones);
  const [database = ""] = databases;
  if (
    signatures?.out.includes(" RRSIG ") === true &&
    canBecome(user) &&
    application.hasIncludes !== true &&
    statOf(join(database, "data.mdb")) === undefined
  ) {
    const text = `Knot's key database in ${database} is gone. Do not restart Knot, which would generate keys that match no DS record: put the directory back`;
    run.report("KNOT_ZONE", text, restore(user, database));
  }
  if (failed.length > 0) {
    const text = `these zones are not loaded in Knot, or are no longer being signed (${listText(failed, maxZonesNamed)}). Correct any other findings first. A zone that failed at Knot's start then loads within 30 s. One with an offline KSK also needs a current SKR. Otherwise restart Knot, and read its log`;
    run.report("KNOT_ZONE", text, restart);
  } else if (status?.code !== 0) {
    const why =
      status === undefined ? "knotc is not on the PATH" : `${status.error}${status.out}`.trim();
    run.note(`could not ask Knot for its zones: ${why}`);
  } else if (isBlocked && mayHaveFailed && !run.suggests(restart)) {
    run.note(
      `after you have corrected the findings, run knotc zone-sign, so that Knot repeats what has failed; if that fails, run: ${restart}`,
    );
  }
}

async function reportWaiting(
  run: DoctorRun,
  { user, databases: [database = ""] = [] }: Application,
  waiting: readonly string[],
): Promise<void> {
  const [begun, others]: [string[], string[]] = [[], []];
  for (const zone of waiting) {
    const list = await runKnotTool(user, "keymgr", ["-D", database, zone, "list"]);
    (isFirstCeremony(list?.out ?? "") ? begun : others).push(zone);
  }
  const report = (code: "KNOT_NO_SKR" | "KNOT_ZONE", zones: string[], caveat: string): void => {
    if (zones.length === 0) return;
    const text = `Knot cannot load ${listText(zones, maxZonesNamed)} until you import an SKR for the offline KSK (docs/keys/ceremony.md)${caveat}`;
    run.reportRisk(code, text, comment("keymgr ZONE import-skr FILE, as Knot's user"));
  };
  report("KNOT_NO_SKR", begun, "");
  report(
    "KNOT_ZONE",
    others,
    ". If Knot has signed that zone before, restore its key database instead",
  );
}

/**
 * Whether `keymgr list` shows only ZSKs, of which the first became active recently. A zone without keys may have lost all its files,
 * and one with older keys may have lost its key sets.
 */
export function isFirstCeremony(list: string, nowMs: number = Date.now()): boolean {
  const starts = Array.from(
    list.matchAll(/ active=([1-9]\d*)/g),
    ([, time]) => 1000 * Number(time),
  );
  const isRecent = Math.abs(nowMs - Math.min(...starts)) < firstCeremonyMs;
  return isRecent && privateKeysOf(list, 0).every(({ role }) => role === "ZSK");
}

/**
 * Such a zone says nothing about the token. A zone whose SKR has run out still has its key sets, and one that has lost
 * them is still in the journal.
 */
async function zonesBeforeFirstSkr(
  { user, offline = [], databases: [database = "", journal = ""] = [] }: Application,
  stuck: readonly string[],
  status: string,
): Promise<string[]> {
  // keymgr would create the database.
  if (statOf(join(database, "data.mdb")) === undefined) return [];
  const withoutSerial = status.split("\n").filter((line) => noSerial.test(line));
  const unloaded = stuckZones(withoutSerial.join("\n"), offline).filter((zone) =>
    stuck.includes(zone),
  );
  const served =
    unloaded.length === 0 || statOf(join(journal, "data.mdb")) === undefined
      ? { code: 0, out: "" }
      : await runKnotTool(user, "kjournalprint", ["-D", journal, "-z"]);
  if (served?.code !== 0) return [];
  const earlier = new Set(served.out.split("\n"));
  const found = [];
  for (const zone of unloaded.filter((one) => !earlier.has(one)).slice(0, mostListed)) {
    const result = await runKnotTool(user, "keymgr", ["-D", database, zone, "show-offline"]);
    if (result?.code === 0 && result.out.trim() === "") found.push(zone);
  }
  return found;
}

async function checkDatabase(
  run: DoctorRun,
  user: Owner,
  path: string,
  restart: string,
): Promise<void> {
  for (const file of [join(path, "data.mdb"), join(path, "lock.mdb")]) {
    if (statOf(file)?.isFile() === false) continue;
    const error: unknown = await asOwner(user, async () => (await open(file, "r+")).close()).catch(
      (cause: unknown) => cause,
    );
    if (codeOf(error) !== "EACCES") continue;
    const text = `Knot runs as ${user.name}, who cannot open its database in ${path}`;
    run.reportWithRestart(
      "FILE_OWNER",
      text,
      chain(chown(user, path, true), `${runAs(user)}chmod -R u+rwX ${shellQuote(path)}`),
      restart,
      path,
    );
  }
}

/** Returns the idle zones for which `knotc zone-status` shows no serial or no next re-signing time. */
export function stuckZones(status: string, zones: readonly string[]): string[] {
  const signed = new Set(zones);
  return status.split("\n").flatMap((line) => {
    const [, zone = "", fields = ""] = /^\[(\S+)\] (role: .*)$/.exec(line) ?? [];
    const isStuck = noSerial.test(fields) || !/re-sign: (?!-|not )/.test(fields);
    const isBusy = /: (running|pending)/.test(fields);
    return signed.has(zone) && isStuck && !isBusy ? [zone] : [];
  });
}

/** `records` is the output of `knotc zone-read`. Only the apex is read, which has the signatures of both KSK and ZSK. */
export function checkSignatures(
  run: DoctorRun,
  records: string,
  zones: readonly string[],
  nowMs: number = Date.now(),
): void {
  const [signed, late, ends] = [new Set(zones), new Set<string>(), new Map<string, number>()];
  for (const [, zone = "", end = "", start = ""] of records.matchAll(
    /^\[(\S+)\] \S+ \d+ RRSIG \S+ \d+ \d+ \d+ (\d{14}) (\d{14}) /gm,
  )) {
    if (!signed.has(zone)) continue;
    const [endMs, lifetimeMs] = [timeOf(end), timeOf(end) - timeOf(start)];
    ends.set(zone, Math.min(endMs, ends.get(zone) ?? Infinity));
    if (endMs - nowMs < (lifetimeMs > dayMs ? lateFraction * lifetimeMs : 0)) late.add(zone);
  }
  for (const [zone, timeMs] of [...ends].toSorted((a, b) => a[1] - b[1]).slice(0, maxZonesNamed))
    run.facts.deadlines.push({ kind: "rrsig", subject: zoneKeyName(zone), timeMs });
  if (late.size === 0) return;
  const text = `Knot has not renewed the signatures of ${listText([...late])}, which have expired or will soon. Check that its policy has an rrsig-refresh of several days`;
  run.report(
    "KNOT_ZONE",
    text,
    "knotc zone-sign    # after correcting any other findings; Knot's log says why it fails",
  );
}

function timeOf(digits: string): number {
  return Date.parse(digits.replace(/(....)(..)(..)(..)(..)(..)/, "$1-$2-$3T$4:$5:$6Z"));
}

/** The keys that `keymgr list` shows, except those whose private part is elsewhere, or that have left the zone. Future keys come last. */
export function privateKeysOf(list: string, now: number = Date.now() / 1000): ZoneKey[] {
  const isRemoved = (line: string): boolean => Number(/ remove=([1-9]\d*)/.exec(line)?.[1]) <= now;
  const neededAt = (line: string): number =>
    Math.max(now, Number(/[ -](?:publish|active)=([1-9]\d*)/.exec(line)?.[1] ?? Number.MAX_VALUE));
  const lines = list
    .split("\n")
    .filter((line) => !/public-only(=yes| |$)/.test(line) && !isRemoved(line))
    .toSorted((a, b) => neededAt(a) - neededAt(b));
  return lines.flatMap((line) => {
    const [, id] = /^([0-9a-f]+) /.exec(line) ?? [];
    // Knot 3.1 prints `ksk=yes zsk=no tag=…`.
    const [, tag] = / tag=(\d+)/.exec(line) ?? /^\S+ +(\d+) /.exec(line) ?? [];
    const [isKsk, isZsk] = [/ ([KC]SK |ksk=yes)/.test(line), / ([ZC]SK |zsk=yes)/.test(line)];
    const role = isKsk ? (isZsk ? "CSK" : "KSK") : "ZSK";
    return id === undefined || tag === undefined
      ? []
      : { id: id.slice(0, idDigits), role, tag: Number(tag) };
  });
}

/** Reads Knot's database without its configuration, so keymgr does not log in. The status compares the keys with the token's. */
async function listKeys(
  run: DoctorRun,
  {
    configFile = "",
    unsigned = [],
    user,
    token,
    zones = [],
    hasOtherKeystore,
    policies,
    databases: [database = ""] = [],
  }: Application,
  stuck: readonly string[],
): Promise<void> {
  // keymgr would create the database.
  if (statOf(join(database, "data.mdb")) === undefined) return;
  const keymgr = async (...args: string[]): Promise<string | undefined> => {
    const result = await runKnotTool(user, "keymgr", ["-D", database, ...args]);
    return result?.code === 0 ? result.out : undefined;
  };
  const ours = new Set(zones);
  const others = run.facts.zones.filter((one) => one.token !== undefined && one.token !== token);
  const known = new Map(run.facts.zones.map((one) => [one.zone, one]));
  // Included files and catalogs have further zones, whose keystore is unknown here.
  const all = new Set([...zones, ...((await keymgr("-l"))?.match(/^\w[\w./-]*$/gm) ?? [])]);
  for (const { zone } of others) if (!ours.has(zone)) all.delete(zone);
  const ageOf = (zone: string): number =>
    stuck.includes(zone) ? -1 : (known.get(zone)?.listedMs ?? 0);
  for (const zone of [...all].toSorted((a, b) => ageOf(a) - ageOf(b)).slice(0, mostListed)) {
    run.recordCheck(`the keys of ${zone}`);
    const listedMs = Date.now();
    const list = await keymgr(zone, "list");
    // With another keystore in the policy, only a failure to sign shows that a key is lost.
    const isOnToken = ours.has(zone) && (hasOtherKeystore !== true || stuck.includes(zone));
    const policy = policies?.get(zone);
    if (list !== undefined)
      known.set(zone, {
        zone,
        token: isOnToken ? token : undefined,
        keys: privateKeysOf(list).slice(0, mostZoneKeys),
        listedMs,
        supplyEndMs: policy && supplyEndOf(list, policy),
      });
  }
  const idle = unsigned.filter((zone) => all.has(zone) && known.get(zone)?.keys.length);
  if (idle.length > 0) {
    const text = `Knot has keys for ${listText(idle)}, but dnssec-signing is off, so it renews no signature. If that is intended, remove the zone's dnssec-policy too`;
    run.report("KNOT_ZONE", text, edit(configFile));
  }
  run.facts.zones = [
    ...others.filter(({ zone }) => !ours.has(zone)),
    ...[...all].flatMap((zone) => known.get(zone) ?? []),
  ];
}

/** Knot's tools load the modules that their configuration names, so they must run as Knot's user. */
async function runKnotTool(
  user: Owner,
  tool: string,
  args: readonly string[],
): Promise<ProgramResult | undefined> {
  const program = findProgram(tool);
  return program === undefined ? undefined : await asOwner(user, () => runProgram(program, args));
}
