/**
 * `thsm cluster create`: assembles a cluster from its members' public files, without their private keys.
 *
 * @module
 */
import type { Command } from "commander";
import { productionDelayDays } from "../deployment/cluster-plan.js";
import { createCluster, type ClusterFlags } from "../procedures/cluster/create.js";
import { stepsAfterCreation } from "../procedures/no-roster/index.js";
import type { WhenFull } from "../streams/eviction.js";
import { addBundleCommands } from "./cluster-bundle.js";
import { addChangeCommand } from "./cluster-change-command.js";
import {
  archivingOption,
  quorumOption,
  listenOption,
  metricsOption,
  portOption,
  storageOption,
  syncAlwaysOption,
  whenFullOption,
} from "./cluster-flags.js";
import { addRecoverCommand } from "./cluster-recover.js";
import { addRenewCommand } from "./cluster-renew.js";
import { print, type GlobalOptions } from "./context.js";
import { exitCodes } from "./exit-codes.js";
import { custodiansOption, custodianThresholdOption, noDealerlessOption } from "./keys-flags.js";
import { destroyDelayOption, integerBetween, parseName, parseToken } from "./parse.js";

const whenFullTexts: Readonly<Record<WhenFull, string>> = {
  evict:
    "If a stream fills up, signing continues: the stream evicts its oldest entries, and the audit reports those that no auditor had archived. See docs/operate/storage.md.",
  refuse:
    "If a stream fills up, signing stops, and no entry of the audit log is lost. See docs/operate/storage.md.",
};

export function addClusterCommands(program: Command): void {
  const cluster = program
    .command("cluster")
    .description(
      "create a cluster, change its members, renew its certificates, or recover its NATS store",
    );
  cluster
    .command("create")
    .description(
      "create a cluster's configuration from the public files of its members and NATS servers",
    )
    .argument(
      "<public...>",
      "the line or the NAME.public.toml file of every member and server; the order of the nodes determines their share numbers",
    )
    .requiredOption("--out <dir>", "output directory; must be empty or not exist (required)")
    .requiredOption("--name <name>", "the cluster's name (required)", parseName)
    .requiredOption(
      "--token <name=clients>",
      "a token and the clients that may use it, such as dns=alice,bob (required, repeatable)",
      parseToken,
      [],
    )
    .option(
      "--server <urls...>",
      "NATS URLs for the members (default: tls:// with each server's first host)",
    )
    .option(
      "--bundles",
      "create a roster, and one bundle with which every host runs 'thsm join' (recommended)",
    )
    .addOption(quorumOption("the threshold"))
    .addOption(archivingOption("all"))
    .addOption(portOption())
    .addOption(listenOption())
    .option(
      "--threshold <k>",
      "number of nodes needed to sign with new keys (default: a majority)",
      Number,
    )
    .addOption(noDealerlessOption())
    .addOption(custodiansOption())
    .addOption(custodianThresholdOption())
    .addOption(destroyDelayOption(productionDelayDays))
    .addOption(storageOption())
    .option(
      "--zones <count>",
      "size THSM_KEY for five years of this many zones, which adds to the default --storage",
      integerBetween(1, 99_999),
    )
    .addOption(whenFullOption("default: evict if an auditor archives"))
    .addOption(syncAlwaysOption())
    .addOption(metricsOption())
    .addHelpText(
      "after",
      `
Run this on the admin workstation. With --bundles, it writes cluster.bundle,
which has no secrets. The CAs, the provisioner and the workstation's own
operator stay in the output directory. If you add --custodians, every key gets a
backup. See docs/install/install.md.

Without --bundles, the cluster has no roster. You then copy a directory to each
host, and new files to all hosts after every change.

Warning: anyone who replaces a host's line or file takes that member's place.
The code that 'thsm join' shows exposes this. Without --bundles, compare the
printed fingerprints with those that each host showed.

Example:
  thsm cluster create --out ./cluster --name zones --token dns=alice \\
    --storage 100GiB --bundles thsm1:n1:... thsm1:n2:... thsm1:nats-1:...

${exitCodes}`,
    )
    .action(async (files: string[], flags: ClusterFlags) => {
      const { tolerances, forecast, ...created } = await createCluster(files, flags);
      const lines = created.members.map(
        ({ role, name, fingerprint }) => `${fingerprint}  ${role} ${name}`,
      );
      const steps =
        created.bundle === undefined
          ? stepsAfterCreation(created.dir, flags)
          : `code: ${created.code}
Run thsm join with ${created.bundle} on every host. Their administrators compare its code with each other.
To renew the certificates automatically, run as root:
  systemctl enable --now "thsm-renew@$(systemd-escape --path ${created.dir}).timer"`;
      const text = [
        ...lines,
        ...tolerances,
        ...forecast,
        whenFullTexts[created.whenFull],
        steps,
      ].join("\n");
      print(program.opts<GlobalOptions>(), created, text);
    });
  addChangeCommand(program, cluster);
  addBundleCommands(program, cluster);
  addRenewCommand(cluster, program);
  addRecoverCommand(program, cluster);
}
