/** @module The manual names only commands and flags that `--help` shows. */
import { readdirSync, readFileSync } from "node:fs";
import { expect } from "chai";
import { readCommands, type CommandInfo } from "../../tools/manual/commands.js";

const exempt = /formats/;

/** Each `thsm …` in a code span or an example, up to the end of that command. */
function invocations(text: string): string[] {
  const joined = text.replaceAll(/\\\n\s*/g, "");
  return joined.match(/(?<=^\s*|[`'(;|&$] ?)thsm(?: [^\s`'|;&)#>]+)+/gm) ?? [];
}

function unknownIn(invocation: string, program: CommandInfo): string | undefined {
  let command = program;
  let isValue = false;
  for (const word of invocation.split(" ").slice(1)) {
    if (word.startsWith("--")) {
      const name = /^[\w-]+/.exec(word)?.[0] ?? "";
      const flag = [...command.flags, ...program.flags].find(({ names }) => names.includes(name));
      if (flag === undefined) return word;
      isValue = flag.takesValue;
    } else if (isValue) isValue = false;
    else if (command.commands.length > 0) {
      if (!/^[a-z-]+$/.test(word)) return undefined;
      const below = command.commands.find(({ name }) => name === word);
      if (below === undefined) return word;
      command = below;
    }
  }
  return undefined;
}

describe("the commands in the manual", () => {
  it("are checked by a scanner that detects unknown subcommands and flags", async () => {
    const program = await readCommands();
    const text =
      "Run `thsm init`, or `thsm --json key list`.\n  thsm node approve \\\n  --yes H | cat --x";
    const unknown = invocations(text).map((one) => unknownIn(one, program));
    expect(unknown).to.deep.equal(["init", undefined, "--yes"]);
  });

  it("exist", async () => {
    const program = await readCommands();
    const docs = readdirSync("docs", { recursive: true, encoding: "utf8" });
    const pages = ["README.md", "nats/README.md", ...docs.map((file) => `docs/${file}`)].filter(
      (file) => file.endsWith(".md") && !exempt.test(file),
    );
    const found = pages.flatMap((page) =>
      // The first line of a statement only looks like a command.
      invocations(readFileSync(page, "utf8").replaceAll("thsm statement 1", "")).map((one) => ({
        page,
        one,
      })),
    );
    expect(found).to.have.length.above(300);
    expect(found.filter(({ one }) => unknownIn(one, program) !== undefined)).to.deep.equal([]);
  });
});
