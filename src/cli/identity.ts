/**
 * `thsm identity`: generates the keys of a member or NATS server on its own host.
 *
 * @module
 */
import { Option, type Command } from "commander";
import { printMessage } from "../process/terminal.js";
import {
  type IdentityOptions,
  existingIdentity,
  describePart,
  generateIdentity,
  type CreatedIdentity,
} from "../procedures/identity.js";
import { partRoles, readPart, partLine } from "../deployment/public-part.js";
import { print, readNewPin, type GlobalOptions } from "./context.js";
import { exitCodes } from "./exit-codes.js";
import { parseName } from "./parse.js";

/** The provisioner is created by `thsm cluster create`. */
const choices = partRoles.filter((role) => role !== "provisioner");

export function addIdentityCommands(program: Command): void {
  const identity = program
    .command("identity")
    .description("generate or inspect the identity of a member or NATS server");
  const options = (): GlobalOptions => program.opts<GlobalOptions>();
  identity
    .command("create")
    .description("generate this host's private keys and its public file, NAME.public.toml")
    .addOption(
      new Option("--role <role>", "the role in the cluster (required)")
        .choices(choices)
        .makeOptionMandatory(),
    )
    .requiredOption("--name <name>", "the name in the cluster (required)", parseName)
    .option(
      "--out <dir>",
      "output directory; must be empty or not exist (default: /etc/thsm; /etc/nats for a server; /etc/thsm-auditor for an auditor)",
    )
    .option(
      "--line",
      "print the public part as one line, for 'thsm cluster'; if the identity exists, print its line again",
    )
    .option("--pin-source <file>", "clients only: read the PIN from this file (default: prompt)")
    .option(
      "--recovery-out <file>",
      "clients only: write the recovery passphrase to this file (default: print it)",
    )
    .option(
      "--host <hosts...>",
      "servers only: the host names and addresses at which the server is reachable",
    )
    .addHelpText(
      "after",
      `
Run this on the host that will use the keys. A member gets an identity key,
which signs its messages, a NATS login key, and a TLS key with a certificate
request. A NATS server gets only TLS keys. A client's identity key is encrypted
with the PIN, and also with a recovery passphrase in case the PIN is forgotten.

Only the public part leaves this host, as a line or as NAME.public.toml. Send it
to the person at the admin workstation, and run 'thsm join' with the bundle that
you get back. In a cluster without a roster, confirm the fingerprint over a
separate channel instead. For a member, also note the identity: 'thsm node
approve' shows that value to the other nodes' administrators.

Examples:
  thsm enroll node n1
  thsm enroll client alice --pin-source pin.txt
  thsm enroll server nats-1 \\
    --host nats1.example.net

${exitCodes}`,
    )
    .action(async (flags: IdentityOptions & { line?: boolean }) => {
      if (flags.role === "client" && flags.recoveryOut === undefined && options().quiet === true) {
        printMessage(
          "warning: --quiet hides the recovery passphrase, which is needed to reset a forgotten PIN. To keep the code, specify --recovery-out",
        );
      }
      const existing = flags.line === true ? await existingIdentity(flags) : undefined;
      const created = existing ?? (await createIdentity(flags));
      const code =
        created.recoveryCode === undefined
          ? ""
          : `
recovery passphrase (shown only once; do not store it on this host): ${created.recoveryCode}`;
      const approvals =
        created.identity === undefined
          ? ""
          : `\nidentity, as approvals and restore requests show it: ${created.identity}`;
      const text = `public part: ${created.publicPart}\nfingerprint: ${created.fingerprint}${approvals}${code}`;
      if (flags.line !== true) return print(options(), created, text);
      // Only the line goes to stdout, so that the recovery passphrase is not sent along with it.
      const line = partLine(await readPart(created.publicPart));
      if (options().json !== true && options().quiet !== true)
        printMessage(`${text}\nSend this line to the admin workstation:`);
      print(options(), { ...created, line }, line);
    });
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

/** @throws as `generateIdentity` */
export async function createIdentity(options: IdentityOptions): Promise<CreatedIdentity> {
  const otherwise = "a client's PIN is needed: specify --pin-source, or run this on a terminal";
  return await generateIdentity(options, () => readNewPin(options.pinSource, otherwise));
}
