/** @module What separates one host of a cluster with a roster from a host of a new cluster. Pure. */
import { serverSettingsOf, type ClusterPlan } from "../../deployment/cluster-plan.js";
import { isComplete } from "../../deployment/server-settings.js";
import type { ClusterStatus } from "../../health/cluster/types.js";
import type { Cluster } from "../../identity/cluster.js";
import { mayLogIn } from "../../identity/membership.js";
import { productionDelayDays } from "../../identity/roster-change.js";
import { canSync } from "../../streams/connection/server-versions.js";
import { isRotated, rotatedStreams } from "../../streams/layout/eviction.js";

export const effects = {
  roster: "members change without restarts, and the audit log is archived",
  rosterCustodians: "no host can miss a change of the custodians",
  backupCopies: "the archiving auditors keep a copy of every backup",
  largeRequests: "new ECDSA keys sign a large zone faster, and no member can return to 0.6.0",
  serverSettings: "a new or replaced NATS server gets the settings of the present ones",
  refuse: "a full stream stops signing, instead of dropping entries of the audit log",
  syncAlways: "a power failure loses no acknowledged message",
  destroyDelayDays: "a destroyed key can be revived for some days",
  identityInVault: "later copies of a node's configuration directory have no secret",
  roundTags: "copies of the nodes' identity keys cannot reveal an ECDSA key",
  stayUnlocked: "the daemon moves and refreshes keys while no application is logged in",
  automaticBackups: "each new key gets a backup, if the cluster has custodians",
} as const;

export interface Step {
  readonly name: keyof typeof effects;
  /** What it does, for the operator. */
  readonly action: string;
  /** The protection that it gives up. */
  readonly weakens?: string;
  /** Why `thsm cluster upgrade` does not take it now. */
  readonly obstacle?: string | undefined;
  readonly setting?: {
    readonly file: string;
    readonly name: string;
    readonly value: true | number;
  };
  /** A command of `thsm` that can be repeated, and that obtains any approval itself. */
  readonly command?: string;
}

export type Observed = Pick<
  ClusterStatus,
  "server" | "streams" | "deadlines" | "findings" | "hasRoundTags" | "nodes" | "agents" | "machines"
>;
type Members = Pick<Cluster, "roster" | "servers">;
type Settings = Readonly<Record<string, unknown>>;

export function workstationSteps(plan: ClusterPlan, cluster: Members, status: Observed): Step[] {
  const { custodians = [], custodianThreshold = 2 } = plan.keys ?? {};
  const change = (name: Step["name"], flags: string, obstacle?: string): Step =>
    command(name, `cluster change ${flags}`, obstacle);
  return [
    // Either custodian flag proposes the workstation's list to the nodes.
    custodians.length > 0 &&
      !cluster.roster?.custodians &&
      change("rosterCustodians", `--custodian-threshold ${custodianThreshold}`),
    !cluster.roster?.backupCopies && change("backupCopies", "--backup-copies"),
    !cluster.roster?.largeRequests &&
      change("largeRequests", "--large-requests", whyNotUpgraded(cluster, status)),
    !isComplete(plan.serverSettings) && change("serverSettings", "--server-settings"),
    serverSettingsOf(plan).whenFull === "evict" &&
      change("refuse", "--when-full refuse", whyNotRefuse(cluster, status)),
    plan.destroyDelayDays === 0 &&
      change("destroyDelayDays", `--destroy-delay ${productionDelayDays}`),
  ].filter((step) => step !== false);
}

export function serverSteps(agent: Settings, cluster: Members, status: Observed): Step[] {
  return [
    agent["whenFull"] === "evict" &&
      command("refuse", "agent set --when-full refuse", whyNotRefuse(cluster, status)),
    agent["syncAlways"] === false && {
      ...setting("syncAlways", "agent.toml"),
      obstacle: canSync(status.server ?? "") ? undefined : "first upgrade nats-server",
    },
  ].filter((step) => step !== false);
}

