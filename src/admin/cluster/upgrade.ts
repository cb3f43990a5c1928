/** @module The one migration: finds the steps that separate this machine from one of a new cluster, and takes them. */
import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import { bundleName, parseBundle } from "../../deployment/bundle.js";
import { isRetired, ofRole, readPlan } from "../../deployment/cluster-plan.js";
import { findWorkstation } from "../../deployment/find-workstation.js";
import { configNameOf, type HostRole, layouts } from "../../deployment/layouts.js";
import {
  findMissingAuthority,
  openWorkstation,
  operatorFile,
  requireAuthorities,
  startRoster,
  type RosterTerms,
} from "../../deployment/workstation.js";
import { statusOnHost } from "../../health/host-status.js";
import { codeOf, HsmError, reasonOf, unlessRefused } from "../../base/errors.js";
import { readCluster } from "../../identity/cluster.js";
import { codeOfHash, proposalHash } from "../../identity/roster-change.js";
import { eraseOrphanedDrafts, readIfPresent } from "../../identity/secret-file.js";
import { parseToml, readText } from "../../identity/settings-file.js";
import { printMessage } from "../../base/process/terminal.js";
import { isDevelopmentCluster } from "../dev/layout.js";
import { asHost, findHosts } from "../join/host.js";
import { setValue } from "../join/set-value.js";
import { joinEverywhere, writeBundle, type RosterResult } from "../roster/change.js";
import { pendingProposal, requestedFields } from "../roster/proposal.js";
import {
  clientSteps,
  nodeSteps,
  serverSteps,
  workstationSteps,
  type Step,
} from "./upgrade-steps.js";

/** One role of this machine. The workstation's `dir` is the cluster's directory. */
export interface Upgraded {
  readonly role: HostRole | "workstation";
  readonly name: string;
  readonly dir: string;
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` */
export async function hostsToUpgrade(given: string | undefined): Promise<Upgraded[]> {
  // The workstation's operator has a folder in the cluster's directory, and no steps of its own.
  const isOperator = given !== undefined && existsSync(join(given, "operator.toml"));
  const dir = [given ?? findWorkstation(), isOperator ? resolve(given, "..") : undefined].find(
    (one) => one !== undefined && existsSync(join(one, "plan.toml")),
  );
  if (dir === undefined) return await findHosts(given && resolve(given));
  const { plan } = await asHost(dir, () => readPlan(resolve(dir)));
  const own = { role: "workstation", name: plan.operator ?? plan.name, dir: plan.dir } as const;
  if (given !== undefined) return [own];
  const installed = await findHosts(undefined).catch((error: unknown) => {
    if (codeOf(error) === "ERR_INVALID_ARGUMENT") return [];
    throw error;
  });
  return [...installed, own];
}

/** Without a roster, that is the only step. @throws HsmError as `clusterStatus`, if a step depends on the cluster's state */
export async function openSteps({ role, dir }: Upgraded): Promise<Step[]> {
  const asOwner = <T>(action: () => Promise<T>): Promise<T> => asHost(dir, action);
  if (role === "workstation") {
    const { plan } = await asOwner(() => readPlan(dir));
    if (plan.operator === undefined) {
      const obstacle = isDevelopmentCluster(dir) ? "run thsm dev up instead" : undefined;
      return [{ name: "roster", action: "write roster 1 and its bundle", obstacle }];
    }
    const status = await statusOnHost(operatorFile(plan), [], true).catch((cause: unknown) => {
      if (codeOf(cause) !== "ERR_BROKER_UNREACHABLE") throw cause;
      const advice =
        "If the NATS servers have not joined yet, run thsm join there: thsm cluster bundle writes the bundle again";
      throw new HsmError("ERR_BROKER_UNREACHABLE", `${reasonOf(cause)}. ${advice}`, { cause });
    });
    // The status may have fetched a roster.
    const cluster = await asOwner(() => readCluster(operatorFile(plan, "cluster.toml")));
    return workstationSteps(plan, cluster, status);
  }
  const has = (file: string): boolean => existsSync(join(dir, file));
  const read = async (file: string): Promise<Record<string, unknown>> =>
    parseToml(await asOwner(() => readText(join(dir, file))));
  // Before its migration, a server has only server.conf.
  const cluster =
    role === "server" && !has("cluster.toml")
      ? undefined
      : await asOwner(() => readCluster(join(dir, "cluster.toml")));
  if (cluster?.roster === undefined) {
    const obstacle = "thsm cluster upgrade writes that bundle on the workstation";
    return [{ name: "roster", action: "run thsm join with the bundle of roster 1", obstacle }];
  }
  const file = configNameOf(role);
  const own = await read(file);
  if (role === "node") {
    const hasIdentityFile = has("identity.json") && !["client.toml", "operator.toml"].some(has);
    return nodeSteps(own, hasIdentityFile);
  }
  if (role !== "server" && role !== "client") return [];
  const status = await statusOnHost(join(dir, file), [], true);
  return role === "server"
    ? serverSteps(own, cluster, status)
    : clientSteps(own, has("pkcs11d.toml") ? await read("pkcs11d.toml") : undefined, status);
}

/** Gives the workstation roster 1, and needs no NATS. @throws HsmError `ERR_INVALID_ARGUMENT`, `ERR_INVALID_CONFIG` */
export async function migrate(dir: string, terms: RosterTerms): Promise<RosterResult> {
  const { plan, parts } = await readPlan(dir);
  requireAuthorities(plan, parts);
  const copy = ofRole(parts, "node")
    .filter(({ name }) => !isRetired(plan, name))
    .map((part) => join(dir, plan.folderOf(part), "identity.json"))
    .find((file) => existsSync(file));
  if (copy !== undefined) {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      `${copy} is a node's identity key, with which this machine could approve rosters. Check that each node has its own file, and then wipe the copies here. For containers, run compose/up instead`,
    );
  }
  return await writeBundle(await startRoster(plan, parts, terms), [
    joinEverywhere,
    "Repeat thsm cluster upgrade here, and run it on every other machine",
  ]);
}

