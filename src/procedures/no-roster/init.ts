/** @module `thsm init`: generates the files of a whole cluster, with a folder for each member and server. */
import { readdir } from "node:fs/promises";
import { isIPv4 } from "node:net";
import { join, resolve } from "node:path";
import { caFolder } from "../../deployment/cluster-certificates.js";
import { moduleConfig } from "../../deployment/cluster-files.js";
import {
  productionPaths,
  productionPlan,
  type FolderOf,
  type HostSettings,
} from "../../deployment/cluster-plan.js";
import { exampleZone, knotConfig } from "../../deployment/knot-files.js";
import { fillDirectory } from "../../deployment/new-directory.js";
import { HsmError } from "../../errors.js";
import { isLoopback } from "../../identity/names.js";
import { writeSecretFile } from "../../identity/secret-file.js";
import { sizeFlags } from "../../streams/layout/settings.js";
import { keysIn, type KeysFlags } from "../cluster/keys-plan.js";
import { chooseThreshold, type PartiesFlags } from "../cluster/threshold.js";
import { imageUid } from "../../process/users.js";
import { chown, mkdir, writeFile } from "../../process/files.js";
import { createWholeCluster } from "./files.js";

interface Owner {
  readonly uid: number;
  readonly gid: number;
}

export interface InitFlags extends PartiesFlags, KeysFlags, HostSettings {
  readonly dir: string;
  readonly name: string;
  readonly token: string;
  readonly host: readonly string[];
  readonly tls: boolean;
  readonly compose?: true;
  readonly zone: string;
  readonly owner?: Owner;
}

const clientFolder = "pkcs11d";
const folderOf: FolderOf = ({ role, name }) => {
  if (role === "client") return clientFolder;
  return role === "node" || role === "server" ? name : role;
};
/** Holds the recovery passphrase, which must be stored offline. */
const recoveryFolder = "recovery";
/** Holds the files for the application that uses the PKCS#11 module. */
const applicationFolder = "knot";
/** The number of nodes that the files in compose/ define. */
const composeNodes = 5;
/** The NATS servers in compose/cluster.yaml. */
const composeServers = ["nats-1", "nats-2", "nats-3"] as const;
/** The metrics port inside each container, which its health check queries. */
const composeMetrics = "9748";
/** The user of the images of compose/Containerfile. */
const imageOwner: Owner = { uid: imageUid, gid: imageUid };
const domainName = /^(?=.{1,253}$)[a-z0-9_]([a-z0-9_-]{0,62})(\.[a-z0-9_][a-z0-9_-]{0,62})*$/i;

export interface Initialised {
  readonly dir: string;
  readonly folders: readonly string[];
  readonly parties: number;
  readonly threshold: number;
}

/** @throws HsmError `ERR_INVALID_ARGUMENT`; no files are left behind in that case */
export async function initCluster(flags: InitFlags): Promise<Initialised> {
  const dir = resolve(flags.dir);
  const threshold = chooseThreshold(flags);
  check(flags);
  await fillDirectory(dir, () => writeFiles(dir, threshold, flags));
  const made = (await readdir(dir)).toSorted();
  return { dir, folders: made, parties: flags.parties, threshold };
}

function check({ host: hosts, tls, token, zone, compose, parties }: InitFlags): void {
  const odd = hosts.find((host) => !isIPv4(host) && !domainName.test(host));
  if (odd !== undefined)
    throw invalid(`--host: ${JSON.stringify(odd)} is not a host name or IPv4 address`);
  const exposed = hosts.find((host) => !isLoopback(host));
  if (!tls && exposed !== undefined) {
    throw invalid(`--no-tls: ${exposed} is not a loopback address, so NATS there needs TLS`);
  }
  if (new Set(hosts).size !== hosts.length || hosts.length === 2) {
    throw invalid(
      "--host: specify one host, or at least three different hosts; a NATS cluster of two cannot tolerate a failure",
    );
  }
  // PKCS#11 pads labels to 32 bytes.
  if (token.length > 32) throw invalid("--token: the name may have at most 32 characters");
  if (!domainName.test(zone)) throw invalid(`--zone: ${JSON.stringify(zone)} is not a domain name`);
  if (compose === true && hosts.length > 1 && hosts.join() !== composeServers.join()) {
    throw invalid(
      `--compose: the NATS servers of compose/cluster.yaml are ${composeServers.join(" ")}`,
    );
  }
  if (compose === true && parties > composeNodes) {
    throw invalid(`--compose: ${composeFile(hosts)} has only ${composeNodes} nodes`);
  }
}

function composeFile(hosts: readonly string[]): string {
  return hosts.length === 1 ? "compose/compose.yaml" : "compose/cluster.yaml";
}

