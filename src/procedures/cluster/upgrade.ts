/** @module Finds the steps that separate a cluster from a new one, and takes those of this host. */
import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { agentFiles } from "../../deployment/agent-config.js";
import { isStepOf, missingFeatures, readFeatureFacts } from "../../deployment/feature-state.js";
import {
  features,
  type Feature,
  type FeatureFacts,
  type FeatureStep,
} from "../../deployment/features.js";
import { findWorkstation } from "../../deployment/find-workstation.js";
import { layouts } from "../../deployment/layouts.js";
import { openWorkstation, operatorFile } from "../../deployment/workstation.js";
import { statusOnHost } from "../../diagnosis/host-status.js";
import type { ClusterStatus } from "../../diagnosis/cluster/types.js";
import { codeOf, HsmError } from "../../errors.js";
import { codeOfHash, proposalHash } from "../../identity/roster-change.js";
import { printMessage } from "../../process/terminal.js";
import { arithmeticOf } from "../../scheme/ecdsa/native.js";
import { asHost, findHosts, type Host } from "../join/host.js";
import { setValue } from "../join/set-value.js";
import { pendingProposal, requestedFields } from "../roster/proposal.js";
import { machinesBefore } from "../roster/releases.js";
import { ecdsaCurves } from "../../scheme/ecdsa/curves.js";

export interface OpenStep {
  readonly feature: Feature;
  readonly step: FeatureStep;
  /** `here`: this command can take it. `unknown`: only another host can tell whether it is done. */
  readonly state: "here" | "blocked" | "elsewhere" | "unknown";
  readonly obstacle?: string;
}

/** This machine's roles, of which the workstation is its operator. @throws HsmError `ERR_INVALID_ARGUMENT` */
export async function hostsToUpgrade(given: string | undefined): Promise<Host[]> {
  const dir = given ?? findWorkstation();
  if (dir === undefined || !existsSync(join(dir, "plan.toml")))
    return await findHosts(given && resolve(given));
  const { plan } = await asHost(dir, () => openWorkstation(resolve(dir)));
  const own = await findHosts(dirname(operatorFile(plan)));
  if (given !== undefined) return own;
  const installed = await findHosts(undefined).catch((error: unknown) => {
    if (codeOf(error) === "ERR_INVALID_ARGUMENT") return [];
    throw error;
  });
  return [...installed, ...own];
}

function configOf({ dir, role }: Host): string {
  return join(dir, role === "server" ? agentFiles.config : `${role}.toml`);
}

/** @throws HsmError as `clusterStatus`, because no step is safe without the machines' releases */
export async function openSteps(host: Host): Promise<OpenStep[]> {
  const read = (): Promise<FeatureFacts> =>
    asHost(host.dir, () => readFeatureFacts(host.role, host.dir));
  const status = (await read()).cluster.roster && (await statusOnHost(configOf(host), [], true));
  const facts = {
    // The status may have fetched a roster.
    ...(await read()),
    hasRoundTags: status?.hasRoundTags,
    agents: status?.agents?.length ? status.agents : undefined,
    natsVersion: status?.server,
    streams: status?.streams,
    isArchived: status && hasCurrentReceipts(status),
    hasConstantTime: ecdsaCurves.every((curve) => arithmeticOf(curve).isNative),
  };
  return stepsFor(facts, (release) => (status ? machinesBefore(release, status, []).older : []));
}

/** Each archiving auditor has a deadline once it has a receipt. */
function hasCurrentReceipts({ deadlines = [], findings }: ClusterStatus): boolean {
  return (
    deadlines.some(({ kind }) => kind === "archive") &&
    findings.every(({ code }) => !code.startsWith("archive-"))
  );
}

/** `runningBefore` names the machines that run an earlier release than the given one. */
export function stepsFor(
  facts: FeatureFacts,
  runningBefore: (release: string) => readonly string[],
): OpenStep[] {
  const missing = missingFeatures(facts);
  return features.flatMap((feature) =>
    feature.steps.flatMap((step): OpenStep | [] => {
      const [isDone, isOwn] = [step.isDone(facts), isStepOf(step, facts)];
      // A client need not have a daemon.
      if (isDone ?? (isOwn && step.setting !== undefined)) return [];
      if (!isOwn) return { feature, step, state: isDone === false ? "elsewhere" : "unknown" };
      const { needs = "roster", release } = feature;
      const older = runningBefore(release).join(", ");
      const obstacle =
        (step.manual && "take this step yourself") ||
        (missing.includes(needs) && `first turn on ${needs}`) ||
        (isDone === undefined && "its state is unknown: run thsm status") ||
        (older && `first upgrade and restart ${older}`) ||
        step.obstacle?.(facts);
      return { feature, step, ...(obstacle ? { state: "blocked", obstacle } : { state: "here" }) };
    }),
  );
}

/** Each step is atomic or can be repeated. `minutes` limits the wait for approvals. @throws HsmError `ERR_ABORTED` */
export async function takeSteps(
  host: Host,
  steps: readonly FeatureStep[],
  minutes: number,
): Promise<void> {
  const change = "cluster change ";
  const commands = steps.flatMap(({ command }) => command ?? []);
  // The workstation keeps one proposal, so a second one would displace the first.
  const flags = commands.flatMap((one) => (one.startsWith(change) ? one.slice(change.length) : []));
  if (flags.length > 0) await requireNoOtherProposal(dirname(host.dir), steps);
  if (flags.length > 0)
    run(change + flags.join(" "), "--dir", dirname(host.dir), "--wait", String(minutes));
  for (const one of commands) if (!one.startsWith(change)) run(one, "--config", configOf(host));
  // These come last, because an agent that awaits its server's restart applies nothing else.
  const settings = steps.flatMap(({ setting }) => setting ?? []);
  for (const { file, name, value } of settings)
    await asHost(host.dir, () => setValue(join(host.dir, file), name, value));
  // Administrators who run this command at the same time must not stop signing.
  const unit = layouts[host.role].units.find((one) => one.endsWith(".service"));
  if (settings.length > 0 && unit !== undefined)
    printMessage(
      `The settings apply after a restart. When thsm status shows that the cluster can spare ${host.name}, run: systemctl restart ${unit}`,
    );
}

/** An open proposal, such as a retirement, must not be displaced either. That of these steps is resumed. */
export async function requireNoOtherProposal(
  dir: string,
  steps: readonly FeatureStep[],
): Promise<void> {
  const proposal = await asHost(dir, async () => pendingProposal(await openWorkstation(dir)));
  if (proposal === undefined) return;
  const taken = features.filter((one) => one.steps.some((step) => steps.includes(step)));
  const own = new Set<string>(taken.flatMap(({ rosterFields = [] }) => rosterFields));
  if ((await asHost(dir, () => requestedFields(dir))).every((name) => own.has(name))) return;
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
