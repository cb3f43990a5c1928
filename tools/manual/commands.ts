/** @module The commands that the manual describes, as data. Superseded commands and flags are left out. */
import { execFileSync } from "node:child_process";
import { fileURLToPath } from "node:url";
import type { Command, Option } from "commander";
import { pathOf } from "../../src/cli/help.js";
import { addCommands, createProgram } from "../../src/cli/program.js";

/** Follows the global options in the man page and the reference. */
const generalNotes = `
These options apply to every command. Commands that sign or change keys read the
PIN from $THSM_PIN or from pinSource in client.toml, or else prompt for it.

Example: a first signature on a development cluster
  eval "$(thsm dev up --detach --dir ./dev)"  # starts NATS, 5 nodes, the daemon
  thsm key generate --label demo --algorithm ed25519
  thsm sign --key demo -o file.sig file
  thsm audit verify                           # verifies the audit log
  thsm dev down --dir ./dev

Exit codes: 0 success, 1 usage error, 2 failure, 3 a check found problems.`;

export interface Parameter {
  /** As the help shows it, such as `-o, --out <file>` or `role`. */
  readonly term: string;
  readonly description: string;
  readonly choices: readonly string[];
}

export interface Flag extends Parameter {
  readonly names: readonly string[];
  readonly takesValue: boolean;
}

export interface CommandInfo {
  readonly name: string;
  /** Such as `thsm key list`. */
  readonly path: string;
  readonly usage: string;
  readonly description: string;
  readonly operands: readonly Parameter[];
  readonly flags: readonly Flag[];
  readonly commands: readonly CommandInfo[];
  /** The output of `--help`, as for a pipe. */
  readonly help: string;
  /** The part of the help that follows the flags and commands. */
  readonly notes: string;
}

export interface DaemonInfo {
  readonly name: string;
  readonly description: string;
  readonly help: string;
}

export async function readCommands(): Promise<CommandInfo> {
  const program = createProgram();
  // The variable changes a default that the help shows.
  const dir = process.env["THSM_DIR"];
  delete process.env["THSM_DIR"];
  try {
    await addCommands(program);
  } finally {
    if (dir !== undefined) process.env["THSM_DIR"] = dir;
  }
  return { ...describe(program), notes: generalNotes.trim() };
}

/** `command` and all commands below it. */
export function allOf(command: CommandInfo): CommandInfo[] {
  return [command, ...command.commands.flatMap(allOf)];
}

/** Importing a daemon's command module starts the daemon, so its help comes from a child process. */
export function readDaemons(): DaemonInfo[] {
  return [
    ["thsm-node", "node", "run a node, which holds key shares and signs with them"],
    ["thsm-agent", "agent", "maintain a NATS server"],
    ["thsm-pkcs11d", "pkcs11-bridge", "run the daemon behind the PKCS#11 module"],
  ].map(([name = "", folder, description = ""]) => {
    const file = fileURLToPath(new URL(`../../src/${folder}/command.js`, import.meta.url));
    const options = { encoding: "utf8", timeout: 60_000 } as const;
    return { name, description, help: execFileSync(process.execPath, [file, "--help"], options) };
  });
}

function describe(command: Command): CommandInfo {
  let help = "";
  command.configureOutput({
    writeOut: (part) => void (help += part),
    getOutHelpWidth: () => 80,
    getOutHasColors: () => false,
  });
  command.outputHelp();
  const format = command.createHelp();
  const flagOf = (option: Option): Flag => ({
    term: option.flags,
    description: format.optionDescription(option),
    choices: option.argChoices ?? [],
    names: [option.short, option.long].filter((name) => name !== undefined),
    takesValue: option.required,
  });
  return {
    name: command.name(),
    path: pathOf(command),
    usage: command.usage(),
    description: command.description(),
    operands: command.registeredArguments.map((one) => ({
      term: one.name(),
      description: format.argumentDescription(one),
      choices: one.argChoices ?? [],
    })),
    flags: format.visibleOptions(command).map(flagOf),
    commands: format
      .visibleCommands(command)
      .filter((one) => command.commands.includes(one))
      .map(describe),
    help,
    notes: help.slice(command.helpInformation().length).trim(),
  };
}
