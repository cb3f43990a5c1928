/** @module Flags of one kind have one spelling, and the released spellings keep their meaning. */
import { expect } from "chai";
import { addCommands, createProgram } from "../../src/cli/program.js";
import { allOf, readCommands } from "../../tools/manual/commands.js";

/** The values that a command's action would get, with the global ones. */
async function valuesOf(path: string, flags: string): Promise<Record<string, unknown>> {
  let command = createProgram();
  await addCommands(command, path.split(" ")[0]);
  for (const word of path.split(" "))
    command = command.commands.find((one) => one.name() === word)!;
  command
    .exitOverride()
    .configureOutput({ writeErr: () => undefined })
    .parseOptions(flags.split(" "));
  return command.optsWithGlobals();
}

describe("the flags of thsm", () => {
  for (const [path, present, released] of [
    ["join", "--wait 2h", "--wait 120"],
    ["cluster provision", "--wait 2m", "--wait 120"],
    ["key refresh", "--older-than 2w", "--older-than 14"],
    ["dev up", "--destroy-delay 12h", "--destroy-delay 0.5"],
  ] as const) {
    it(`treat ${path} ${present} the same as ${released}`, async () => {
      expect(await valuesOf(path, present))
        .to.deep.equal(await valuesOf(path, released))
        .and.not.deep.equal(await valuesOf(path, ""));
    });
  }

  it("take a client's login from --as", async () => {
    expect(await valuesOf("key list", "--as c.toml"))
      .to.include({ config: "c.toml" })
      .and.not.have.property("as");
  });

  it("reject a duration that is ambiguous, negative or too long", async () => {
    for (const value of ["1M", "-1", "1y", "soon"])
      expect(await valuesOf("join", `--wait=${value}`).catch(String)).to.include(
        "expected 0 to 99999 minutes",
      );
  });

  it("appear in the help in one spelling, and with no fixed unit", async () => {
    const other = /--(auditor|operator|output|pin-file)\b|[<[](seconds|minutes|hours|days)[\]>]/g;
    expect(
      allOf(await readCommands()).flatMap(({ help }) => help.match(other) ?? []),
    ).to.deep.equal([]);
  });
});
