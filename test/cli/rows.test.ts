/** @module What holds for every command, because one function runs them all. */
import { expect } from "chai";
import { tasks } from "../../src/cli/program.js";
import type { Group, Row } from "../../src/cli/row.js";
import { runRow } from "../../src/cli/run.js";

function rowsIn(entry: Row | Group): Row[] {
  return "commands" in entry ? Object.values(entry.commands).flatMap(rowsIn) : [entry];
}

async function exitCodeOf(run: Row["run"]): Promise<unknown> {
  const before = process.exitCode;
  process.exitCode = undefined;
  try {
    await runRow({ description: "", run }, {}, { givenFlags: [] });
    return process.exitCode ?? 0;
  } finally {
    process.exitCode = before;
  }
}

describe("the rows of thsm", () => {
  it("declare each flag that names a public output, so that it cannot replace a secret", async () => {
    const listed = Object.values(tasks).flatMap((commands) => Object.values(commands));
    const entries = await Promise.all(listed.map(([, load]) => load()));
    const outputs = entries
      .flatMap(rowsIn)
      .flatMap(({ flags = {} }) => Object.entries(flags))
      .filter(([syntax]) => /--(out|html|metrics) <file>$|--exchange/.test(syntax));
    expect(outputs).to.not.deep.equal([]);
    for (const [syntax, flag] of outputs)
      expect({ flag }, syntax).to.have.nested.property(
        "flag.writes",
        syntax.endsWith("<file>") ? "file" : "request",
      );
  });

  it("exit with the worst code of their results", async () => {
    const [clean, problem, failure] = [{ isClean: true }, { isClean: false }, { hasFailed: true }];
    for (const [first, last, code] of [
      [clean, clean, 0],
      [problem, clean, 3],
      [problem, failure, 2],
      [failure, problem, 2],
    ] as const) {
      const run: Row["run"] = async (_, { report }) => {
        report(first);
        return last;
      };
      expect(await exitCodeOf(run)).to.equal(code);
    }
  });

  it("hold a resource until they end, also with an error", async () => {
    const steps: string[] = [];
    const error = await exitCodeOf(async (_, { hold }) => {
      steps.push(await hold<string>((use) => use("opened").finally(() => steps.push("closed"))));
      await new Promise(setImmediate);
      steps.push("used");
      throw new Error("broken");
    }).catch(String);
    expect([...steps, error]).to.deep.equal(["opened", "used", "closed", "Error: broken"]);
  });

  it("fail if a resource cannot be opened or closed", async () => {
    const refuse = (): Promise<never> => Promise.reject(new Error("refused"));
    for (const lend of [refuse, (use: (value: object) => Promise<void>) => use({}).then(refuse)])
      expect(await exitCodeOf((_, { hold }) => hold(lend)).catch(String)).to.equal(
        "Error: refused",
      );
  });
});
