/** @module Asks Knot for its zones, what it is doing with each, and their keys. */
import { join } from "node:path";
import { absolute, keymgrZone } from "../../../dns/names.js";
import type { WireRecord } from "../../../dns/query.js";
import { codeOf, reasonOf } from "../../../base/errors.js";
import {
  Control,
  runTool,
  shortSeconds,
  statesIn,
  type ZoneStatus,
} from "../../../knot/control.js";
import { findKeyFiles } from "../../../knot/key-files.js";
import { keyLinesIn, roleOf, type KeyLine } from "../../../knot/key-lines.js";
import type { KnotEntry } from "../../../knot/settings.js";
import { open } from "../../../base/process/files.js";
import { statOf } from "../../../base/process/trust.js";
import { idDigits, mostZoneKeys } from "../../../streams/channels/machine-report.js";
import { dayMs } from "../../../base/util/durations.js";
import type { ZoneKey } from "../../key-names.js";
import { readKnot, type Application, type FoundKnot, type Knot } from "../token/applications.js";
import type { DoctorRun } from "../doctor-run.js";
import { publicly } from "../public-text.js";
import { chown, inspect, runAs } from "../fix-commands.js";
import { checkPair, pairedZone } from "./knot-pair.js";
import { findLog } from "../token/knot-settings.js";
import { skrEndOf, supplyEndOf } from "./knot-supply.js";
import { zoneSet } from "./watched-zones.js";
import type { Watch } from "./zones.js";
import type { AskedSigner, Listing, SignedZone, WatchedZone } from "./zone-types.js";

/** keymgr needs a process for each zone, so a run lists only those that were listed longest ago. */
const mostListed = 20;
const firstCeremonyMs = 14 * dayMs;

interface KnotZone {
  /** In canonical form. Knot escapes more characters. */
  readonly name: string;
  readonly entry: KnotEntry;
  readonly policy: KnotEntry;
  readonly isSigned: boolean;
  /** Those of the policy that have our module. */
  readonly keystores: readonly string[];
  /** Its line of `knotc zone-status`. */
  readonly state: ZoneStatus | undefined;
  /** The policy has no other keystore. */
  readonly isOnToken: boolean;
}

export async function checkKnot(
  { found, saved, settings }: Pick<Watch, "saved" | "settings"> & { readonly found: FoundKnot },
  run: DoctorRun,
): Promise<{ signer: AskedSigner; applications: Application[] }> {
  const knot = readKnot(run, found);
  const signer = await askKnot(run, knot, saved, zoneSet(settings.insecure));
  return { signer, applications: [...knot.keystores.values()].filter((one) => one !== undefined) };
}

