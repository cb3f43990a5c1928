/** @module The commands and global options of `thsm`. */
import { Command } from "commander";
import { softwareVersion } from "../package.js";

/** The commands in the order of the help. A start loads only the one that it runs, which is much faster. */
const commands: Record<string, (parent: Command) => Promise<unknown>> = {
  key: async (parent) => {
    const { addKeyCommands } = await import("./key.js");
    (await import("./key-import.js")).addKeyImport(addKeyCommands(parent), parent);
  },
  sign: async (parent) => (await import("./sign.js")).addSignCommand(parent),
  audit: async (parent) => {
    const { developmentHistory } = await import("./dev/history.js");
    (await import("./audit-source.js")).readDirectoriesOf(developmentHistory);
    (await import("./audit.js")).addAuditCommands(parent);
  },
  dev: async (parent) => (await import("./dev/commands.js")).addDevCommands(parent),
  identity: async (parent) => (await import("./identity.js")).addIdentityCommands(parent),
  cluster: async (parent) => (await import("./cluster.js")).addClusterCommands(parent),
  init: async (parent) => (await import("./init.js")).addInitCommand(parent),
  provision: async (parent) => (await import("./provision.js")).addProvisionCommand(parent),
  node: async (parent) => (await import("./node.js")).addNodeCommands(parent),
  custodian: async (parent) => (await import("./custodian.js")).addCustodianCommands(parent),
  status: async (parent) => (await import("./status.js")).addStatusCommand(parent),
  doctor: async (parent) => (await import("./doctor/command.js")).addDoctorCommand(parent),
  pin: async (parent) => (await import("./pin.js")).addPinCommands(parent),
};

/** The global options and the general help, without any command. */
export function createProgram(): Command {
  return new Command("thsm")
    .version(softwareVersion)
    .description("Threshold HSM: keys split over n nodes, any k of which sign")
    .option("--config <file>", "client.toml (default: $THSM_CONFIG, then /etc/thsm/client.toml)")
    .option("--json", "print results as JSON")
    .option("--quiet", "print results only when the exit code is not 0, for cron and timers")
    .option("--debug", "log what happens, and show stacks of errors")
    .showHelpAfterError("(thsm --help shows how)")
    .addHelpText(
      "after",
      `
A first signature:
  eval "$(thsm dev up --detach --dir ./dev)"      five nodes, NATS and the PKCS#11 daemon
  thsm key generate --label demo                  about 15 s for 2048 bits
  thsm key show demo --pem > pub.pem
  thsm sign --key demo --hash sha256 -o file.sig file
  openssl dgst -sha256 -verify pub.pem -signature file.sig file
  thsm audit verify                               who asked, who contributed, does it all fit
  thsm dev down --dir ./dev`,
    );
}

/** Adds the command `name`. The general help, and the suggestion for a misspelt command, need all commands. */
export async function addCommands(program: Command, name?: string): Promise<void> {
  const named = Object.entries(commands).filter(([one]) => one === name);
  for (const [, add] of named.length > 0 ? named : Object.entries(commands)) await add(program);
}
