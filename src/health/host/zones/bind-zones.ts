/** @module Asks BIND for its zones, their key stores and their refresh margins. */
import { unescape } from "node:querystring";
import { absolute } from "../../../dns/names.js";
import { findProgram } from "../../../base/process/find-program.js";
import { runProgram } from "../../../base/process/run-program.js";
import type { DoctorRun } from "../doctor-run.js";
import { runAs, shellQuote } from "../fix-commands.js";
import { publicly } from "../public-text.js";
import type { AskedSigner, SignedZone } from "./zone-types.js";

const dateUnits = { Y: 365 * 86_400, M: 31 * 86_400, W: 7 * 86_400, D: 86_400 };
const timeUnits = { H: 3600, M: 60, S: 1 };

/** `tokens` are the cluster's. `matters`: this BIND has had one of our zones. */
export async function askBind(
  {
    file,
    tokens,
    matters,
  }: { readonly file: string; readonly tokens: readonly string[]; readonly matters: boolean },
  run: DoctorRun,
): Promise<AskedSigner | undefined> {
  const program = findProgram("named-checkconf");
  if (program === undefined) return undefined;
  run.recordCheck(`the zones in ${file}`);
  // With -c, it loads no plugin.
  const { code, out } = await runProgram(program, ["-cpx", file]);
  const fix = `${runAs()}named-checkconf -c ${shellQuote(file)}    # then read named's log`;
  const text = publicly`could not ask BIND for its zones: named-checkconf fails on ${file}`;
  if (code !== 0 && matters) run.report("UNCHECKED", text, fix);
  else if (code !== 0) run.note(text);
  const [[, logging] = []] = blocks(out, "logging");
  return {
    source: file,
    isComplete: code === 0,
    fix,
    zones: bindZonesIn(code === 0 ? out : "", tokens),
    logFiles: logging?.match(/(?<=\tfile ")\/[^"]*/g) ?? [],
    // BIND does not log that a zone is up to date.
    logsEndOf: logging === undefined ? ["rejected"] : [],
  };
}

function blocks(printed: string, name: string): [name: string, body: string][] {
  return Array.from(
    printed.matchAll(new RegExp(`^(\\t*)${name} (?:"(.*)" )?.*\\{\\n([^]*?)^\\1\\};`, "gm")),
    ([, , id = "", body = ""]) => [id, body],
  );
}

/** `printed` is the output of `named-checkconf -p`, which has every included file, and one statement on each line. */
export function bindZonesIn(printed: string, tokens: readonly string[]): Map<string, SignedZone> {
  const [policies, [[, options] = []]] = [
    new Map(blocks(printed, "dnssec-policy")),
    blocks(printed, "options"),
  ];
  const stores = blocks(printed, "key-store").flatMap(([id, body]) =>
    tokens.includes(unescape(/[:;]token=([^;?"]*)/.exec(body)?.[1] ?? "")) ? id : [],
  );
  const views = blocks(printed, "view").map(([, body]) => body);
  const zones = new Map<string, SignedZone>();
  for (const view of views.length > 0 ? views : [printed]) {
    const [inherited = ""] =
      /^\tdnssec-policy ".*";/m.exec(`${views.length > 0 ? view : ""}${options}`) ?? [];
    for (const [name, body] of blocks(view, "zone")) {
      if (!/\btype (primary|master|secondary|slave);/.test(body)) continue;
      const [, id = ""] = /\bdnssec-policy "(.*)";/.exec(body + inherited) ?? [];
      const [zone, policy = ""] = [absolute(name, "."), policies.get(id)];
      const [, refresh] = /\bsignatures-refresh (\w+);/.exec(policy) ?? [];
      zones.set(zone, {
        ...zones.get(zone),
        ...(refresh !== undefined && { refreshMs: 1000 * secondsOf(refresh) }),
        ...(policy.includes("offline-ksk yes;") && { isOffline: true }),
        ...(stores.some((store) => policy.includes(` key-store "${store}"`)) && { keys: "token" }),
        // This host may reach only an unsigned view.
        ...(zones.has(zone) && { hint: "unchecked" }),
      });
    }
  }
  return zones;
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