async function writeFiles(dir: string, threshold: number, flags: InitFlags): Promise<void> {
  const { token, zone, compose } = flags;
  const metrics = flags.metrics ?? (compose === true ? composeMetrics : undefined);
  const { pin, recoveryCode } = await createWholeCluster({
    ...productionPlan({ ...flags, threshold, metrics }),
    dir,
    folderOf,
    name: flags.name,
    parties: flags.parties,
    ...(await keysIn(flags)),
    token,
    hosts: flags.host,
    // The daemon's container has its volume at /var/lib/thsm, whereas its systemd unit creates /var/lib/thsm-pkcs11d.
    ...(compose === true && { pinAttemptsFile: "/var/lib/thsm/pin.attempts" }),
    tls: flags.tls,
  });
  await mkdir(join(dir, recoveryFolder), { mode: 0o700 });
  await writeSecretFile(join(dir, recoveryFolder, "code"), `${recoveryCode}\n`);
  const application = join(dir, applicationFolder);
  await mkdir(application, { mode: 0o700 });
  await writeSecretFile(join(application, "pin"), `${pin}\n`);
  await writeFile(join(application, "pkcs11.conf"), moduleConfig(productionPaths.socket, token), {
    mode: 0o644,
  });
  if (compose === true) {
    await writeFile(join(application, "knot.conf"), knotConfig(zone, token));
    await writeFile(join(application, `${zone}.zone`), exampleZone(zone));
  }
  const isRoot = process.geteuid?.() === 0;
  const owner = flags.owner ?? (compose === true && isRoot ? imageOwner : undefined);
  if (owner !== undefined) await handOver(dir, owner);
}

/**
 * Changes the owner of the members' folders. The caller keeps the top directory, the plan, the CA and the
 * recovery passphrase.
 */
async function handOver(dir: string, { uid, gid }: Owner): Promise<void> {
  for (const folder of await readdir(dir, { withFileTypes: true })) {
    if (!folder.isDirectory() || [caFolder, recoveryFolder].includes(folder.name)) continue;
    const path = join(dir, folder.name);
    const entries = await readdir(path, { recursive: true });
    // A directory comes after its entries, because root changes nothing in it once it is the service's.
    for (const one of [path, ...entries.map((entry) => join(path, entry))].toReversed()) {
      await chown(one, uid, gid);
    }
  }
}

export function stepsAfterInit(dir: string, flags: InitFlags): string {
  return flags.compose === true ? afterCompose(dir, flags) : afterHosts(flags);
}

function afterCompose(dir: string, { tls, parties, zone, host: hosts }: InitFlags): string {
  const nodes = Array.from({ length: parties }, (_, index) => `n${index + 1}`);
  const services =
    parties === composeNodes
      ? ""
      : ` ${hosts.length === 1 ? "nats" : hosts.join(" ")} provision ${nodes.join(" ")} pkcs11d knot`;
  const isRoot = process.geteuid?.() === 0;
  return `Next steps:${isRoot ? "" : `\n  podman unshare chown -R 10001:10001 ${dir}      # the images' user`}
  compose/build                                   # builds the images; needed once
  export THSM_DEPLOYMENT=${dir}
  podman-compose --project-name threshold-hsm --file ${composeFile(hosts)} up --detach${services}
You can use docker compose instead of podman-compose.
Knot generates its keys, which takes about a minute, and then signs the zone. To watch it:
  podman logs --follow threshold-hsm_knot_1
  kdig @127.0.0.1 -p ${hosts.length === 1 ? 5300 : 53} +tcp AXFR ${zone}
To verify the audit log:
  podman run --rm --network threshold-hsm_bus -v ${join(dir, "auditor")}:/etc/thsm:ro \\
    localhost/threshold-hsm-thsm thsm audit verify --as /etc/thsm/auditor.toml
${caAdvice(dir, tls)}`;
}

function afterHosts({ dir, tls, storage, host: hosts }: InitFlags): string {
  const natsRows =
    hosts.length === 1
      ? [["nats", "/etc/nats", hosts[0] ?? ""]]
      : hosts.map((host, index) => [`nats-${index + 1}`, "/etc/nats", host]);
  const rows = [
    ...natsRows,
    ["n1, n2, …", "/etc/thsm", "a separate machine for each node"],
    [clientFolder, "/etc/thsm", "the name server; also copy knot/pkcs11.conf there"],
    [`${applicationFolder}/pin`, "pin-source", "a file that only the name server's user can read"],
    ["auditor", "/etc/thsm", "the auditor's machine"],
    ["operator", "/etc/thsm", "the operator's machine"],
    ["provisioner", "/etc/thsm", "any machine during installation; offline afterwards"],
    [`${recoveryFolder}/code`, "paper", "resets a forgotten PIN; do not store it on any machine"],
  ];
  const width = Math.max(...rows.map(([folder = ""]) => folder.length)) + 2;
  const table = rows.map(
    ([folder = "", place = "", where = ""]) =>
      `  ${folder.padEnd(width)}${place.padEnd(12)}${where}`,
  );
  return `Copy each directory to its machine, and then delete it here:
${table.join("\n")}
Then start nats-server -c /etc/nats/server.conf, and run once:
  thsm cluster provision${storage === undefined ? "" : ` ${sizeFlags(storage)}`}
Start thsm-node --config /etc/thsm/node.toml on every node, and
thsm-pkcs11d --config /etc/thsm/pkcs11d.toml on the name server. See docs/install/install.md.
${caAdvice(dir, tls)}`;
}

function caAdvice(dir: string, tls: boolean): string {
  if (!tls) return "TLS is disabled, so the whole cluster must run on this machine.";
  return `Store ${join(dir, caFolder)} and plan.toml together, offline. You need them to add members (thsm cluster change)
and to renew the NATS servers' certificates, which expire in 825 days (thsm cluster renew).`;
}

function invalid(message: string): HsmError {
  return new HsmError("ERR_INVALID_ARGUMENT", message);
}
