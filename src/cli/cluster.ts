/** @module `thsm cluster create`: a cluster out of public halves. No private key is needed for it. */
import { resolve } from "node:path";
import type { Command } from "commander";
import { HsmError } from "../errors.js";
import { parseBytes } from "./bytes.js";
import { addChangeCommands } from "./cluster-change.js";
import { addRecoverCommand } from "./cluster-recover.js";
import { caFolder } from "../deployment/cluster-certificates.js";
import { assembleCluster } from "../deployment/cluster-files.js";
import { fillDirectory } from "../deployment/new-directory.js";
import type { TokenPlan } from "../deployment/cluster-plan.js";
import { print, type GlobalOptions } from "./context.js";
import {
  destroyDelayOption,
  productionDelayDays,
  parseListen,
  parseMetrics,
  parseName,
  parsePort,
  parseToken,
} from "./parse.js";
import { chooseThreshold } from "./parties.js";
import { fingerprintOf, readPart } from "../deployment/public-part.js";

export interface ClusterFlags {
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
  const cluster = program.command("cluster").description("who is in a cluster");
  cluster
    .command("create")
    .description("make a cluster out of the public parts of its members and servers")
    .argument("<public...>", "NAME.public.toml of everybody; nodes in the order of their shares")
    .requiredOption("--out <dir>", "where to; absent or empty")
    .requiredOption("--name <name>", "the cluster's name", parseName)
    .requiredOption(
      "--token <name=clients>",
      "a token and its clients; once for each token",
      parseToken,
      [],
    )
    .option(
      "--server <urls...>",
      "where members find NATS (default: tls:// and each server's first host)",
    )
    .option("--port <port>", "the port on which NATS listens", parsePort, 4222)
    .option(
      "--listen <address>",
      'where NATS listens: an address, or "host" for each server\'s own (default: all)',
      parseListen,
    )
    .option("--threshold <k>", "how many nodes sign with new keys (default: a majority)", Number)
    .addOption(destroyDelayOption(productionDelayDays))
    .option("--storage <size>", "disk for the streams on a NATS server (default: 2GiB)", parseBytes)
    .option(
      "--no-sync-always",
      "let NATS acknowledge before fsync; before 2.10 it knows no other way",
    )
    .option(
      "--metrics <address>",
      "where nodes and daemons show figures to Prometheus, 9748 say (default: nowhere)",
      parseMetrics,
    )
    .addHelpText(
      "after",
      `
Each participant gets a folder with cluster.toml, its configuration and its certificate, none of it secret: copy
it into the directory in which its keys were made. Here stay the CA (take it offline) and the provisioner's login.
Compare the fingerprints with what each host showed: whoever replaces a public part replaces the member.

  thsm cluster create --out ./cluster --name zones --token dns=alice,bob *.public.toml
  scp cluster/n1/* n1.example.net:/etc/thsm/`,
    )
    .action(async (files: string[], flags: ClusterFlags) => {
      const made = await createCluster(files, flags);
      const lines = made.members.map(
        ({ role, name, fingerprint }) => `${fingerprint}  ${role} ${name}`,
      );
      const text = `${lines.join("\n")}
Compare these, copy each folder of ${made.dir} to its host, start nats-server, and run once:
  thsm provision --dir ${made.dir}
Then take ${made.dir} offline: with its ${caFolder}/ and provisioner/ you change the cluster and renew certificates.`;
      print(program.opts<GlobalOptions>(), made, text);
    });
  addChangeCommands(program, cluster);
  addRecoverCommand(program, cluster);
}

export interface CreatedCluster {
  readonly dir: string;
  readonly members: readonly {
    readonly role: string;
    readonly name: string;
    readonly fingerprint: string;
  }[];
}

/** @throws HsmError `ERR_INVALID_ARGUMENT`, `ERR_INVALID_CONFIG`; nothing is left behind then */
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
    throw new HsmError("ERR_INVALID_ARGUMENT", "--server: all tls://, or on loopback all nats://");
  }
  await fillDirectory(dir, () =>
    assembleCluster(
      {
        dir,
        folderOf: ({ name }) => name,
        name: flags.name,
        tokens: flags.token,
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
        pinAttemptsFile: "/var/lib/thsm/pin.attempts",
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
