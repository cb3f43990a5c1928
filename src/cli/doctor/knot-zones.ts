/**
 * Checks the state of a running Knot's signed zones, and whether the token has their keys.
 *
 * @module
 */
import { connect } from "../../client/index.js";
import { silentLogger } from "../../log.js";
import { findProgram } from "../programs.js";
import type { Application } from "./applications.js";
import { runAs, word } from "./cures.js";
import type { Member } from "./member.js";
import { asOwner, type Owner } from "./owner.js";
import { run, type Said } from "./programs.js";
import type { Round } from "./round.js";

/** Limits the zones checked, because keymgr needs a process and a login for each. */
const mostCompared = 5;
const mostNamed = 10;
const keysMs = 5000;

/** `client` is undefined unless Knot's login has just worked, because keymgr logs in with Knot's PIN. */
export async function lookAtZones(
  round: Round,
  application: Application,
  client: Member | undefined,
): Promise<void> {
  const { configFile, user, running, zones = [], restart = "" } = application;
  if (configFile === undefined || zones.length === 0) return;
  if (running === undefined) {
    if (configFile.startsWith("/etc/"))
      round.note(`Knot is not running; to start it, run: ${restart}`);
    return;
  }
  const isBlocked = round.findings.length > 0;
  round.look("whether Knot has loaded and signed its zones");
  const status = await ask(user, "knotc", ["-c", configFile, "-t", "5", "zone-status"]);
  const stuck = stuckZones(status?.out ?? "", zones);
  const isKeyLost = client !== undefined && (await lookAtKeys(round, application, client, stuck));
  if (stuck.length > 0) {
    const more = stuck.length > mostNamed ? ` and ${stuck.length - mostNamed} more` : "";
    const first = isBlocked || isKeyLost ? "Correct the other findings first. " : "";
    const text = `these zones are not loaded in Knot, or are no longer being signed (${stuck.slice(0, mostNamed).join(", ")}${more}). ${first}Knot must then be restarted; if the zone fails again, its log says why`;
    round.find("KNOT_ZONE", text, restart);
  } else if (status?.code !== 0) {
    const why =
      status === undefined ? "knotc is not on the PATH" : `${status.error}${status.out}`.trim();
    round.note(`could not ask Knot for its zones: ${why}`);
  } else if (isBlocked) {
    round.note(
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
async function lookAtKeys(
  round: Round,
  { configFile = "", user, token, zones = [] }: Application,
  client: Member,
  stuck: readonly string[],
): Promise<boolean> {
  if (token === undefined) return false;
  const listed = new Map<string, string[]>();
  for (const zone of [...new Set([...stuck, ...zones])].slice(0, mostCompared)) {
    round.look(`whether the token ${token} has the keys of ${zone}`);
    const said = await ask(user, "keymgr", ["-c", configFile, zone, "list"]);
    listed.set(zone, privateKeysOf(said?.out ?? ""));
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
    const thsm = `${runAs(client.owner)}thsm --config ${word(client.path)}`;
    // A zone that is being moved to the token still has keys in its earlier keystore.
    if (stuck.includes(zone)) round.find("KNOT_ZONE", text, `${thsm} key list --destroyed`);
    else round.note(text);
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
async function ask(user: Owner, tool: string, args: readonly string[]): Promise<Said | undefined> {
  const program = findProgram(tool);
  return program === undefined ? undefined : await asOwner(user, () => run(program, args));
}
