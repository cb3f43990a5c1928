/**
 * Checks the state of a running Knot's signed zones, and whether the token has their keys.
 *
 * @module
 */
import { connect } from "../../client/index.js";
import { silentLogger } from "../../log.js";
import { findProgram } from "../programs.js";
import type { Application } from "./applications.js";
import { runAs, shellQuote } from "./cures.js";
import type { Member } from "./member.js";
import { asOwner, type Owner } from "./owner.js";
import { runProgram, type ProgramResult } from "./programs.js";
import type { DoctorRun } from "./doctor-run.js";

/** Limits the zones checked, because keymgr needs a process and a login for each. */
const maxZonesCompared = 5;
const maxZonesNamed = 10;
const keysMs = 5000;

/** `client` is undefined unless Knot's login has just worked, because keymgr logs in with Knot's PIN. */
export async function checkZones(
  run: DoctorRun,
  application: Application,
  client: Member | undefined,
): Promise<void> {
  const { configFile, user, running, zones = [], restart = "" } = application;
  if (configFile === undefined || zones.length === 0) return;
  if (running === undefined) {
    if (configFile.startsWith("/etc/"))
      run.note(`Knot is not running; to start it, run: ${restart}`);
    return;
  }
  const isBlocked = run.findings.length > 0;
  run.recordCheck("whether Knot has loaded and signed its zones");
  const status = await runKnotTool(user, "knotc", ["-c", configFile, "-t", "5", "zone-status"]);
  const stuck = stuckZones(status?.out ?? "", zones);
  const isKeyLost = client !== undefined && (await checkKeys(run, application, client, stuck));
  if (stuck.length > 0) {
    const more = stuck.length > maxZonesNamed ? ` and ${stuck.length - maxZonesNamed} more` : "";
    const first = isBlocked || isKeyLost ? "Correct the other findings first. " : "";
    const text = `these zones are not loaded in Knot, or are no longer being signed (${stuck.slice(0, maxZonesNamed).join(", ")}${more}). ${first}Knot must then be restarted; if the zone fails again, its log says why`;
    run.report("KNOT_ZONE", text, restart);
  } else if (status?.code !== 0) {
    const why =
      status === undefined ? "knotc is not on the PATH" : `${status.error}${status.out}`.trim();
    run.note(`could not ask Knot for its zones: ${why}`);
  } else if (isBlocked) {
    run.note(
      `after you have corrected the findings, run knotc zone-sign, so that Knot repeats what has failed; if that fails, run: ${restart}`,
    );
  }
}

/** Returns the idle zones for which `knotc zone-status` shows no serial or no next re-signing time. */
export function stuckZones(status: string, zones: readonly string[]): string[] {
  const signed = new Set(zones);
  return status.split("\n").flatMap((line) => {
    const [, zone = "", fields = ""] = /^\[(\S+)\] (role: .*)$/.exec(line) ?? [];
    const isStuck = /serial: (-|none)/.test(fields) || !/re-sign: (?!-|not )/.test(fields);
    const isBusy = /: (running|pending)/.test(fields);
    return signed.has(zone) && isStuck && !isBusy ? [zone] : [];
  });
}

/** The ids that `keymgr list` shows, except those of keys whose private part is elsewhere. */
export function privateKeysOf(list: string): string[] {
  const lines = list.split("\n").filter((line) => !/public-only(=yes| |$)/.test(line));
  return lines.flatMap((line) => /^[0-9a-f]+(?= )/.exec(line) ?? []);
}

/** Returns whether a key is missing. */
async function checkKeys(
  run: DoctorRun,
  { configFile = "", user, token, zones = [] }: Application,
  client: Member,
  stuck: readonly string[],
): Promise<boolean> {
  if (token === undefined) return false;
  const listed = new Map<string, string[]>();
  for (const zone of [...new Set([...stuck, ...zones])].slice(0, maxZonesCompared)) {
    run.recordCheck(`whether the token ${token} has the keys of ${zone}`);
    const result = await runKnotTool(user, "keymgr", ["-c", configFile, zone, "list"]);
    listed.set(zone, privateKeysOf(result?.out ?? ""));
  }
  // Read the token last, so that the list includes any key that Knot has generated in the meantime.
  const ids = await asOwner(client.owner, () => keyIdsOf(client.path, token)).catch(
    () => undefined,
  );
  if (ids === undefined) return false;
  let isLost = false;
  for (const [zone, keys] of listed) {
    const lost = keys.filter((id) => !ids.has(id));
    if (lost.length === 0) continue;
    const text = `Knot's zone ${zone} has the key ${lost.join(", ")}, which is not on the token ${token}: it was destroyed, or is in another token or keystore. If it was destroyed, revive it with thsm key keep KEYID, or restore it (docs/backup.md)`;
    const thsm = `${runAs(client.owner)}thsm --config ${shellQuote(client.path)}`;
    // A zone that is being moved to the token still has keys in its earlier keystore.
    if (stuck.includes(zone)) run.report("KNOT_ZONE", text, `${thsm} key list --destroyed`);
    else run.note(text);
    isLost = true;
  }
  return isLost;
}

async function keyIdsOf(configFile: string, token: string): Promise<Set<string>> {
  const client = await connect({ configFile, log: silentLogger });
  try {
    const keys = await client.keys(token, { timeoutMs: keysMs });
    return new Set(keys.map(({ id }) => Buffer.from(id).toString("hex")));
  } finally {
    await client.close();
  }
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
