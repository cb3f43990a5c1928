/** @module Creates the admin workstation's directory from the members' public files, without their private keys. */
import { resolve } from "node:path";
import {
  ofRole,
  productionPlan,
  type ClusterPlan,
  type HostSettings,
  type TokenPlan,
} from "../../deployment/cluster-plan.js";
import { sizeForZones } from "../../deployment/key-storage.js";
import { fillDirectory } from "../../deployment/new-directory.js";
import { fingerprintOf, readPart } from "../../deployment/public-part.js";
import {
  newClusterTerms,
  saveWorkstation,
  startRoster,
  type RosterTerms,
  type WrittenBundle,
} from "../../deployment/workstation.js";
import { HsmError } from "../../errors.js";
import type { WhenFull } from "../../streams/eviction.js";
import { assembleCluster } from "../no-roster/index.js";
import { keysIn, type KeysFlags } from "./keys-plan.js";
import { chooseThreshold } from "./threshold.js";
import { describeTolerances } from "./tolerances.js";

export interface ClusterFlags extends KeysFlags, RosterTerms, HostSettings {
  readonly bundles?: boolean;
  readonly out: string;
  readonly name: string;
  readonly token: readonly TokenPlan[];
  readonly server?: readonly string[];
  readonly storage?: number;
  readonly zones?: number;
  readonly whenFull?: WhenFull;
}

export interface CreatedCluster extends Partial<WrittenBundle> {
  readonly dir: string;
  readonly whenFull: WhenFull;
  readonly tolerances: readonly string[];
  readonly forecast: readonly string[];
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
  const { bundles = false, quorum, archiving } = flags;
  if (!bundles && (quorum ?? archiving ?? flags.zones) !== undefined)
    throw new HsmError("ERR_INVALID_ARGUMENT", "--zones, --quorum and --archiving need --bundles");
  if (!bundles && flags.whenFull === "evict")
    throw new HsmError("ERR_INVALID_ARGUMENT", "--when-full evict needs --bundles");
  const archivers = archiving ?? ofRole(parts, "auditor").map(({ name }) => name);
  const { whenFull = bundles && archivers.length > 0 ? "evict" : "refuse" } = flags;
  const { forecast, ...sizes } = sizeForZones(flags, parties);
  const plan: ClusterPlan = {
    ...productionPlan(flags),
    dir,
    name: flags.name,
    tokens: flags.token,
    ...keys,
    ...(servers === undefined ? {} : { servers }),
    ...(bundles && sizes),
    ...(whenFull === "evict" && { whenFull }),
    tls: plain.length === 0,
  };
  const written = await fillDirectory(dir, async () => {
    if (!bundles) return await assembleCluster(plan, parts).then(() => ({}));
    const terms = {
      ...newClusterTerms(plan, flags.backupCopies),
      quorum,
      archiving: archivers,
      dealers: flags.dealers,
    };
    return await saveWorkstation({ ...(await startRoster(plan, parts, terms)), isNew: true });
  });
  const members = parts.map((part) => ({
    role: part.role,
    name: part.name,
    fingerprint: fingerprintOf(part),
  }));
  const tolerances = describeTolerances(plan, parties, bundles);
  return { dir, members, whenFull, tolerances, forecast: bundles ? [forecast] : [], ...written };
}
