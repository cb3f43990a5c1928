/** @module The table of docs/faults.md: a row for each fault, a column for each nats-server that was tried. */
import { readFile, writeFile } from "node:fs/promises";
import { format } from "oxfmt";
import { succeed } from "../support/run.js";
import type { Outcome } from "./outcome.js";
import { schedule, tell } from "./schedule.js";

const file = "docs/faults.md";
const [first, second, third] = ["fault", "what happens", "promised"];

/** Replaces what this run has tried, and leaves the rest of the table. */
export async function writeTable(outcomes: readonly Outcome[], natsServer: string): Promise<void> {
  const { stdout } = await succeed(natsServer, ["--version"]);
  const [version = "?"] = /\d+\.\d+\.\d+/.exec(stdout.toString("utf8")) ?? [];
  const text = await readFile(file, "utf8");
  const lines = text.split("\n");
  const begin = lines.findIndex((line) => line.startsWith(`| ${first}`));
  if (begin < 0) throw new Error(`${file} has no table of faults`);
  const length = lines.slice(begin).findIndex((line) => !line.startsWith("|"));
  const [head = [], , ...rows] = lines.slice(begin, begin + length).map(cellsOf);
  const before = new Map(
    rows.map((row) => [row[0], new Map(row.map((cell, i) => [head[i], cell]))]),
  );
  const versions = [...new Set([...head.slice(3), version])].toSorted(byVersion);

  const made = schedule.map((fault) => {
    const { name, promised } = fault;
    const outcome = outcomes.find(({ course }) => course.fault.name === name);
    const results = versions.map((one) =>
      outcome !== undefined && one === version
        ? shortly(outcome)
        : (before.get(name)?.get(one) ?? ""),
    );
    const limit = `${promised.waitS} s${promised.isOutage === true ? " after it" : ""}`;
    return [name, tell(fault), limit, ...results];
  });
  const table = [
    [first, second, third, ...versions],
    ["-", "-", "-", ...versions.map(() => "-")],
    ...made,
  ];
  lines.splice(begin, length, ...table.map((cells) => `| ${cells.join(" | ")} |`));
  await writeFile(file, (await format(file, lines.join("\n"))).code);
}

function shortly({ failed, longestS, givenUp, isKept }: Outcome): string {
  const failures = failed.length === 0 ? "" : `**${failed.length} failed**, `;
  const gaveUp = givenUp === 0 ? "" : `, ${givenUp} gave up`;
  const wait = `${longestS.toFixed(1)} s`;
  return `${failures}${isKept || failures !== "" ? wait : `**${wait}**`}${gaveUp}`;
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
