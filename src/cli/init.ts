/**
 * `thsm init`: generates the files of a whole cluster, with a folder for each member and server.
 *
 * @module
 */
import { InvalidArgumentError, type Command } from "commander";
import { productionDelayDays } from "../identity/roster-change.js";
import { initCluster, stepsAfterInit, type InitFlags } from "../procedures/no-roster/index.js";
import {
  listenOption,
  metricsOption,
  portOption,
  storageOption,
  syncAlwaysOption,
} from "./cluster-flags.js";
import { print, warnOfUnusedFlag, type GlobalOptions } from "./context.js";
import { exitCodes } from "./exit-codes.js";
import { custodiansOption, custodianThresholdOption, noDealerlessOption } from "./keys-flags.js";
import { parseName } from "./parse.js";
import { withParties } from "./parties.js";
import { destroyDelayOption } from "./spellings.js";

export function addInitCommand(program: Command): void {
  withParties(program.command("init"))
    .description(
      "generate all keys and configuration of a cluster, with one directory for each machine or container",
    )
    .requiredOption("--dir <dir>", "output directory; must be empty or not exist (required)")
    .option("--name <name>", "the cluster's name", parseName, "thsm")
    .option("--token <name>", "name of the token", parseName, "dns")
    .option(
      "--host <hosts...>",
      "host names of the NATS servers: one, or at least three for a NATS cluster",
      ["nats"],
    )
    .addOption(portOption())
    .addOption(listenOption())
    .option("--no-tls", "disable TLS; allowed only if NATS listens on a loopback address")
    .addOption(noDealerlessOption())
    .addOption(custodiansOption())
    .addOption(custodianThresholdOption())
    .addOption(destroyDelayOption(productionDelayDays))
    .addOption(storageOption())
    .addOption(syncAlwaysOption())
    .addOption(metricsOption())
    .option("--compose", "write the files for the containers in compose/, including Knot DNS")
    .option("--zone <zone>", "with --compose: the zone that Knot signs", "threshold.example")
    .option(
      "--owner <uid:gid>",
      "owner of the members' files (default: 10001:10001 with --compose, if run as root)",
      parseOwner,
    )
    .addHelpText(
      "after",
      `
Warning: this command generates every member's private keys on this machine.
Copy each directory to its host over a secure channel, and then delete it here.
To generate the keys on the hosts that use them, use 'thsm identity create' and
'thsm cluster create' instead. See docs/install/install.md.

The cluster has no roster, agent or archive. For containers that have them, run
compose/up instead.

Examples:
  # For compose/compose.yaml
  thsm init --dir ./deployment --compose
  # For compose/cluster.yaml
  thsm init --dir ./deployment --compose --host nats-1 nats-2 nats-3
  # For separate machines
  thsm init --dir ./cluster --host nats1.example nats2.example nats3.example

${exitCodes}`,
    )
    .action(async (flags: InitFlags, command: Command) => {
      if (flags.compose !== true && command.getOptionValueSource("zone") === "cli") {
        warnOfUnusedFlag("--zone", "without --compose, which writes the configuration for Knot");
      }
      const made = await initCluster(flags);
      const text = stepsAfterInit(made.dir, flags);
      print(program.opts<GlobalOptions>(), made, `wrote ${made.folders.join(", ")}\n\n${text}`);
    });
}

function parseOwner(text: string): InitFlags["owner"] {
  const [, uid, gid] = /^(\d{1,9}):(\d{1,9})$/.exec(text) ?? [];
  if (uid === undefined)
    throw new InvalidArgumentError("expected a numeric uid and gid, such as 10001:10001");
  return { uid: Number(uid), gid: Number(gid) };
}
