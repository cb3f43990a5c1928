/** @module `--help` shows one command for each task, and `--help-all` also the superseded ones. */
import { expect } from "chai";
import { addCommands, createProgram } from "../../src/cli/program.js";
import { superseded } from "../../src/cli/superseded.js";
import { allOf, readCommands } from "../../tools/manual/commands.js";
import { runThsm } from "../support/commands.js";

async function thsm(...words: string[]): Promise<string> {
  return (await runThsm(words)).text;
}

async function helpOf(words: readonly string[], showsAll: boolean): Promise<string> {
  let command = createProgram().setOptionValue("helpAll", showsAll);
  await addCommands(command);
  for (const word of words) command = command.commands.find((one) => one.name() === word)!;
  return command.helpInformation();
}

describe("the help of thsm", () => {
  it("fits 80 columns and 24 lines, and has every command under a task", async () => {
    const help = await thsm("--help");
    expect(help.split("\n")).to.have.length.at.most(24);
    const listed = help.match(/(?<=^ {2})\w+/gm);
    expect(listed).to.deep.equal((await readCommands()).commands.map(({ name }) => name));
    expect(await thsm()).to.equal(help);
    expect(await helpOf([], false), "with all commands loaded").to.equal(help);
  });

  it("has no line of more than 80 columns", async () => {
    const lines = allOf(await readCommands()).flatMap(({ help }) => help.split("\n"));
    expect(lines.filter((line) => line.length > 80)).to.deep.equal([]);
  });

  const parents = new Set(Object.keys(superseded).map((one) => one.replace(/ \S+$/, "")));
  for (const parent of parents) {
    it(`lists the superseded commands of ${parent} only with --help-all`, async () => {
      const words = parent.split(" ").slice(1);
      const [short, all] = [await helpOf(words, false), await helpOf(words, true)];
      for (const [path, advice] of Object.entries(superseded)) {
        const name = path.slice(parent.length + 1);
        if (!path.startsWith(`${parent} `) || name.includes(" ")) continue;
        const entry = new RegExp(`^ {2}${name}(?![\\w-])`, "m");
        expect(short).to.not.match(entry);
        expect(all).to.match(entry);
        expect(all.replaceAll(/\s+/g, " ")).to.include(`(superseded: ${advice})`);
      }
    });
  }

  it("names the successor in the help of a superseded command", async () => {
    expect(await helpOf(["statement", "list"], false)).to.include("Superseded: use thsm ceremony");
  });

  it("prints the help, and runs nothing, wherever --help-all stands", async () => {
    expect(await thsm("--help-all", "key", "destroy", "ksk")).to.match(/^Usage: thsm key destroy/);
    expect(await thsm("node", "approve", "--help-all")).to.include("--fingerprint");
  });

  it("suggests no superseded command for a misspelt one", async () => {
    expect(await thsm("cluster", "creat")).to.not.include("create");
    expect(await thsm("cluster", "nwe")).to.include("Did you mean new?");
  });
});
