/** @module The table of failover times in docs/reference/performance.md: a row for each promise, and a column for each nats-server release. */
import { readFile, writeFile } from "node:fs/promises";
import { format } from "oxfmt";
import { succeed } from "../../test/support/run.js";
import type { Outcome } from "./outcome.js";
import { schedule, type Promised } from "./schedule.js";

export const page = "docs/reference/performance.md";
/** The columns that describe the faults and state their limit. They are written by hand. */
const fixedColumns = 2;

export async function writeTable(outcomes: readonly Outcome[], natsServer: string): Promise<void> {
  const { stdout } = await succeed(natsServer, ["--version"]);
  const [version = "?"] = /\d+\.\d+\.\d+/.exec(stdout.toString("utf8")) ?? [];
  const text = withOutcomes(await readFile(page, "utf8"), outcomes, version);
  await writeFile(page, (await format(page, text)).code);
}

/** The page with the results of a run. A cell is the worst case of its row, so it changes only if the run had all faults of that row. */
export function withOutcomes(text: string, outcomes: readonly Outcome[], version: string): string {
  const lines = text.split("\n");
  const begin = lines.findIndex((line) => line.startsWith("| Fault "));
  if (begin < 0) throw new Error(`${page} has no table of faults`);
  const length = lines.slice(begin).findIndex((line) => !line.startsWith("|"));
  const [head = [], , ...rows] = lines.slice(begin, begin + length).map(cellsOf);
  const promises = new Set(schedule.map(({ promised }) => limitOf(promised)));
  const limits = rows.map(([, limit = ""]) => limit);
  if (limits.length !== promises.size || ![...promises].every((one) => limits.includes(one))) {
    throw new Error(`${page} needs one row for each of these limits: ${[...promises].join(", ")}`);
  }

  const versions = [...new Set([...head.slice(fixedColumns), version])].toSorted(byVersion);
  const body = rows.map((row) => {
    const isInRow = ({ promised }: { promised: Promised }): boolean => limitOf(promised) === row[1];
    const measured = outcomes.filter(({ course }) => isInRow(course.fault));
    const isComplete = measured.length === schedule.filter(isInRow).length;
    const results = versions.map((one) =>
      one === version && isComplete ? worstOf(measured) : (row[head.indexOf(one)] ?? ""),
    );
    return [...row.slice(0, fixedColumns), ...results];
  });
  const titles = [...head.slice(0, fixedColumns), ...versions];
  const table = [titles, titles.map(() => "-"), ...body];
  lines.splice(begin, length, ...table.map((cells) => `| ${cells.join(" | ")} |`));
  return lines.join("\n");
}

function limitOf({ waitS, isOutage }: Promised): string {
  return `${waitS} s${isOutage === true ? " plus the outage" : ""}`;
}

/** Bold marks a broken promise. */
function worstOf(outcomes: readonly Outcome[]): string {
  const failed = outcomes.flatMap((one) => one.failed).length;
  const timedOut = outcomes.reduce((sum, { givenUp }) => sum + givenUp, 0);
  const longest = `${Math.max(...outcomes.map(({ longestS }) => longestS)).toFixed(1)} s`;
  return [
    ...(failed > 0 ? [`**${failed} failed**`] : []),
    failed > 0 || outcomes.every(({ isKept }) => isKept) ? longest : `**${longest}**`,
    ...(timedOut > 0 ? [`${timedOut} timed out`] : []),
  ].join(", ");
}

function cellsOf(line: string): string[] {
  return line
    .split("|")
    .slice(1, -1)
    .map((cell) => cell.trim());
}

function byVersion(one: string, other: string): number {
  return one.localeCompare(other, "en", { numeric: true });
}
