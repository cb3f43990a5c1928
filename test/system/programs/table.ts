/** @module The table of docs/reference/platforms.md: one row for each program, which all tests of that program must confirm. */
import { expect } from "chai";
import { readFileSync, writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { run } from "../../support/run.js";
import type { Step } from "../../support/steps.js";
import { findProgram } from "../../../src/base/process/find-program.js";

const file = fileURLToPath(new URL("../../../../docs/reference/platforms.md", import.meta.url));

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

/**
 * Tests that `declare` registers. Each fails unless the row of its program states its result. With UPDATE_DOCS=1, it first
 * writes its result and the program's version. A test of several programs names them with commas, and writes no version.
 */
export function rowsOf(declare: Step): Row {
  return (program, versionOf, what, test) =>
    declare(`${program}: ${what}`, async () => {
      const result = (await test()) ?? "works";
      if (process.env["UPDATE_DOCS"] === "1" && !program.includes(", ")) {
        await update(program, await versionOf(), result);
      }
      // Versions may differ from machine to machine.
      for (const name of program.split(", ")) {
        const cells = rowOf(readFileSync(file, "utf8"), name).split("|");
        expect(cells[4]?.trim(), `the result of ${name} in docs/reference/platforms.md`).to.equal(
          result,
        );
      }
    });
}

export const row: Row = rowsOf((title, body) => void it(title, body));

function rowOf(text: string, program: string): string {
  const line = text.split("\n").find((one) => one.startsWith(`| [${program}](`));
  return line ?? expect.fail(`docs/reference/platforms.md has no row for ${program}`);
}

async function update(program: string, release: string, result: string): Promise<void> {
  const { format } = await import("oxfmt");
  const text = readFileSync(file, "utf8");
  const line = rowOf(text, program);
  const updated = line.split("|").with(2, release).with(4, result).join("|");
  writeFileSync(
    file,
    (
      await format(
        file,
        text.replace(line, () => updated),
      )
    ).code,
  );
}
