/** @module Gives rows to commander, which parses the command line and shows the help. */
import { Argument, Option, type Command } from "commander";
import { describeExitCodes } from "./help.js";
import { prepareOutputs } from "./outputs.js";
import { checkRepeatedFlags, warnOfUnusedConfig, type GivenFlag } from "./flag-checks.js";
import { UsageError, type Group, type Parameter, type ParameterTable, type Row } from "./row.js";
import { runRow } from "./run.js";

const loginFlag = { "--as <file>": "log in with this member's configuration (default: --config)" };

/** Adds a command, or a group with all its commands. */
export function register(parent: Command, name: string, entry: Row | Group): Command {
  const { description, summary = "", config = "login" } = entry;
  const command = parent.command(name).description(description).summary(summary);
  if (!("commands" in entry)) return registerRow(command, { ...entry, config });
  if (entry.help !== undefined) command.addHelpText("after", entry.help);
  for (const [word, below] of Object.entries(entry.commands))
    register(command, word, { config, ...below });
  return command;
}

function registerRow(command: Command, row: Row): Command {
  const program = programOf(command);
  if (row.usage !== undefined) command.usage(row.usage);
  for (const [syntax, argument] of entriesOf(row.args))
    command.addArgument(withValues(new Argument(syntax, argument.help), argument));
  const hasLoginFlag = row.config === "login" && row.flags?.["--as <file>"] === undefined;
  const flags = entriesOf({ ...row.flags, ...(hasLoginFlag && loginFlag) }).map(
    ([syntax, flag]) => ({ flag, option: toOption(syntax, flag) }),
  );
  for (const { option } of flags) command.addOption(option);
  if (hasLoginFlag) {
    command.on("option:as", (file: string) => {
      program.setOptionValue("config", file);
      // Some commands pass all their flags on.
      delete command.opts()["as"];
    });
  }
  const help = row.help === undefined ? "" : `${row.help}\n`;
  command.addHelpText("after", `${help}\n${describeExitCodes(row.exitCodes)}`);

  return command.action(async () => {
    const input = { ...command.opts() };
    for (const [i, argument] of command.registeredArguments.entries())
      input[argument.name()] = command.processedArgs[i];
    const given = flags
      .filter(({ option }) => command.getOptionValueSource(option.attributeName()) === "cli")
      .map(({ flag, option }): GivenFlag => ({
        flag,
        option,
        value: input[option.attributeName()],
      }));
    try {
      if (row.config === "unused" && program.getOptionValue("config") !== undefined)
        warnOfUnusedConfig(command, given);
      checkRepeatedFlags(given);
      await prepareOutputs(command.args, given);
      const givenFlags = given.flatMap(({ option }) => option.long ?? []);
      await runRow(row, input, { ...program.opts(), givenFlags });
    } catch (error) {
      if (error instanceof UsageError) command.error(`error: ${error.message}`);
      throw error;
    }
  });
}

function programOf(command: Command): Command {
  return command.parent === null ? command : programOf(command.parent);
}

function entriesOf(table: ParameterTable = {}): [string, Parameter][] {
  return Object.entries(table).map(([syntax, declared]) => [
    syntax,
    typeof declared === "string" ? { help: declared } : declared,
  ]);
}

function toOption(syntax: string, flag: Parameter): Option {
  const option = withValues(new Option(syntax, flag.help), flag);
  const byDefault: unknown = typeof flag.default === "function" ? flag.default() : flag.default;
  return option
    .default(byDefault, flag.defaultText)
    .makeOptionMandatory(flag.required === true)
    .conflicts([...(flag.conflicts ?? [])]);
}

function withValues<T extends Argument | Option>(target: T, { parse, choices }: Parameter): T {
  if (choices !== undefined) target.choices(choices);
  return parse === undefined ? target : Object.assign(target, { parseArg: parse });
}
