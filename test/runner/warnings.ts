/** @module Selects the lines of a failed file's logs that the runner prints. */
import { readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { oneLine } from "../../src/base/util/one-line.js";

const logsShown = 25;
const linesShown = 4;
const lineLength = 500;
const searchedBytes = 4 << 20;

/** The last warnings of each log. The log that was written last comes last. */
export function lastWarnings(directory: string): string {
  const logs = readdirSync(directory)
    .flatMap((name) => {
      const path = join(directory, name);
      const stat = statSync(path, { throwIfNoEntry: false });
      if (stat === undefined) return [];
      const lines = warningsIn(readFileSync(path).subarray(-searchedBytes).toString("utf8"));
      return lines.length === 0 ? [] : { name, lines, ms: stat.mtimeMs };
    })
    .toSorted((one, other) => one.ms - other.ms);
  const time = new Date().toISOString();
  if (logs.length === 0) return `No process had logged a warning by ${time}.`;
  return [
    `The last warnings before ${time}${logs.length > logsShown ? `, from the newest ${logsShown} of ${logs.length} logs` : ""}:`,
    ...logs.slice(-logsShown).map(({ name, lines }) => [`  ${name}`, ...lines].join("\n    ")),
  ].join("\n");
}

function warningsIn(text: string): string[] {
  const lines = text.split("\n").filter((line) => line.trim() !== "");
  // The last line of a failed program usually gives the cause, whatever its format is.
  const precedesEnd = (i: number): boolean =>
    (lines[i + 1] ?? "").startsWith("error: the process ended");
  // A warning that repeats must not displace the earlier one that names the cause.
  const newest = new Map<string, string>();
  for (const line of lines.filter((one, i) => isWarning(one) || precedesEnd(i))) {
    const kind = line.replace(/"[\w-]{22}"|[\da-f]*\d[\da-f]*/g, "");
    newest.delete(kind);
    newest.set(kind, line);
  }
  return [...newest.values()].slice(-linesShown).map((line) => oneLine(line.slice(0, lineLength)));
}

/** In the formats of our programs, nats-server, the name servers and Node.js. */
function isWarning(line: string): boolean {
  const level = /\{"level":(\d+)/.exec(line)?.[1];
  if (level !== undefined) return Number(level) >= 40;
  return (
    /\[(WRN|ERR|FTL)\]|\(ERR_\w+\)|(warn(ing)?|error|fatal|critical|panic|failed)\b/i.test(line) &&
    !/^\s+at /.test(line)
  );
}
