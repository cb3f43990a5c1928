/** @module Which zones a signer has failed to load. It keeps serving their old data, and only its log shows the failure. */
import { hash } from "node:crypto";
import { absolute } from "../../../dns/names.js";
import { findProgram } from "../../../base/process/find-program.js";
import { statOf } from "../../../base/process/trust.js";
import type { Running } from "../services/processes.js";
import { runProgram } from "../../../base/process/run-program.js";
import { readLog, readTail } from "../services/service-log.js";
import type { Load, LoadFailure, SignerLog } from "./zone-types.js";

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
const [mostFiles, tailBytes, mostLines] = [16, 4 << 20, 100_000];
/** The journal stores a line with a delay, and the clock can be corrected. */
const overlapMs = 600_000;

const timeOf = (file: string): number => statOf(file)?.mtimeMs ?? 0;

/** The last lines of the logs that a signer's configuration names. */
export async function readLogFiles(files: readonly string[]): Promise<string[]> {
  // The logs have no common format for times, so the one that was written last prevails.
  const sorted = files.slice(0, mostFiles).toSorted((a, b) => timeOf(a) - timeOf(b));
  return (
    await Promise.all(sorted.map((file) => readTail(file, tailBytes).catch(() => [])))
  ).flat();
}

/** `filed` is from `readLogFiles`. An earlier check has read the journal up to `sinceMs`. */
export async function readSignerLog(
  running: Running,
  filed: readonly string[],
  sinceMs: number,
): Promise<SignerLog> {
  const logs = [await readLog(undefined, running.pid), await readJournal(running, sinceMs), filed];
  return parseSignerLog(logs.flat());
}

export function parseSignerLog(lines: readonly string[]): SignerLog {
  const [loads, signings] = [new Map<string, Load>(), new Map<string, Load>()];
  const ignored = new Set<string>();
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
    (/^(DNSSEC|zone event)/.test(topic) ? signings : loads).set(absolute(zone, "."), {
      outcome: outcome ?? "loaded",
      mark: hash("sha256", line).slice(0, 12),
    });
  }
  return { loads, signings };
}

/** It reads backwards, so that a limit on lines or time cuts off the oldest ones. */
async function readJournal({ pid, startedMs }: Running, sinceMs: number): Promise<string[]> {
  const journalctl = findProgram("journalctl");
  if (journalctl === undefined) return [];
  const since = Math.floor(Math.max(startedMs, Math.min(sinceMs, Date.now()) - overlapMs) / 1000);
  const args = [
    `_PID=${pid}`,
    `--since=@${since}`,
    `--grep=${anyOutcome}`,
    "--reverse",
    `--lines=${mostLines}`,
    "-o",
    "short-unix",
    "-q",
  ];
  return (await runProgram(journalctl, args)).out.split("\n").toReversed();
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
