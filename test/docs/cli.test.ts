/** @module docs/reference/cli.md is the help of every command, with the shared parts stated once. `npm run docs` rewrites it. */
import { Help } from "commander";
import { expect } from "chai";
import { tasks } from "../../src/cli/program.js";
import { anchor } from "../../tools/manual/anchor.js";
import {
  allOf,
  readCommands,
  readDaemons,
  type CommandInfo,
  type Parameter,
} from "../../tools/manual/commands.js";
import { expectPage } from "./tables.js";

const page = "docs/reference/cli.md";

const introduction = `# Command reference

This page has the help of \`thsm\` and of the daemons, and states their shared parts once. \`--help\` shows all of a command's help, and so do man pages such as \`man thsm-key-list\`.

<!-- Generated. To update it, run: npm run docs -->`;

/** Other commands refer to these for the flags that they share. */
const models = [
  "thsm audit verify",
  "thsm key generate",
  "thsm key redeal",
  "thsm ceremony approve",
];
/** A parameter that so many commands have is described once. */
const commonFrom = 3;

const fenced = (text: string): string => `\`\`\`text\n${text.trimEnd()}\n\`\`\``;
const linkTo = (title: string, text = title): string => `[\`${text}\`](#${anchor(title)})`;
const isSame = (one: Parameter, other: Parameter): boolean =>
  one.term === other.term && one.description === other.description;

function listOf(parameters: readonly Parameter[]): string {
  const help = new Help();
  const width = Math.max(...parameters.map(({ term }) => term.length));
  return parameters
    .map(({ term, description }) => {
      const text = description.replace(/(?<=; in \w+), or with a unit such as 2\w/, "");
      return help.formatItem(term, width, text, help).trimEnd();
    })
    .join("\n");
}

/** Leaves out the exit codes that all commands have. */
function notesOf({ notes }: CommandInfo): string {
  const [text = "", codes = ""] = notes.split("Exit codes:");
  const own = codes
    .replace(/\.$/, "")
    .split(/\n {2}(?=\d )|, (?=\d )/)
    .map((one) => one.trim().replaceAll(/\s+/g, " "))
    .filter((one) => !/^(0 success|1 usage error|2 failure|)$/.test(one))
    .map((one) => new Help().boxWrap(one.replace(/^\d/, "Exit code $&:"), 80));
  return `${text}${own.join("\n")}`.trim();
}

/** The model with which the command shares the most flags, unless they are too few to refer to. */
function borrowed(command: CommandInfo, all: readonly CommandInfo[]): [string, Parameter[]] {
  const rank = models.indexOf(command.path);
  const [best] = all
    .filter(({ path }) => models.slice(0, rank < 0 ? undefined : rank).includes(path))
    .map(({ path, flags }): [string, Parameter[]] => [
      path,
      command.flags.filter((one) => flags.some((other) => isSame(one, other))),
    ])
    .toSorted(([, one], [, other]) => other.length - one.length);
  return best !== undefined && best[1].length >= 3 ? best : ["", []];
}

function sections(commands: readonly CommandInfo[]): { common: Parameter[]; texts: string[] } {
  const ownOf = (command: CommandInfo): Parameter[] => [
    ...command.operands,
    ...command.flags.filter((one) => !borrowed(command, commands)[1].includes(one)),
  ];
  const uses = commands.flatMap(ownOf);
  const countOf = (one: Parameter): number => uses.filter((other) => isSame(one, other)).length;
  // A term with several meanings is common only with its most frequent one.
  const common = uses
    .filter((one) => countOf(one) >= commonFrom)
    .toSorted((one, other) => countOf(other) - countOf(one))
    .filter((one, at, all) => all.findIndex(({ term }) => term === one.term) === at);
  const texts = commands.map((command) => {
    const { path, usage, description } = command;
    const [model, flags] = borrowed(command, commands);
    const own = ownOf(command).map((one) =>
      common.some((other) => isSame(one, other)) ? { ...one, description: "" } : one,
    );
    const operands = usage.replaceAll(/\[options\] ?|\[command\]/g, "");
    const help = [operands && `${path} ${operands}`, listOf(own), notesOf(command)].filter(Boolean);
    return [
      `${path.split(" ").length > 2 ? "###" : "##"} ${path}`,
      `${description.replace(/^./, (first) => first.toUpperCase())}.`,
      command.commands.map((one) => linkTo(one.path, one.name)).join(", "),
      model && `Shared with ${linkTo(model)}: ${flags.map(nameOf).join(", ")}.`,
      help.length > 0 && fenced(help.join("\n\n")),
    ]
      .filter(Boolean)
      .join("\n\n");
  });
  return { common, texts };
}

function nameOf({ term }: Parameter): string {
  return `\`${term.replace(/ [<[].*/, "")}\``;
}

describe(page, () => {
  it("documents the help of every command, and names each of its flags", async () => {
    const program = await readCommands();
    const commands = allOf(program)
      .slice(1)
      .map((one) => ({
        ...one,
        flags: one.flags.filter(({ names }) => !names.includes("--help")),
      }));
    const { common, texts } = sections(commands);
    for (const [at, { flags }] of commands.entries())
      for (const name of flags.flatMap(({ names }) => names)) expect(texts[at]).to.include(name);
    // Without the suffix, `thsm-node` would have the same anchor as `thsm node`.
    const daemons = readDaemons().map(({ name, help }) => ({
      name,
      help,
      title: `${name} daemon`,
    }));
    const index = [
      ...Object.entries(tasks).map(
        ([task, words]) =>
          `- ${task} ${Object.keys(words)
            .map((word) => linkTo(`thsm ${word}`, word))
            .join(", ")}`,
      ),
      `- Daemons: ${daemons.map(({ title, name }) => linkTo(title, name)).join(", ")}`,
    ];
    const text = [
      introduction,
      index.join("\n"),
      "## thsm",
      fenced(`${listOf(program.flags)}\n\n${program.notes}`),
      "A command's section lists only the exit codes that have a more specific meaning. A duration can also have a unit, as in `2h` or `2w`.",
      "Where a section does not describe an argument or option, it has this meaning:",
      fenced(listOf(common)),
      ...texts,
      ...daemons.map(({ title, help }) => `## ${title}\n\n${fenced(help)}`),
    ];
    await expectPage(page, text.join("\n\n"));
  });
});
