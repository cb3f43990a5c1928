/** @module Asks BIND for its zones, their refresh margins and its address. Only a zone's keys show whether it uses the token. */
import { absolute } from "../../dns/names.js";
import { findProgram } from "../../process/find-program.js";
import { asOwner, packagedUser, type Owner } from "../../process/users.js";
import { dayMs } from "../../util/durations.js";
import { readerFor } from "./authors.js";
import type { DoctorRun } from "./doctor-run.js";
import { runAs, shellQuote } from "./fix-commands.js";
import { runProgram } from "./programs.js";
import type { SignedZone, Signer } from "./zone-types.js";

/** Of `signatures-refresh`. */
const usualRefreshMs = 5 * dayMs;
const dateUnits = { Y: 365 * 86_400, M: 31 * 86_400, W: 7 * 86_400, D: 86_400 };
const timeUnits = { H: 3600, M: 60, S: 1 };

/** `namer` is the user who has named the file. */
export async function bindOf(run: DoctorRun, file: string, namer?: Owner): Promise<Signer[]> {
  const [reader, program] = [readerFor(run, file, namer), findProgram("named-checkconf")];
  if (reader === undefined || program === undefined) return [];
  const user = (reader.isAuthor ? undefined : packagedUser("bind", file, "/etc/bind")) ?? reader;
  run.recordCheck(`the zones in ${file}`);
  // With -c, it loads no plugin.
  const { code, out } = await asOwner(user, () => runProgram(program, ["-cpx", file]));
  const fix = `${runAs(user)}named-checkconf -c ${shellQuote(file)}    # then read named's log`;
  return [{ source: file, isComplete: code === 0, fix, ...bindZonesIn(code === 0 ? out : "") }];
}

/** `printed` is the output of `named-checkconf -p`, which has every included file, and one statement on each line. */
export function bindZonesIn(printed: string): Pick<Signer, "server" | "zones"> {
  const blocks = (name: string): [name: string, body: string][] =>
    Array.from(
      printed.matchAll(new RegExp(`^(\\t*)${name} (?:"(.*)" )?.*\\{\\n([^]*?)^\\1\\};`, "gm")),
      ([, , id = "", body = ""]) => [id, body],
    );
  const [policies, [[, options] = []]] = [new Map(blocks("dnssec-policy")), blocks("options")];
  const zones = new Map<string, SignedZone>();
  for (const [name, body] of blocks("zone")) {
    if (!/\btype (primary|master|secondary|slave);/.test(body)) continue;
    const [, policy = "none"] = /\bdnssec-policy "(.*)";/.exec(`${body}${options}`) ?? [];
    const [, refresh] = /\bsignatures-refresh (\w+);/.exec(policies.get(policy) ?? "") ?? [];
    const isOffline = policies.get(policy)?.includes("offline-ksk yes;") === true;
    const refreshMs = refresh === undefined ? usualRefreshMs : 1000 * secondsOf(refresh);
    zones.set(absolute(name, "."), policy === "none" ? {} : { refreshMs, isOffline });
  }
  const [, usual = "53"] = /^\tport (\d+);/m.exec(options ?? "") ?? [];
  const lists = [
    ...(options ?? "").matchAll(/^\tlisten-on (?:port (\d+) )?\{\n\t\t(?!"?none)(.*)/gm),
  ];
  const [, port = usual, first = ""] = lists[0] ?? [];
  return { server: `${/^[\d.]+(?=\/32;)/.exec(first)?.[0] ?? "127.0.0.1"}@${port}`, zones };
}

const sum = (part: string, units: object): number =>
  Object.entries(units).reduce(
    (all, [unit, seconds]) =>
      all + seconds * Number(new RegExp(`(\\d+)${unit}`).exec(part)?.[1] ?? 0),
    0,
  );

/** A number of seconds, or an ISO 8601 duration. */
function secondsOf(text: string): number {
  const [date = "", time = ""] = text.toUpperCase().split("T");
  return Number(text) || sum(date, dateUnits) + sum(time, timeUnits);
}
