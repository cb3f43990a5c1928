/** @module Creates the admin workstation's directory from the members' public files, without their private keys. */
import { hash } from "node:crypto";
import { join, resolve } from "node:path";
import { requireAgentSettings } from "../../deployment/agent-config.js";
import { bundleCode, bundleName, parseBundle } from "../../deployment/bundle.js";
import { certifiedHosts } from "../../deployment/cluster-certificates.js";
import {
  ofRole,
  productionPlan,
  serverSettingsOf,
  type ClusterPlan,
  type HostSettings,
} from "../../deployment/cluster-plan.js";
import { sizeForZones } from "../../deployment/key-storage.js";
import { fillDirectory } from "../../deployment/new-directory.js";
import { hostOf } from "../../deployment/nats-files.js";
import {
  type PartSummary,
  type PublicPart,
  readParts,
  requireHosts,
  summarizePart,
} from "../../deployment/public-part.js";
import {
  saveWorkstation,
  startRoster,
  type RosterTerms,
  type WrittenBundle,
} from "../../deployment/workstation.js";
import { HsmError } from "../../base/errors.js";
import type { Token } from "../../identity/membership.js";
import { writeFileDurably } from "../../identity/secret-file.js";
import { readText } from "../../identity/settings-file.js";
import { printWarning } from "../../base/process/terminal.js";
import type { WhenFull } from "../../streams/layout/eviction.js";
import { omitUndefined } from "../../base/util/defined-fields.js";
import { keysIn, type KeysFlags } from "./keys-plan.js";
import { chooseThreshold } from "./threshold.js";
import { describeTolerances, requireSafeLayout } from "./tolerances.js";

export interface ClusterFlags extends KeysFlags, RosterTerms, HostSettings {
  readonly out: string;
  readonly name: string;
  readonly token: readonly Token[];
  readonly server?: readonly string[];
  readonly storage?: number;
  readonly zones?: number;
  readonly whenFull?: WhenFull;
  readonly allowNoSpare?: boolean;
}

interface CreatedCluster extends WrittenBundle {
  readonly dir: string;
  /** False if the same command has created the cluster before. */
  readonly changed: boolean;
  readonly whenFull: WhenFull;
  readonly tolerances: readonly string[];
  readonly forecast: readonly string[];
  readonly members: readonly (PartSummary & Pick<PublicPart, "hosts">)[];
}

/** Has a hash of the arguments that created the directory. The plan and the roster cannot show these after a change. */
const argumentsFile = "created-from.sha256";

/** @throws HsmError `ERR_INVALID_ARGUMENT`, `ERR_INVALID_CONFIG`; in both cases no files are left behind */
export async function createCluster(
  files: readonly string[],
  flags: ClusterFlags,
  { isProduction = false }: { readonly isProduction?: boolean } = {},
): Promise<CreatedCluster> {
  const dir = resolve(flags.out);
  const parts = await readParts(files);
  const { threshold, server: servers } = flags;
  const parties = ofRole(parts, "node").length;
  if (threshold !== undefined) chooseThreshold({ parties, threshold });
  const plain = servers?.filter((url) => !url.startsWith("tls://")) ?? [];
  if (plain.length > 0 && plain.length !== servers?.length) {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      "--server: either all URLs use tls://, or all use nats:// with a loopback address",
    );
  }
  const keys = await keysIn(flags);
  const { quorum, archiving } = flags;
  const archivers = archiving ?? ofRole(parts, "auditor").map(({ name }) => name);
  const { whenFull = "refuse" } = flags;
  const { forecast, ...sizes } = sizeForZones(flags, parties);
  const plan: ClusterPlan = {
    ...productionPlan(flags),
    dir,
    name: flags.name,
    tokens: flags.token,
    ...keys,
    ...omitUndefined({ servers }),
    ...sizes,
    ...(whenFull === "evict" && { whenFull }),
    tls: plain.length === 0,
  };
  checkServers(plan, ofRole(parts, "server"));
  const digest = digestOf({
    ...flags,
    out: undefined,
    allowNoSpare: undefined,
    // The stored hashes cover this former flag.
    bundles: true,
    custodians: keys,
    parts,
  });
  const earlier = await createdBefore(dir, digest);
  if (isProduction && earlier === undefined)
    requireSafeLayout(plan, parties, archivers, flags.allowNoSpare);
  const tolerances = describeTolerances(plan, parties);
  const create = async (): Promise<WrittenBundle> => {
    const { dealers, backupCopies } = flags;
    const terms = { quorum, archiving, dealers, backupCopies, largeRequests: true };
    const serverSettings = serverSettingsOf(plan);
    const workstation = await startRoster({ ...plan, serverSettings }, parts, terms);
    const saved = await saveWorkstation({ ...workstation, isNew: true });
    await writeFileDurably(join(dir, argumentsFile), digest, 0o644);
    return saved;
  };
  const written = earlier ?? (await fillDirectory(dir, create));
  const members = parts.map((part) => ({
    ...summarizePart(part),
    ...omitUndefined({ hosts: part.hosts }),
  }));
  const changed = earlier === undefined;
  return {
    dir,
    changed,
    members,
    whenFull,
    tolerances,
    forecast: [forecast],
    ...written,
  };
}

/** A host that has joined refuses a second, corrected cluster, so a typo must show here. */
function checkServers(plan: ClusterPlan, servers: readonly PublicPart[]): void {
  const { port, listen, monitorPort, natsBytes: storage, keyStorage } = plan;
  const hosts = servers.map(hostOf);
  // An earlier release may have enrolled the server.
  requireHosts(hosts);
  if (hosts.length > 0)
    requireAgentSettings({ hosts, port, listen, monitorPort, storage, keyStorage });
  const certified = servers
    .flatMap((one) => certifiedHosts(one.hosts ?? []))
    .map((host) => host.toLowerCase());
  for (const url of plan.servers ?? []) {
    if (!URL.canParse(url)) {
      const text = `--server: ${JSON.stringify(url)} is not a URL such as tls://nats1.example.net:4222`;
      throw new HsmError("ERR_INVALID_ARGUMENT", text);
    }
    const host = new URL(url).hostname.replaceAll(/[[\]]/g, "").toLowerCase();
    if (plan.tls && !certified.includes(host))
      printWarning(
        `--server: no NATS server has enrolled with --host ${host}, so members may refuse the certificate at ${url}`,
      );
  }
}

/** The order of the flags does not count. */
function digestOf(values: object): string {
  const given = Object.entries(values).filter(([, value]) => value !== undefined);
  return `${hash("sha256", JSON.stringify(given.toSorted(([a], [b]) => (a < b ? -1 : 1))))}\n`;
}

/** The present bundle, if these arguments have created the directory. */
async function createdBefore(dir: string, digest: string): Promise<WrittenBundle | undefined> {
  const held = await readText(join(dir, argumentsFile)).catch(() => undefined);
  if (held === undefined) return undefined;
  if (held !== digest) {
    const text = `${dir} is not empty: it has a cluster that was created with other lines or flags. Use thsm cluster change, or see docs/install/install.md to start again`;
    throw new HsmError("ERR_INVALID_ARGUMENT", text);
  }
  const bundle = join(dir, bundleName);
  return { bundle, code: bundleCode(parseBundle(await readText(bundle), bundle)) };
}
