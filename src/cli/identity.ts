/** @module `thsm identity`, which `thsm enroll` supersedes. A cluster without a roster needs its fingerprints. */
import { Option, type Command } from "commander";
import { describePart, type IdentityOptions } from "../procedures/identity.js";
import { print, type GlobalOptions } from "./context.js";
import { enroll, hostRoles, withIdentityFlags } from "./enroll.js";
import { exitCodes } from "./exit-codes.js";
import { parseName } from "./parse.js";

export function addIdentityCommands(program: Command): void {
  const identity = program
    .command("identity")
    .description("generate or inspect the identity of a member or NATS server");
  const options = (): GlobalOptions => program.opts<GlobalOptions>();
  withIdentityFlags(identity.command("create"))
    .description("generate this host's private keys and its public file, NAME.public.toml")
    .addOption(
      new Option("--role <role>", "the role in the cluster (required)")
        .choices(hostRoles)
        .makeOptionMandatory(),
    )
    .requiredOption("--name <name>", "the name in the cluster (required)", parseName)
    .option(
      "--line",
      "print the public part as one line, for 'thsm cluster'; if the identity exists, print its line again",
    )
    .addHelpText(
      "after",
      `
Only the public part leaves this host, as a line or as NAME.public.toml. In a
cluster without a roster, confirm its fingerprint over a separate channel.

Example:
  thsm identity create --role node --name n1

${exitCodes}`,
    )
    .action((flags: IdentityOptions) => enroll(options(), flags, "code"));
  identity
    .command("show")
    .description("show the fingerprints of public files")
    .argument("<files...>", "NAME.public.toml files")
    .addHelpText(
      "after",
      `
Example:
  thsm identity show n1.public.toml

${exitCodes}`,
    )
    .action(async (files: string[]) => {
      const shown = await Promise.all(files.map(describePart));
      const lines = shown.map(({ role, name, fingerprint }) => `${fingerprint}  ${role} ${name}`);
      print(options(), shown, lines.join("\n"));
    });
}
