/** @module The table of docs/guides/README.md: each of its rows is a test. */
import { expect } from "chai";
import { readFileSync, writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { findProgram } from "../../../src/cli/programs.js";
import { run } from "../../support/run.js";
import type { Step } from "../../support/steps.js";

const file = fileURLToPath(new URL("../../../../docs/guides/README.md", import.meta.url));
const mark = "## Programs that were run\n";

type Version = () => Promise<string>;

/** What a program says of its version, without its name. */
export function version(pattern: RegExp, program: string, ...parameters: string[]): Version {
  return async () => {
    const { text } = await run(findProgram(program) ?? program, parameters);
    return pattern.exec(text)?.[1] ?? "";
  };
}

/** For programs that do not tell. */
export function packaged(name: string): Version {
  return async () => (await run("dpkg-query", ["-W", "-f=${Version}", name])).text;
}

/** `test` resolves to what happened, when that is not that it works. */
type Row = (
  program: string,
  version: Version,
  what: string,
  test: () => Promise<string | void>,
) => void;

/** Rows whose tests `declare` registers. Each fails if the table lacks it; with UPDATE_DOCS=1 it writes itself first. */
export function rowsOf(declare: Step): Row {
  return (program, versionOf, what, test) =>
    declare(`${program}: ${what}`, async () => {
      const result = (await test()) ?? "works";
      // Versions may differ from machine to machine.
      const isIt = ([name, , done]: readonly string[]): boolean =>
        name === program && done === what;
      if (process.env["UPDATE_DOCS"] === "1") {
        const { prose, cells } = read();
        const at = cells.findIndex(isIt);
        cells[at < 0 ? cells.length : at] = [program, await versionOf(), what, result];
        writeFileSync(file, prose + render(cells));
      }
      expect(read().cells.find(isIt)?.[3], "the result in docs/guides/README.md").to.equal(result);
    });
}

export const row: Row = rowsOf((title, body) => void it(title, body));

/** The text before the table, and the table's head and rows. */
function read(): { prose: string; cells: string[][] } {
  const text = readFileSync(file, "utf8");
  const begin = text.indexOf("\n| program", text.indexOf(mark)) + 1;
  const lines = text.slice(begin).trim().split("\n").toSpliced(1, 1);
  const cellsOf = (line: string): string[] =>
    line
      .split("|")
      .slice(1, -1)
      .map((cell) => cell.trim());
  return { prose: text.slice(0, begin), cells: lines.map(cellsOf) };
}

/** The table as the formatter aligns it. */
function render(cells: readonly (readonly string[])[]): string {
  const widths = [0, 1, 2, 3].map((column) =>
    Math.max(...cells.map((one) => (one[column] ?? "").length)),
  );
  const line = (one: readonly string[]): string =>
    `| ${one.map((cell, column) => cell.padEnd(widths[column] ?? 0)).join(" | ")} |\n`;
  const [top = [], ...rest] = cells.map(line);
  const rule = line(widths.map((width) => "-".repeat(width)));
  return `${String(top)}${rule}${rest.join("")}`;
}
