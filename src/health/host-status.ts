/** @module The status of a cluster, together with what this host finds in itself just now. */
import { existsSync } from "node:fs";
import { basename, dirname, join, resolve } from "node:path";
import { installedConfig, installedRoleOf, viewerRoles } from "../deployment/layouts.js";
import type { MachineReport } from "../streams/channels/machine-report.js";
import { userFor } from "../base/process/service-user.js";
import { codeOf, reasonOf } from "../base/errors.js";
import { statOf } from "../base/process/trust.js";
import type { ClusterStatus } from "./cluster/types.js";
import { hostWarnings } from "./faults.js";
import { examine } from "./host/examine.js";
import { HostFacts } from "./host/facts.js";
import { readStatus } from "./cluster/status.js";
import { runJob } from "./jobs/run-job.js";
import { ownOperator } from "../deployment/find-workstation.js";

const signingCodes = new Set(hostWarnings("stops", "may-stop", "endangers"));

/** The configuration with which this host sees most of the cluster. A user other than root gets their own, if they have one. */
export function ownViewer(): string | undefined {
  const installed = viewerRoles.flatMap((role) => installedConfig(role) ?? []);
  const self = process.geteuid?.() ?? 0;
  const isOwn = (file: string): boolean => self === 0 || statOf(file)?.uid === self;
  const all = installed.some(isOwn) ? installed : installed.concat(ownOperator() ?? []);
  return all.find(isOwn) ?? all[0];
}

/** Checks the whole host if the packages use `configFile`, and otherwise only a client and the daemon beside it. */
export async function checkOwnHost(
  configFile: string,
  staysHere = false,
  check: typeof examine = examine,
): Promise<MachineReport[]> {
  const file = resolve(configFile);
  const isInstalled = installedRoleOf(file) !== undefined;
  const beside = [join(dirname(file), "pkcs11d.toml")].filter((one) => existsSync(one));
  if (
    !isInstalled &&
    (/^(operator|auditor|node|agent)\.toml$/.test(basename(file)) || !existsSync(file))
  )
    return [];
  const isRoot = process.geteuid?.() === 0;
  let run;
  try {
    run = await check(isInstalled ? [] : [file, ...beside], {}, "status");
  } catch (error) {
    // This user can read no configuration.
    if (codeOf(error) === "ERR_INVALID_ARGUMENT") return [];
    // The member's name is unknown, so the report that this host has published stays in force.
    const text = `could not check this host: ${reasonOf(error)}`;
    const host = { name: "localhost", role: installedRoleOf(file) ?? "client", isJoined: false };
    return [
      new HostFacts().reportOf(
        host,
        [{ warning: "unchecked", code: "UNCHECKED", text }],
        staysHere,
      ),
    ];
  }
  const { speakers } = run.facts;
  // A host that was set up by hand may differ from the packages on purpose, and another user cannot check it.
  const isThorough = speakers.some(({ isJoined }) => isJoined) && isRoot;
  const warnings = run.warnings.filter(
    ({ warning }) => isThorough || signingCodes.has(warning) || (isRoot && warning === "unchecked"),
  );
  const own = isInstalled
    ? speakers
    : speakers.filter((one) => one.configFile === file && one.role === "client");
  return own.map((resident, index) =>
    run.facts.reportOf(resident, index === 0 ? warnings : [], staysHere),
  );
}

/** @throws as `clusterStatus` and `userFor` */
export async function statusOnHost(
  configFile: string,
  own: readonly MachineReport[],
  isQuick: boolean,
): Promise<ClusterStatus> {
  const isOwnPartial = process.geteuid?.() !== 0 || installedRoleOf(configFile) === undefined;
  return await runJob(userFor(configFile), readStatus, { configFile, own, isOwnPartial, isQuick });
}