export function nodeSteps(node: Settings, hasIdentityFile: boolean): Step[] {
  return [
    node["destroyDelayDays"] === 0 && setting("destroyDelayDays", "node.toml", productionDelayDays),
    // It stops the node, so administrators who upgrade at the same time must not all take it.
    (node["identityFile"] !== undefined || hasIdentityFile) &&
      command(
        "identityInVault",
        "node move-identity",
        "take this step yourself, when the cluster can spare this node",
      ),
  ].filter((step) => step !== false);
}

/** A client need not have a daemon. */
export function clientSteps(
  client: Settings,
  daemon: Settings | undefined,
  { hasRoundTags }: Observed,
): Step[] {
  const unknown =
    hasRoundTags === undefined ? "the keys cannot be read: run thsm status" : undefined;
  return [
    hasRoundTags !== true && command("roundTags", "key refresh --require-tags", unknown),
    daemon !== undefined &&
      daemon["stayUnlocked"] !== true && {
        ...setting("stayUnlocked", "pkcs11d.toml"),
        weakens: "the client's identity key stays in the daemon's memory after the last logout",
      },
    client["automaticBackups"] !== true && {
      ...setting("automaticBackups", "client.toml"),
      weakens: "enough custodians can then obtain those keys without the nodes",
    },
  ].filter((step) => step !== false);
}

function setting(name: Step["name"], file: string, value: true | number = true): Step {
  return { name, action: `set ${name} = ${value} in ${file}`, setting: { file, name, value } };
}

function command(name: Step["name"], words: string, obstacle?: string): Step {
  return { name, action: `run thsm ${words}`, command: words, obstacle };
}

/** A stream that refuses depends on trimming, or signing stops. */
function whyNotRefuse(
  { servers }: Members,
  { streams = [], deadlines = [], findings }: Observed,
): string | undefined {
  // Each archiving auditor has a deadline once it has a receipt.
  if (
    deadlines.every(({ kind }) => kind !== "archive") ||
    findings.some(({ code }) => code.startsWith("archive-"))
  )
    return "first let an auditor archive, until thsm status has no warning of that";
  const rotated = streams.filter(({ stream }) => isRotated(stream));
  if (rotated.length < rotatedStreams.length) return "the streams cannot be read: run thsm status";
  if (servers.length > 1 && rotated.some((one) => one.deniesPurge))
    return "streams from before the roster cannot be trimmed safely while a server is down";
  return rotated.some(({ bytes, maxBytes }) => 2 * bytes >= maxBytes)
    ? "first enlarge the streams with thsm agent set --storage, until they are less than half full"
    : undefined;
}

/** A member of release 0.6.0 would not see the new keys. The workstation sends no report, but it runs this code. */
function whyNotUpgraded(
  { roster }: Members,
  { nodes, agents = [], machines = [], findings }: Observed,
): string | undefined {
  // A report names the installed release, which a process may not run yet.
  if (findings.some(({ code }) => code === "restart-needed"))
    return "first upgrade or restart what thsm status names";
  const heard = new Map([
    ...machines.map(
      ({ name, state, software }) => [name, state === "reporting" && software] as const,
    ),
    ...nodes.map(({ node, software }) => [node, software] as const),
    ...agents.map(({ server, software }) => [server, software] as const),
  ]);
  const members = roster?.members.filter(
    (one) => mayLogIn(one, Date.now()) && one.role !== "operator",
  );
  const servers = machines.filter(({ role }) => role === "server");
  const others = [...(members ?? []), ...servers]
    .map(({ name }) => name)
    .filter((name) => /^0\.[0-6]\./.test(heard.get(name) || "0.0.0"));
  return others.length === 0
    ? undefined
    : `status does not show release 0.7.0 on ${others.join(", ")}. Upgrade and start them, or run the command yourself if you have checked that`;
}
