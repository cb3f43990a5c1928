/** @module Creates a development cluster: the workstation's directory, and a folder for each host, which then joins. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { agentFiles } from "../../deployment/agent-config.js";
import { bundleName, parseBundle } from "../../deployment/bundle.js";
import { moduleConfig, settingsMode } from "../../deployment/cluster-files.js";
import { folder, ofRole, readPlan } from "../../deployment/cluster-plan.js";
import { fillDirectory } from "../../deployment/new-directory.js";
import { createAllMembers } from "../../deployment/whole-cluster.js";
import {
  isPartOf,
  openWorkstation,
  saveWorkstation,
  startRoster,
  type Workstation,
} from "../../deployment/workstation.js";
import { readIfPresent, writeFileDurably, writeSecretFile } from "../../identity/secret-file.js";
import { readText } from "../../identity/settings-file.js";
import type { StreamLimits } from "../../streams/layout/settings.js";
import { install } from "../join/install.js";
import { review } from "../join/review.js";
import { newestOf } from "../roster/proposal.js";
import { keysIn, type KeysFlags } from "../cluster/keys-plan.js";
import { freePort } from "./free-port.js";
import { folderOf, folders, socketName } from "./layout.js";

export interface NewCluster {
  readonly parties: number;
  readonly threshold: number;
  readonly token: string;
  /** Stream capacities, for an audit log that exceeds the defaults. */
  readonly limits?: StreamLimits;
  /** Default: none. */
  readonly destroyDelayDays?: number;
  /** Default: no custodians. */
  readonly keys?: KeysFlags;
  /** The NATS port. Default: a free port. */
  readonly port?: number;
}

export async function createFiles(dir: string, options: NewCluster): Promise<void> {
  const { parties, threshold, token, limits, destroyDelayDays = 0 } = options;
  const port = options.port ?? (await freePort());
  const socket = join(dir, socketName);
  await fillDirectory(dir, async () => {
    const { plan, parts, protection } = await createAllMembers({
      dir,
      folderOf,
      name: "dev",
      parties,
      threshold,
      ...(await keysIn(options.keys ?? {})),
      token,
      hosts: ["127.0.0.1"],
      port,
      natsDir: join(dir, folders.nats),
      natsStoreDir: join(dir, folders.nats, "store"),
      ...(limits === undefined ? {} : { natsBytes: sumOf(limits) }),
      dataDir: "data",
      destroyDelayDays,
      socket,
      pinSource: "pin",
      tls: false,
    });
    const workstation = await startRoster(plan, parts, { largeRequests: true });
    await saveWorkstation(workstation);
    await joinEverywhere(workstation);
    await writeSecretFile(join(dir, folders.client, "pin"), `${protection.pin}\n`);
    await writeSecretFile(
      join(dir, folders.client, "recovery-code"),
      `${protection.recoveryCode}\n`,
    );
    await writeFileDurably(join(dir, "pkcs11.conf"), moduleConfig(socket, token), settingsMode);
  });
}

/** Also true after an interrupted `addRoster`, whose last step gives server.conf the agent's pid file. */
export async function lacksRoster(dir: string): Promise<boolean> {
  const conf = await readIfPresent(join(dir, folders.nats, agentFiles.serverConf));
  const isOld = conf !== undefined && conf.includes("nkey") && !conf.includes("pid_file");
  return isOld || !existsSync(join(dir, folders.nats, agentFiles.config));
}

/** What `thsm cluster upgrade`, and `thsm join` on each machine, do for a cluster without a roster. It can be repeated. */
export async function addRoster(dir: string): Promise<void> {
  const { plan, parts } = await readPlan(dir);
  const workstation =
    plan.operator === undefined ? await startRoster(plan, parts) : await openWorkstation(dir);
  await saveWorkstation(workstation);
  await joinEverywhere(workstation);
}

/** Lets every folder join with the workstation's bundle, without a confirmation. Members keep their own settings. */
export async function joinEverywhere({ plan, parts, rosters }: Workstation): Promise<void> {
  const path = join(plan.dir, bundleName);
  const bundle = parseBundle(await readText(path), path);
  const { members, custodians } = newestOf(rosters);
  const hasCustodians = Boolean((custodians ?? plan.keys)?.custodians?.length);
  const unpackaged = {
    socket: plan.socket,
    client: {
      threshold: plan.threshold,
      pinSource: plan.pinSource,
      pinAttemptsFile: undefined,
      automaticBackups: hasCustodians || undefined,
    },
    // `startDaemon` passes --stay-unlocked instead.
    daemon: { stayUnlocked: undefined },
  };
  // The server is last, because its server.conf shows `lacksRoster` that a migration is complete.
  const others = parts.filter(({ role }) => role !== "server");
  for (const part of [...others, ...ofRole(parts, "server")]) {
    const { role, name } = part;
    if (role === "provisioner" || name === plan.operator) continue;
    // The plan also has the hosts of proposals that were never approved.
    if (role !== "server" && !members.some((member) => isPartOf(part, member))) continue;
    // The plan does not know where a later node has created its identity.
    const ofNode = join(plan.dir, folders.node(name));
    const dir = existsSync(ofNode) ? ofNode : await folder(plan, part);
    const host = Object.assign({}, part, { role, dir });
    const state =
      role === "server" ? plan.natsStoreDir : role === "node" ? plan.dataDir : "archive";
    const reviewed = await review(host, bundle, { settings: true });
    await install(host, bundle, reviewed, { state, wait: 0, unpackaged });
  }
}

function sumOf(limits: StreamLimits): number {
  return Object.values(limits).reduce((sum: number, one: number) => sum + one, 0);
}
