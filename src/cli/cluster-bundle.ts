/** @module `thsm cluster bundle` writes a current bundle, and `thsm cluster rebuild` sets up a new workstation from one. */
import type { Command } from "commander";
import { describeResult, type RosterResult } from "../procedures/roster/change.js";
import { rebuildWorkstation, refreshBundle } from "../procedures/roster/rebuild.js";
import { print, type GlobalOptions } from "./context.js";
import { exitCodes } from "./exit-codes.js";
import { actingOnWorkstation, workstationFlag } from "./workstation-flag.js";

export function addBundleCommands(program: Command, cluster: Command): void {
  const show = (result: RosterResult): void =>
    print(program.opts<GlobalOptions>(), result, describeResult(result));
  cluster
    .command("bundle")
    .description("write a bundle with the newest roster and new certificates, and change nothing")
    .argument(
      "[public...]",
      "the line, NAME.public.toml or cluster.bundle of a member whose certificate request the workstation lacks",
    )
    .option(
      "--for <name>",
      "the bundle comes from this member, and replaces its certificate request",
    )
    .addOption(workstationFlag())
    .addHelpText(
      "after",
      `
Run this on the admin workstation if a host's certificate has expired, or if a
host lacks a roster. Then run 'thsm join' on that host.

Example:
  thsm cluster bundle

${exitCodes}`,
    )
    .action(async (files: string[], flags: { dir: string; for?: string }) =>
      show(await refreshBundle(actingOnWorkstation(flags.dir), files, flags.for)),
    );
  cluster
    .command("rebuild")
    .description("replace a lost or compromised admin workstation")
    .argument(
      "<public...>",
      "any host's cluster.bundle; then the line or NAME.public.toml of members and servers that joined after that host",
    )
    .requiredOption(
      "--cluster <file>",
      "a copy of any host's cluster.toml, with its cluster.roster-*.json beside it (required)",
    )
    .requiredOption(
      "--out <dir>",
      "the new cluster directory; must be empty or not exist (required)",
    )
    .addHelpText(
      "after",
      `
The command creates new CAs, a new provisioner and a new operator, and retires
the old workstation's operator in a change by hand. Every machine must then run
'thsm join', and signing stops meanwhile.

The roster in --cluster decides who is a member. The command names the members
for which it has no certificate request. Add those with 'thsm cluster bundle',
or retire them. See docs/operate/members.md.

Example:
  thsm cluster rebuild --out ./cluster --cluster n1/cluster.toml \\
    n1/cluster.bundle

${exitCodes}`,
    )
    .action(async (files: string[], flags: { cluster: string; out: string }) =>
      show(await rebuildWorkstation(flags.out, flags.cluster, files)),
    );
}