async function askKnot(
  run: DoctorRun,
  knot: Knot,
  saved: ReadonlyMap<string, WatchedZone>,
  insecure: ReadonlySet<string>,
): Promise<AskedSigner> {
  const { configFile, isRunning, restart, settings, isInstalled } = knot;
  const [database, journal] = [settings.database("kasp"), settings.database("journal")];
  const status = isRunning ? await Control.ofConfig(configFile).attempt("zone-status") : undefined;
  const zones = zonesOf(knot, status?.text ?? "");
  const ours = zones.filter(({ keystores }) => keystores.length > 0);
  const signed = ours.filter(({ isSigned }) => isSigned);
  // keymgr would create the database.
  const hasKeys = statOf(join(database, "data.mdb")) !== undefined;
  const keymgr = async (...args: string[]): Promise<string | undefined> => {
    if (!hasKeys) return undefined;
    const { text: out, errors } = await runTool("keymgr", ["-D", database, ...args], shortSeconds);
    if (errors.length === 0) return out;
    const text = publicly`could not read Knot's keys with keymgr: ${errors[0]}`;
    run.report("UNCHECKED", text, `${runAs()}keymgr -l`, database);
    return undefined;
  };
  if (signed.length > 0) {
    // keymgr leaves files that Knot cannot open if it is run as root.
    for (const path of [database, journal]) await checkDatabase(run, path);
    if (isInstalled && !isRunning) {
      const text = publicly`Knot is not running; to start it, run: ${restart.command}`;
      run.note(text, { warning: "knot-fault", code: "KNOT_ZONE" });
    }
    if (status?.errors.length)
      run.report(
        "UNCHECKED",
        publicly`could not ask Knot for its zones: ${status.errors[0]}`,
        restart,
      );
    if (!hasKeys && signed.some(isLoaded)) {
      const text = publicly`Knot's key database in ${database} is gone. Do not restart Knot, which would generate keys that match no DS record: put the directory back`;
      run.add({ code: "KNOT_ZONE", ...text, fix: inspect(database), blocksRestart: true });
    }
  }
  const pair = await checkPair(run, knot);
  const listings = new Map([...saved].map(([name, { listing }]) => [name, listing]));
  const ageOf = (zone: KnotZone): number =>
    isStuck(zone) ? -1 : (listings.get(zone.name)?.listedMs ?? 0);
  const waiting = new Map<string, "KNOT_NO_SKR" | "KNOT_ZONE">();
  const found =
    hasKeys && ours.length > 0
      ? await findKeyFiles(settings).catch((error: unknown) => {
          const text = publicly`could not look for Knot's key files: ${reasonOf(error)}`;
          run.report("UNCHECKED", text, knot.change);
        })
      : undefined;
  const withFiles: string[] = [];
  // Stuck zones come first, but must not keep the others from their turn.
  const byAge = ours.toSorted((a, b) => ageOf(a) - ageOf(b));
  const due = [byAge.filter(isStuck), byAge.filter((zone) => !isStuck(zone))];
  for (const zone of due.flatMap((some) => some.slice(0, mostListed))) {
    const { name, policy } = zone;
    run.recordCheck(`the keys of ${name}`);
    const [listedMs, list] = [Date.now(), await keymgr(keymgrZone(name), "list")];
    if (list === undefined) continue;
    const isOffline = zone.isSigned && policy.get("offline-ksk") === "on";
    const skr = isOffline ? await keymgr(keymgrZone(name), "show-offline") : undefined;
    const skrEndMs = skrEndOf(list, skr);
    listings.set(name, { ...listingOf(knot, zone, list), skrEndMs, listedMs });
    const hasFile = ({ id }: KeyLine): boolean => found?.files.has(`${id}.pem`) === true;
    if (zone.isOnToken && keyLinesIn(list).some(hasFile)) withFiles.push(name);
    const isNew = !isLoaded(zone) && (saved.get(name)?.keys.length ?? 0) === 0;
    if (isNew && skr?.trim() === "")
      waiting.set(name, isFirstCeremony(list) ? "KNOT_NO_SKR" : "KNOT_ZONE");
  }
  reportWaiting(run, waiting);
  if (withFiles.length > 0) {
    run.note(
      `Knot still has private key files of ${run.facts.named(withFiles)} in ${found?.directories.join(" or ")}, and anyone who reads them can sign. Run thsm knot shred`,
    );
  }
  const idle = ours.filter(
    ({ name, isSigned }) => !isSigned && !insecure.has(name) && listings.get(name)?.keys.length,
  );
  if (idle.length > 0) {
    const text = publicly`Knot has keys for ${run.facts.named(idle.map(({ name }) => name))}, but dnssec-signing is off, so it renews no signature. If that is intended, remove the zone's dnssec-policy too`;
    run.report("KNOT_ZONE", text, knot.change);
  }
  const { file, logsSuccess } = findLog(settings);
  const told = zones.map((zone): [string, SignedZone] => {
    const { name, policy, isSigned, keystores, isOnToken } = zone;
    const listing = keystores.length > 0 ? listings.get(name) : undefined;
    if (!isSigned) return [name, { listing, isRelayed: true }];
    const keys = isOnToken ? "token" : keystores.length === 0 ? "elsewhere" : undefined;
    const isOffline = policy.get("offline-ksk") === "on";
    const refreshMs = 1000 * Number(policy.get("rrsig-refresh") ?? 0) || undefined;
    const rolls = policy.get("manual") !== "on";
    const paired = pair && pairedZone(knot, zone.entry, pair.get(name), saved.get(name));
    const hint = waiting.has(name) ? "no-skr" : isRunning ? hintOf(zone, paired?.role) : "stopped";
    return [
      name,
      { refreshMs, isScheduled: true, keys, hint, isOffline, listing, rolls, ...paired },
    ];
  });
  return {
    source: configFile,
    isKnot: true,
    isComplete: status?.errors.length === 0,
    logFiles: file === undefined ? [] : [file],
    logsEndOf: logsSuccess ? ["rejected", "untransferred"] : [],
    zones: new Map(told),
    knotc: knot.knotc,
    fix: `${knot.knotc} zone-keys-load    # after correcting any other findings; Knot's log says why it fails`,
  };
}

/** `status` is the output of `knotc zone-status`, which adds the members of catalogs. */
function zonesOf({ settings, keystores: ours }: Knot, status: string): KnotZone[] {
  const states = statesIn(status);
  return [...new Set([...settings.section("zone").keys(), ...states.keys()])].flatMap((name) => {
    const state = states.get(name);
    const entry = settings.zone(name, state?.get("catalog"));
    // Each query for such a zone would make signatures.
    if (entry.get("module")?.includes("onlinesign") === true) return [];
    const policy = settings.policyOf(entry);
    const all = settings.listIn(policy.get("keystore"));
    const keystores = all.filter((id) => ours.has(id));
    const isOnToken = keystores.length > 0 && keystores.length === all.length;
    return {
      name: absolute(name, "."),
      entry,
      policy,
      isSigned: entry.get("dnssec-signing") === "on",
      keystores,
      isOnToken,
      state,
    };
  });
}

