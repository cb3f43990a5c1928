/**
 * `thsm cluster create`: assembles a cluster from its members' public files, without their private keys.
 *
 * @module
 */
import { resolve } from "node:path";
import type { Command } from "commander";
import { HsmError } from "../errors.js";
import { sizeFlags } from "../streams/settings.js";
import { addChangeCommands } from "./cluster-change.js";
import { addRecoverCommand } from "./cluster-recover.js";
import { caFolder } from "../deployment/cluster-certificates.js";
import { assembleCluster } from "../deployment/cluster-files.js";
import { fillDirectory } from "../deployment/new-directory.js";
import type { TokenPlan } from "../deployment/cluster-plan.js";
import { print, type GlobalOptions } from "./context.js";
import { exitCodes } from "./exit-codes.js";
import {
  custodiansOption,
  custodianThresholdOption,
  keysIn,
  noDealerlessOption,
  type KeysFlags,
} from "./keys-flags.js";
import { destroyDelayOption, productionDelayDays, parseName, parseToken } from "./parse.js";
import { chooseThreshold } from "./parties.js";
import { fingerprintOf, readPart } from "../deployment/public-part.js";
import {
  listenOption,
  metricsOption,
  portOption,
  storageOption,
  syncAlwaysOption,
} from "./cluster-flags.js";

export interface ClusterFlags extends KeysFlags {
  readonly out: string;
  readonly name: string;
  readonly token: readonly TokenPlan[];
  readonly server?: readonly string[];
  readonly port: number;
  readonly listen?: string;
  readonly threshold?: number;
  readonly storage?: number;
  readonly syncAlways: boolean;
  readonly metrics?: string;
  readonly destroyDelay?: number;
}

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
      "the NAME.public.toml file of every member and server; the order of the nodes determines their share numbers",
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
    .addOption(syncAlwaysOption())
    .addOption(metricsOption())
    .addHelpText(
      "after",
      `
Run this on the admin workstation. It creates one directory for each member and
server, with cluster.toml, a configuration file and a certificate. These files
are not secret. Copy each directory's contents to its host, next to the keys
from 'thsm identity create'. The CA and the provisioner's login stay in the
output directory: keep it offline.

Warning: anyone who replaces a NAME.public.toml file takes that member's place.
Compare the printed fingerprints with those that each host showed.

Example:
  thsm cluster create --out ./cluster --name zones --token dns=alice,bob \\
    *.public.toml
  scp cluster/n1/* n1.example.net:/etc/thsm/

${exitCodes}`,
    )
    .action(async (files: string[], flags: ClusterFlags) => {
      const created = await createCluster(files, flags);
      const lines = created.members.map(
        ({ role, name, fingerprint }) => `${fingerprint}  ${role} ${name}`,
      );
      const text = [...lines, stepsAfterCreation(created.dir, flags)].join("\n");
      print(program.opts<GlobalOptions>(), created, text);
    });
  addChangeCommands(program, cluster);
  addRecoverCommand(program, cluster);
}

/** A cluster without TLS has no CA and no certificates. */
export function stepsAfterCreation(
  dir: string,
  { server, storage }: Pick<ClusterFlags, "server" | "storage">,
): string {
  const purpose =
    (server?.every((url) => url.startsWith("tls://")) ?? true)
      ? `You need it, including ${caFolder}/ and provisioner/, to change members and renew certificates.`
      : "You need it, including provisioner/, to change members.";
  return `Compare these fingerprints with those that each host showed.
Copy each subdirectory of ${dir} to its host, start nats-server, and run once:
  thsm provision --dir ${dir}${storage === undefined ? "" : ` ${sizeFlags(storage)}`}
Then move ${dir} to offline storage.
${purpose}`;
}

export interface CreatedCluster {
  readonly dir: string;
  readonly members: readonly {
    readonly role: string;
    readonly name: string;
    readonly fingerprint: string;
  }[];
}

/** @throws HsmError `ERR_INVALID_ARGUMENT`, `ERR_INVALID_CONFIG`; in both cases no files are left behind */
export async function createCluster(
  files: readonly string[],
  flags: ClusterFlags,
): Promise<CreatedCluster> {
  const dir = resolve(flags.out);
  const parts = await Promise.all(files.map((file) => readPart(file)));
  const { threshold, storage, server: servers } = flags;
  if (threshold !== undefined) {
    const parties = parts.filter(({ role }) => role === "node").length;
    chooseThreshold({ parties, threshold });
  }
  const plain = servers?.filter((url) => !url.startsWith("tls://")) ?? [];
  if (plain.length > 0 && plain.length !== servers?.length) {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      "--server: either all URLs use tls://, or all use nats:// with a loopback address",
    );
  }
  const keys = await keysIn(flags);
  await fillDirectory(dir, () =>
    assembleCluster(
      {
        dir,
        folderOf: ({ name }) => name,
        name: flags.name,
        tokens: flags.token,
        ...keys,
        ...(servers === undefined ? {} : { servers }),
        ...(threshold === undefined ? {} : { threshold }),
        ...(storage === undefined ? {} : { natsBytes: storage }),
        port: flags.port,
        ...(flags.listen === undefined ? {} : { listen: flags.listen }),
        natsDir: "/etc/nats",
        natsStoreDir: "/var/lib/nats",
        syncAlways: flags.syncAlways,
        monitorPort: 8222,
        dataDir: "/var/lib/thsm",
        destroyDelayDays: flags.destroyDelay ?? productionDelayDays,
        pinAttemptsFile: "/var/lib/thsm-pkcs11d/pin.attempts",
        socket: "/run/thsm/pkcs11d.sock",
        ...(flags.metrics === undefined ? {} : { metrics: flags.metrics }),
        tls: plain.length === 0,
      },
      parts,
    ),
  );
  const members = parts.map((part) => ({
    role: part.role,
    name: part.name,
    fingerprint: fingerprintOf(part),
  }));
  return { dir, members };
}