/**
 * Completes what an interrupted run has left, although no step shows it. Call it after `openSteps`, which fetches the rosters.
 * Returns whether it has written the bundle.
 */
export async function finishInterrupted({ role, dir }: Upgraded): Promise<boolean> {
  return await asHost(dir, async () => {
    await eraseOrphanedDrafts(dir);
    if (role !== "workstation") return false;
    const text = String(await readIfPresent(join(dir, bundleName)));
    const proposal = unlessRefused(() => parseBundle(text, bundleName))?.file.proposal;
    if (proposal === undefined) return false;
    // The nodes have approved the bundle's proposal while no command was waiting for that.
    const workstation = await openWorkstation(dir);
    const isInForce = workstation.rosters.some(({ hash }) => hash === proposalHash(proposal));
    // The CA may have returned to offline storage. The bundle then stays as it is, and still works.
    if (!isInForce || findMissingAuthority(workstation.plan, workstation.parts)) return false;
    await writeBundle(workstation, []);
    return true;
  });
}

/** Each step is atomic or can be repeated. `minutes` limits the wait for approvals. @throws HsmError `ERR_ABORTED`, `ERR_CONFLICT` */
export async function takeSteps(
  { role, name, dir }: Upgraded,
  steps: readonly Step[],
  minutes: number,
): Promise<void> {
  const commands = steps.flatMap(({ command }) => command ?? []);
  if (role === "workstation") {
    if (commands.length === 0) return;
    await asHost(dir, () => requireNoOtherProposal(dir, steps));
    // The workstation keeps one proposal, so a second one would displace the first.
    const joined = commands.join(" ").replaceAll(" cluster change", "");
    return run(joined, "--dir", dir, "--wait", String(minutes));
  }
  for (const one of commands) run(one, "--config", join(dir, configNameOf(role)));
  // These come last, because an agent that awaits its server's restart applies nothing else.
  const settings = steps.flatMap(({ setting }) => setting ?? []);
  for (const one of settings)
    await asHost(dir, () => setValue(join(dir, one.file), one.name, one.value));
  // Administrators who run this command at the same time must not stop signing.
  const unit = layouts[role].units.find((one) => one.endsWith(".service"));
  if (settings.length > 0 && unit !== undefined)
    printMessage(
      `The settings apply after a restart. When thsm status shows that the cluster can spare ${name}, run: systemctl restart ${unit}`,
    );
}

const rosterFields: Partial<Record<Step["name"], readonly string[]>> = {
  rosterCustodians: ["custodians", "custodianThreshold"],
  backupCopies: ["backupCopies"],
  largeRequests: ["largeRequests"],
};

/** An open proposal, such as a retirement, must not be displaced either. That of these steps is resumed. */
export async function requireNoOtherProposal(dir: string, steps: readonly Step[]): Promise<void> {
  const proposal = await pendingProposal(await openWorkstation(dir));
  if (proposal === undefined) return;
  const own = new Set(steps.flatMap(({ name }) => rosterFields[name] ?? []));
  if ((await requestedFields(dir)).every((name) => own.has(name))) return;
  throw new HsmError(
    "ERR_CONFLICT",
    `a change of the roster awaits the nodes' approval, with the code ${codeOfHash(proposalHash(proposal))}: repeat this command once it is in force. If it was rejected or has expired, remove ${join(dir, "proposal.json")}`,
  );
}

/** In a process of its own, because some commands give up root's rights for good. */
function run(command: string, ...more: readonly string[]): void {
  printMessage(`running thsm ${command}`);
  const words = [process.argv[1] ?? "", ...command.split(" "), ...more];
  const { status } = spawnSync(process.execPath, words, { stdio: [0, 2, 2] });
  if (status === 0 || status === 3) return;
  throw new HsmError(
    "ERR_ABORTED",
    `thsm ${command} has failed: remove the cause and repeat thsm cluster upgrade, or omit that feature with --skip`,
  );
}
