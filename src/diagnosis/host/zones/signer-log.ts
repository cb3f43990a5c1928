/** @module Which zones a signer has failed to load. It keeps serving their old data, and only its log shows the failure. */
import { hash } from "node:crypto";
import { absolute } from "../../../dns/names.js";
import { findProgram } from "../../../process/find-program.js";
import { statOf } from "../../../process/trust.js";
import { asOwner } from "../../../process/users.js";
import type { Running } from "../services/processes.js";
import { runProgram } from "../services/programs.js";
import { readLog, readTail } from "../services/service-log.js";
import type { Load, LoadFailure } from "./zone-types.js";

/** The words of Knot and BIND. A transfer is repeated by itself, and a file is not. */
const outcomes: Readonly<Record<Load["outcome"], string>> = {
  loaded: "loaded,? serial|zone is up-to-date|zone updated|transferred serial|successfully signed",
  rejected: "zone event 'load' failed|not loaded due to errors|re-sign' failed",
  untransferred:
    "zone event 'refresh' failed|remote is outdated|refresh: retry limit|refresh: unexpected rcode|refresh: failure trying|failed while receiving|failed to connect",
};
/** At its start, Knot then reports the journal's old data as loaded. */
const fallback = "ignoring zone file";
const anyOutcome = [...Object.values(outcomes), fallback].join("|");
/** A logged query can contain any words, so the zone must follow the line's time and level. */
const linePattern = new RegExp(
  `^[\\w .:+-]*?(?:\\S+\\[\\d+\\]: [\\w :]*)?(?:\\[(\\S*\\.)\\]|(?:zone |transfer of ')(\\S+)/IN[^\\s']*(?: \\(unsigned\\))?(?:' from \\S+)?:) (refresh, .*|zone file .*|DNSSEC, |zone event '(?:DNSSEC )?)?(${anyOutcome})`,
);
const [mostFiles, tailBytes] = [16, 4 << 20];

const timeOf = (file: string): number => statOf(file)?.mtimeMs ?? 0;

/** Each zone's last attempt. `files` are the logs that the signer's configuration names. */
export async function loadsOf(
  running: Running | undefined,
  files: readonly string[],
): Promise<Map<string, Load>> {
  if (running === undefined) return new Map();
  const logs = [await readLog(undefined, running.pid), await readJournal(running)];
  // The logs have no common format for times, so the one that was written last prevails.
  for (const file of files.slice(0, mostFiles).toSorted((a, b) => timeOf(a) - timeOf(b)))
    logs.push(await asOwner(running.user, () => readTail(file, tailBytes)).catch(() => []));
  return new Map(logs.flatMap((lines) => Array.from(loadsIn(lines))));
}

/** The key of a zone's last attempt to sign. */
export function signingOf(zone: string): string {
  return `${zone} signing`;
}

export function loadsIn(lines: readonly string[]): Map<string, Load> {
  const [loads, ignored] = [new Map<string, Load>(), new Set<string>()];
  for (const line of lines) {
    const [, ofKnot, zone = ofKnot, topic = "", words = ""] =
      linePattern.exec(line.slice(0, 1000)) ?? [];
    // Knot logs a failed refresh for each NOTIFY of a zone that has no primary.
    if (zone === undefined || line.includes("'refresh' failed (operation not supported)")) continue;
    if (words === fallback) ignored.add(zone);
    if (words === fallback || (topic === "" && ignored.delete(zone) && words.startsWith("loaded")))
      continue;
    const outcome = (["rejected", "untransferred"] as const).find((one) =>
      outcomes[one].includes(words),
    );
    const name = absolute(zone, ".");
    loads.set(/^(DNSSEC|zone event)/.test(topic) ? signingOf(name) : name, {
      outcome: outcome ?? "loaded",
      mark: hash("sha256", line).slice(0, 12),
    });
  }
  return loads;
}

/** A failure is remembered, so a report needs only the lines since the last few. */
async function readJournal({ pid, startedMs }: Running): Promise<string[]> {
  const journalctl = findProgram("journalctl");
  if (journalctl === undefined) return [];
  const since = Math.floor(Math.max(startedMs, Date.now() - 600_000) / 1000);
  const args = [
    `_PID=${pid}`,
    `--since=@${since}`,
    `--grep=${anyOutcome}`,
    "-o",
    "short-unix",
    "-q",
  ];
  return (await runProgram(journalctl, args)).out.split("\n");
}

/** If a signer logs only failures, a new serial is the only sign of a repair, although a renewal of RRSIGs looks the same. */
export function failureAfter(
  last: LoadFailure | undefined,
  load: Load | undefined,
  serial: number | undefined,
  logsSuccess: boolean,
  nowMs: number,
): LoadFailure | undefined {
  if (load?.outcome === "loaded") return undefined;
  const isOver = last?.isOver === true || (!logsSuccess && serial !== last?.serial);
  if (load !== undefined && load.mark !== last?.mark)
    return {
      ...load,
      serial,
      sinceMs: (isOver ? undefined : last?.sinceMs) ?? nowMs,
      isOver: false,
    };
  return last && { ...last, isOver };
}
