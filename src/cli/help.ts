/** @module What `--help` leaves out, and `--help-all` adds. */
import { Help, type Command, type Option } from "commander";
import { superseded } from "./superseded.js";
import { RenamedOption } from "./spellings.js";

/** The words that run a command, such as `thsm key list`. */
export function pathOf(command: Command): string {
  return command.parent === null ? command.name() : `${pathOf(command.parent)} ${command.name()}`;
}

/** Sets up the help of `command` and of all commands below it. */
export function arrangeHelp(command: Command, showsAll: boolean, inherited?: string): void {
  const path = pathOf(command);
  const advice = superseded[path] ?? inherited;
  const adviceOn = (part: string | undefined): string | undefined => {
    const renamed = command.options.find(
      (one) => one instanceof RenamedOption && one.former.long === part,
    );
    return renamed ? `use ${renamed.long}` : superseded[`${path} ${part}`];
  };
  const isShown = (part: string | undefined): boolean => showsAll || adviceOn(part) === undefined;
  const plain = new Help();
  const described = (part: string | undefined, text: string): string =>
    adviceOn(part) === undefined ? text : `(superseded: ${adviceOn(part)}) ${text}`;
  command.configureHelp({
    visibleCommands: (one) => plain.visibleCommands(one).filter((below) => isShown(below.name())),
    visibleOptions: (one) => plain.visibleOptions(one).filter(({ long }) => isShown(long)),
    subcommandDescription: (one) =>
      described(
        one.name(),
        command.parent === null ? one.description() : plain.subcommandDescription(one),
      ),
    optionDescription: (one: Option) =>
      described(one.long, plain.optionDescription(one).replace(" (default: [])", "")),
    commandDescription: (one) =>
      advice === undefined ? one.description() : `${one.description()}\n\nSuperseded: ${advice}.`,
    ...(command.parent === null && !showsAll && { formatHelp: overview }),
  });
  for (const below of command.commands) arrangeHelp(below, showsAll, advice);
}

/** The help of `thsm` itself, which fits a terminal of 80 columns and 24 lines. */
function overview(program: Command, help: Help): string {
  const commands = help.visibleCommands(program).filter((one) => one.helpGroup() !== "");
  const lines = commands.flatMap((one, i) => [
    ...(one.helpGroup() === commands[i - 1]?.helpGroup() ? [] : [one.helpGroup()]),
    `  ${one.name().padEnd(11)}${one.summary()}`,
  ]);
  return `Usage: thsm [--config FILE] [--json] [--quiet] COMMAND
${lines.join("\n")}

More: thsm COMMAND --help, thsm --help-all, man thsm
`;
}