function isLoaded({ state }: KnotZone): boolean {
  return /^\d/.test(state?.get("serial") ?? "");
}

const isDue = (event: string): boolean => /^(running|pending)/.test(event);

/** Knot runs, but has not loaded the zone, or does not mean to sign it again. */
function isStuck(zone: KnotZone): boolean {
  const { state, isSigned } = zone;
  if (state === undefined || !isSigned) return false;
  const signing = state.get("re-sign") ?? state.get("DNSSEC re-sign") ?? "-";
  if (state.get("freeze") === "yes" || (state.get("transaction") === "open" && isDue(signing)))
    return true;
  return ![...state.values()].some(isDue) && (!isLoaded(zone) || /^(-|not )/.test(signing));
}

/** Knot may not have read a new zone's settings yet, or have no control socket while it signs its first zones. */
function hintOf(zone: KnotZone, role: SignedZone["role"]): SignedZone["hint"] {
  // A new signer of a pair gets its keys only from a takeover, or from the other signer.
  if (role === "shadow" && !isLoaded(zone)) return "loading";
  if (isStuck(zone)) return "stalled";
  return isLoaded(zone) ? undefined : "loading";
}

function listingOf(knot: Knot, zone: KnotZone, list: string): Omit<Listing, "listedMs"> {
  const { policy, keystores, isSigned, isOnToken } = zone;
  // With another keystore in the policy, only a failure to sign shows that a key is lost.
  const isNeeded = isSigned && ((isOnToken && keystores.length === 1) || isStuck(zone));
  return {
    token: isNeeded ? knot.keystores.get(keystores[0] ?? "")?.token : undefined,
    keys: privateKeysOf(list).slice(0, mostZoneKeys),
    supplyEndMs: isSigned && isOnToken ? supplyEndOf(list, policy) : undefined,
    isManual: policy.get("manual") === "on",
  };
}

export async function readApexes(configFile: string): Promise<WireRecord[] | "silent" | undefined> {
  const { records, errors, isUnfinished } = await Control.ofConfig(configFile).apexes();
  if (isUnfinished) return undefined;
  return errors.length > 0 ? "silent" : records;
}

function reportWaiting(
  run: DoctorRun,
  waiting: ReadonlyMap<string, "KNOT_NO_SKR" | "KNOT_ZONE">,
): void {
  for (const code of new Set(waiting.values())) {
    const zones = [...waiting].flatMap(([zone, one]) => (one === code ? zone : []));
    const caveat =
      code === "KNOT_ZONE"
        ? ". If Knot has signed that zone before, restore its key database instead"
        : "";
    run.facts.checked.add(caveat);
    const text = publicly`Knot cannot load ${run.facts.named(zones)} until you import an SKR for the offline KSK (docs/keys/ceremony.md)${caveat}`;
    run.reportRisk(code, text, `${runAs()}keymgr ZONE import-skr FILE`);
  }
}

/**
 * Whether `keymgr list` shows only ZSKs, of which the first became active recently. A zone without keys may have lost all its files,
 * and one with older keys may have lost its key sets.
 */
export function isFirstCeremony(list: string, nowMs: number = Date.now()): boolean {
  const starts = keyLinesIn(list).flatMap(({ active }) => 1000 * active || []);
  const isRecent = Math.abs(nowMs - Math.min(...starts)) < firstCeremonyMs;
  return isRecent && privateKeysOf(list, 0).every(({ role }) => role === "ZSK");
}

async function checkDatabase(run: DoctorRun, path: string): Promise<void> {
  for (const file of [join(path, "data.mdb"), join(path, "lock.mdb")]) {
    if (statOf(file)?.isFile() === false) continue;
    if ((await open(file, "r+").then((one) => one.close(), codeOf)) !== "EACCES") continue;
    const text = `Knot's user cannot open its database in ${path}: it must own those files, and be able to write them. Then restart Knot`;
    run.report("FILE_OWNER", text, chown(path, true), path);
  }
}

/** The keys that `keymgr list` shows, except those whose private part is elsewhere, or that have left the zone. Future keys come last. */
export function privateKeysOf(list: string, now: number = Date.now() / 1000): ZoneKey[] {
  const neededAt = (key: KeyLine): number =>
    Math.max(
      now,
      key.pre_active ||
        key.publish ||
        key.active ||
        key.retire_active ||
        key.post_active ||
        Number.MAX_VALUE,
    );
  return keyLinesIn(list)
    .filter(
      ({ id, isPublicOnly, remove }) =>
        /^[0-9a-f]+$/.test(id) && !isPublicOnly && (remove || Infinity) > now,
    )
    .toSorted((a, b) => neededAt(a) - neededAt(b))
    .map((key) => ({ id: key.id.slice(0, idDigits), role: roleOf(key), tag: key.tag }));
}
