/** @module `--help` shows one command for each task. */
import { expect } from "chai";
import { addCommands, createProgram } from "../../src/cli/program.js";
import { allOf, readCommands } from "../../tools/manual/commands.js";
import { runThsm } from "../support/commands.js";

async function thsm(...words: string[]): Promise<string> {
  return (await runThsm(words)).text;
}

describe("the help of thsm", () => {
  it("fits 80 columns and 24 lines, and has every command under a task", async () => {
    const help = await thsm("--help");
    expect(help.split("\n")).to.have.length.at.most(24);
    const listed = help.match(/(?<=^ {2})\w+/gm);
    expect(listed).to.deep.equal((await readCommands()).commands.map(({ name }) => name));
    expect(await thsm()).to.equal(help);
    const program = createProgram();
    await addCommands(program);
    expect(program.helpInformation(), "with all commands loaded").to.equal(help);
  });

  it("has no line of more than 80 columns", async () => {
    const lines = allOf(await readCommands()).flatMap(({ help }) => help.split("\n"));
    expect(lines.filter((line) => line.length > 80)).to.deep.equal([]);
  });

  it("suggests a command for a misspelt one", async () => {
    expect(await thsm("cluster", "nwe")).to.include("Did you mean new?");
  });
});
