/**
 * Checks the state of a running Knot's signed zones, and whether the token has their keys.
 *
 * @module
 */
import { open } from "node:fs/promises";
import { join } from "node:path";
import { connect, type DestroyedKey } from "../../client/index.js";
import { silentLogger } from "../../log.js";
import { codeOf } from "../../errors.js";
import { knotRestart, type Application } from "./applications.js";
import { chain, chown, edit, runAs, shellQuote } from "./fix-commands.js";
import type { Member } from "./member.js";
import { asOwner, type Owner } from "../../process/users.js";
import { runProgram, type ProgramResult } from "./programs.js";
import type { DoctorRun } from "./doctor-run.js";
import { statOf } from "../../process/trust.js";
import { findProgram } from "../../process/find-program.js";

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
  const { configFile, user, running, zones = [], databases = [], restart = "" } = application;
  if (configFile === undefined || zones.length === 0) return;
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
      run.note(`Knot is not running; to start it, run: ${restart}`);
    return;
  }
  const mayHaveFailed = client === undefined || run.logged.length > 0;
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
  } else if (
    isBlocked &&
    mayHaveFailed &&
    !run.findings.some(({ command }) => command.includes(knotRestart))
  ) {
    run.note(
      `after you have corrected the findings, run knotc zone-sign, so that Knot repeats what has failed; if that fails, run: ${restart}`,
    );
  }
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
    const isStuck = /serial: (-|none)/.test(fields) || !/re-sign: (?!-|not )/.test(fields);
    const isBusy = /: (running|pending)/.test(fields);
    return signed.has(zone) && isStuck && !isBusy ? [zone] : [];
  });
}

/** The ids that `keymgr list` shows, except those of keys whose private part is elsewhere, or that have left the zone. */
export function privateKeysOf(list: string, now: number = Date.now() / 1000): string[] {
  const isRemoved = (line: string): boolean => Number(/ remove=([1-9]\d*)/.exec(line)?.[1]) <= now;
  const lines = list
    .split("\n")
    .filter((line) => !/public-only(=yes| |$)/.test(line) && !isRemoved(line));
  return lines.flatMap((line) => /^[0-9a-f]+(?= )/.exec(line) ?? []);
}

/** Returns whether a key is missing. */
async function checkKeys(
  run: DoctorRun,
  { configFile = "", user, token, zones = [], hasOtherKeystore, restart }: Application,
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
  const keys = await asOwner(client.owner, () => keysOf(client.path, token)).catch(() => undefined);
  if (keys === undefined) return false;
  const thsm = `${runAs(client.owner)}thsm --config ${shellQuote(client.path)}`;
  let isLost = false;
  for (const [zone, ids] of listed) {
    for (const id of ids.filter((one) => !keys.ids.has(one))) {
      isLost = true;
      // Knot uses a key's id as its label.
      const destroyed = keys.destroyed.findLast(({ label }) => label === id);
      const start = `Knot's zone ${zone} needs the key ${id}, which`;
      if (destroyed !== undefined) {
        const { keyId, isRevivable } = destroyed;
        const command = isRevivable
          ? `${thsm} key keep ${keyId}    # asks for the PIN`
          : `${thsm} key restore --help    # restore it (docs/backup.md); without a backup, roll the zone's key`;
        const after = isRevivable ? restart : undefined;
        run.reportWithRestart("KNOT_ZONE", `${start} was destroyed`, command, after, keyId);
        continue;
      }
      const text = `${start} is not on the token ${token}: an application has deleted it, or it is in another token or keystore. Knot cannot sign the zone while that key is active. To change the keystore, see docs/guides/move.md`;
      const command = `${thsm} key keep ${id}    # if it was deleted; see also: thsm key list --destroyed`;
      // Knot schedules another attempt after it has failed to sign, so the zone need not look stuck.
      if (hasOtherKeystore === true && !stuck.includes(zone))
        run.note(
          `${start} is not on the token ${token}, so the policy's other keystore must have it`,
        );
      else run.reportWithRestart("KNOT_ZONE", text, command, restart);
    }
  }
  return isLost;
}

async function keysOf(
  configFile: string,
  token: string,
): Promise<{ ids: Set<string>; destroyed: readonly DestroyedKey[] }> {
  const client = await connect({ configFile, log: silentLogger });
  try {
    const keys = await client.keys(token, { timeoutMs: keysMs });
    const ids = new Set(keys.map(({ id }) => Buffer.from(id).toString("hex")));
    return { ids, destroyed: await client.destroyedKeys(token, { timeoutMs: keysMs }) };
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
