/** @module docs/reference/cli.md is the help of every command. THSM_UPDATE_EXAMPLES=1 rewrites it. */
import { fileURLToPath } from "node:url";
import type { Command } from "commander";
import { addCommands, createProgram } from "../../src/cli/program.js";
import { succeed } from "../support/run.js";
import { expectPage, tableOf } from "./tables.js";

const page = "docs/reference/cli.md";

const introduction = `# Command reference

This page contains the \`--help\` output of \`thsm\`, \`thsm-node\`, \`thsm-agent\` and \`thsm-pkcs11d\`. The options of [\`thsm\`](#thsm) itself
apply to all of its commands.

<!-- Generated. To update it, run: npx tsc && THSM_UPDATE_EXAMPLES=1 npx mocha dist/test/docs/cli.test.js -->`;

interface Help {
  readonly name: string;
  readonly summary: string;
  readonly text: string;
}

/** The help of `command` and of all commands below it, wrapped as it is for a pipe. */
function helpOf(command: Command, name: string): Help[] {
  let text = "";
  command.configureOutput({
    writeOut: (part) => void (text += part),
    getOutHelpWidth: () => 80,
    getOutHasColors: () => false,
  });
  command.outputHelp();
  return [
    { name, summary: command.description(), text },
    ...command.commands.flatMap((one) => helpOf(one, `${name} ${one.name()}`)),
  ];
}

/** `THSM_DIR` changes a default that the help shows. */
async function thsmHelp(): Promise<Help[]> {
  const dir = process.env["THSM_DIR"];
  delete process.env["THSM_DIR"];
  try {
    const program = createProgram();
    await addCommands(program);
    return helpOf(program, "thsm");
  } finally {
    if (dir !== undefined) process.env["THSM_DIR"] = dir;
  }
}

/** Importing a daemon's command module starts the daemon, so its help comes from a child process. */
async function daemonHelp(name: string, folder: string, summary: string): Promise<Help> {
  const file = fileURLToPath(new URL(`../../src/${folder}/command.js`, import.meta.url));
  const { stdout } = await succeed(process.execPath, [file, "--help"]);
  return { name, summary, text: stdout.toString("utf8") };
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
  it("has the help of every command", async () => {
    const all = (
      await Promise.all([
        thsmHelp(),
        daemonHelp("thsm-node", "node", "run a node, which holds key shares and signs with them"),
        daemonHelp("thsm-agent", "agent", "maintain a NATS server"),
        daemonHelp("thsm-pkcs11d", "pkcs11-bridge", "run the daemon behind the PKCS#11 module"),
      ])
    ).flat();
    const text = [introduction, index(all), ...all.map(section)].join("\n\n");
    await expectPage(page, text);
  });
});
