/** @module docs/reference/cli.md is the help of every command. `npm run docs` rewrites it. */
import { allOf, readCommands, readDaemons } from "../../tools/manual/commands.js";
import { expectPage, tableOf } from "./tables.js";

const page = "docs/reference/cli.md";

const introduction = `# Command reference

This page has the \`--help\` output of \`thsm\` and of the daemons. The packages install it as man pages, such as \`man thsm-key-list\`.

<!-- Generated. To update it, run: npm run docs -->`;

interface Help {
  readonly name: string;
  readonly summary: string;
  readonly text: string;
}

/** Without the suffix, `thsm-node` would have the same anchor as `thsm node`. */
function titleOf(name: string): string {
  return name.startsWith("thsm-") ? `${name} daemon` : name;
}

function section({ name, text }: Help): string {
  const heading = name.split(" ").length > 2 ? "###" : "##";
  return `${heading} ${titleOf(name)}\n\n\`\`\`text\n${text.trimEnd()}\n\`\`\``;
}

/** Lists the programs and the top-level commands, whose help lists the rest. */
function index(all: readonly Help[]): string {
  const rows = all
    .filter(({ name }) => name !== "thsm" && name.split(" ").length <= 2)
    .map(({ name, summary }) => [`[\`${name}\`](#${titleOf(name).replaceAll(" ", "-")})`, summary]);
  return tableOf(["command", "purpose"], rows);
}

describe(page, () => {
  it("documents the help of every command", async () => {
    const program = await readCommands();
    const flags = program.flags.map(({ term, description }) => [`\`${term}\``, description]);
    const all = [
      ...allOf(program).map(({ path, description, help }) => ({
        name: path,
        summary: description,
        text: path === "thsm" ? `${help}\n${program.notes}` : help,
      })),
      ...readDaemons().map(({ name, description, help }) => ({
        name,
        summary: description,
        text: help,
      })),
    ];
    const options = tableOf(["option of every command", "purpose"], flags);
    const text = [introduction, index(all), options, ...all.map(section)].join("\n\n");
    await expectPage(page, text);
  });
});
