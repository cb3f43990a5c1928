/** @module Compares a bundle with what this host has, and decides what its administrator must confirm. It writes nothing. */
import { X509Certificate } from "node:crypto";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { agentFiles, readAgentConfig } from "../../deployment/agent-config.js";
import { bundleCode, serversIn, type Bundle } from "../../deployment/bundle.js";
import { fingerprintOf } from "../../deployment/public-part.js";
import type { LocalSettings } from "../../deployment/roster-toml.js";
import { HsmError } from "../../errors.js";
import { ClusterFile, readCluster, type Cluster, type Member } from "../../identity/cluster.js";
import { inGroups } from "../../identity/custodian.js";
import type { Membership } from "../../identity/membership.js";
import type { Roster } from "../../identity/roster.js";
import { codeOfHash, type StartingSettings } from "../../identity/roster-change.js";
import {
  describeChange,
  describeRoster,
  describeSettings,
  row,
} from "../../identity/roster-text.js";
import { readConfig } from "../../identity/settings-file.js";
import { newestOf } from "../roster-proposal.js";
import { certificatesFor, swapped, type CertificateUpdate, type Host } from "./host.js";

export interface Review {
  /** What the administrator must confirm. Empty if all is verified. */
  readonly lines: readonly string[];
  readonly code: string;
  /** The roster that adds this host, if the code is that roster's. */
  readonly admission?: Roster | undefined;
  readonly rosters: readonly Roster[];
  readonly local: LocalSettings;
  readonly settings: StartingSettings;
  readonly certificates: CertificateUpdate;
  /** The host has no configuration yet. */
  readonly isFresh: boolean;
  readonly needsRestart: boolean;
}

/** @throws HsmError `ERR_INVALID_ARGUMENT`, `ERR_CONFLICT` */
export async function review(host: Host, bundle: Bundle, takesSettings: boolean): Promise<Review> {
  const path = join(host.dir, "cluster.toml");
  const certificates = await certificatesFor(host, bundle);
  const { name, servers, rosters } = bundle.cluster;
  const { settings, authorities } = bundle.file;
  const local = {
    name,
    servers,
    tlsCa: authorities.length > 0 ? "ca.pem" : undefined,
    keys: settings.keys,
  };
  const start = {
    lines: [],
    code: bundleCode(bundle),
    rosters,
    local,
    settings,
    certificates,
    isFresh: true,
    needsRestart: true,
  };
  if (host.role === "server") requireOwnServer(host, bundle);
  if (!existsSync(path)) return reviewFresh(host, bundle, start);
  const [held, file] = [await readCluster(path), await readConfig(ClusterFile, path)];
  const merged =
    held.roster === undefined ? migrated(held, bundle.cluster) : continued(held.rosters, rosters);
  if (host.role !== "server") requireOwnMember(host, newestOf(merged.rosters));
  const lines = [
    ...merged.lines,
    ...(certificates.changesAuthority ? authorityLines("NEW CA", bundle) : []),
    ...(host.role === "server" ? await serverChanges(host, bundle) : []),
    ...(takesSettings
      ? [
          row("SETTINGS", "the following lines replace this host's own settings"),
          ...settingsLines(bundle, settings),
        ]
      : []),
  ];
  // A running agent reads new rosters from its files.
  const hasNewRoster =
    host.role !== "server" && newestOf(merged.rosters).hash !== held.roster?.hash;
  const kept = takesSettings ? { ...local, tlsCa: file.tlsCa } : file;
  return {
    ...start,
    lines,
    rosters: merged.rosters,
    local: kept,
    isFresh: false,
    needsRestart: lines.length > 0 || hasNewRoster,
  };
}

function reviewFresh(host: Host, bundle: Bundle, start: Review): Review {
  const { proposal } = bundle.file;
  const newest = newestOf(start.rosters);
  const isListed = (roster: Roster): boolean =>
    roster.members.some(({ name }) => name === host.name);
  const isProposed = host.role !== "server" && !isListed(newest) && proposal !== undefined;
  const chain = isProposed ? [...start.rosters, newest.preview(proposal)] : start.rosters;
  if (host.role !== "server") requireOwnMember(host, newestOf(chain));
  const at = chain.findIndex(isListed);
  const [before, admission] = [chain[at - 1], chain[at]];
  // A roster's code covers no later change by hand, and no console shows the code of such a change.
  if (
    host.role === "server" ||
    before === undefined ||
    admission === undefined ||
    chain.slice(at).some(({ change }) => change?.byHand)
  ) {
    if (isProposed) throw swapped(host.name, "valid proposal");
    const servers = serversIn(bundle.file).map((part) =>
      row(
        "server",
        `${part.name}, fingerprint ${fingerprintOf(part)}, at ${part.hosts?.join(", ")}`,
      ),
    );
    return {
      ...start,
      lines: [
        ...describeRoster(newest),
        ...servers,
        ...settingsLines(bundle, start.settings),
        ...authorityLines("CA", bundle),
      ],
    };
  }
  const { settings = start.settings } = admission.change ?? {};
  const lines = [
    ...describeRoster(before),
    `roster ${admission.version} changes this:`,
    ...describeChange(before, admission),
  ];
  return {
    ...start,
    lines,
    admission,
    code: codeOfHash(admission.hash),
    settings,
    local: { ...start.local, keys: settings.keys },
  };
}

function requireOwnMember(
  { role, name, identity, login, archiver }: Host,
  { members }: Roster,
): void {
  const listed = members.find((one) => one.name === name && one.role === role);
  const isOwn =
    listed !== undefined &&
    listed.identity.text === identity &&
    listed.login === login &&
    (archiver ?? listed.archiver) === listed.archiver;
  if (!isOwn) throw swapped(name, "member");
}

function requireOwnServer({ name, hosts, tlsRequest, routeRequest }: Host, { file }: Bundle): void {
  const listed = serversIn(file).find((one) => one.name === name);
  const isSame =
    [listed?.hosts, listed?.tlsRequest, listed?.routeRequest].join() ===
    [hosts, tlsRequest, routeRequest].join();
  if (listed === undefined || (hosts !== undefined && !isSame)) throw swapped(name, "server");
}

type Merged = Pick<Review, "rosters" | "lines">;

/** A host never goes back, and leaves its own chain only for a later change by hand. */
function continued(held: readonly Roster[], offered: readonly Roster[]): Merged {
  const own = newestOf(held);
  if (held[0]?.hash !== offered[0]?.hash)
    throw conflict("the bundle belongs to another cluster: its roster 1 differs from this host's");
  const unknown = offered.filter(({ hash }) => held.every((one) => one.hash !== hash));
  if (unknown.length === 0) return { rosters: held, lines: [] };
  const byHand = unknown.findLast(({ change }) => change?.byHand === true);
  if (offered.every(({ hash }) => hash !== own.hash) && (byHand?.version ?? 0) <= own.version) {
    throw conflict(
      `this host has accepted a roster ${own.version} that the bundle lacks. To overrule it, use thsm cluster change --by-hand --roster-version ${own.version + 1}`,
    );
  }
  if (byHand === undefined) return { rosters: offered, lines: [] };
  // Each step is shown, because a member that a later step removes again can act in between.
  const changes = unknown.flatMap((one, index) => describeChange(unknown[index - 1] ?? own, one));
  return {
    rosters: offered,
    lines: [
      row(
        "BY HAND",
        `no node has approved roster ${byHand.version}. Changes from this host's roster ${own.version}:`,
      ),
      ...changes,
    ],
  };
}

/** Roster 1 must be this host's cluster.toml, except for the workstation's operator. */
function migrated(held: Cluster, offered: Cluster): Merged {
  const first = newestOf(offered.rosters.slice(0, 1));
  const isNewOperator = ({ role, name }: Member): boolean =>
    role === "operator" && held.find(role, name) === undefined;
  const facts = (name: string, { members, nodes, tokens }: Membership): string[] => [
    `cluster ${name}`,
    `order of nodes ${nodes.map((one) => one.name).join()}`,
    ...members
      .filter((one) => !isNewOperator(one))
      .map(
        (one) =>
          `${one.retired ? "retired " : ""}${one.role} ${one.name} ${one.identity.text} ${one.login}`,
      ),
    ...tokens.map((one) => `token ${one.name}=${one.clients.toSorted().join()}`),
  ];
  const [ours, theirs] = [facts(held.name, held), facts(offered.name, first)];
  const differences = [
    ...ours.filter((one) => !theirs.includes(one)).map((one) => `only here: ${one}`),
    ...theirs.filter((one) => !ours.includes(one)).map((one) => `only in the bundle: ${one}`),
  ];
  if (differences.length > 0)
    throw conflict(
      `roster 1 differs from this host's cluster.toml (${differences.join("; ")}). Find out which is current`,
    );
  const operators = first.members.filter(isNewOperator).map(({ name }) => name);
  const later = continued([first], offered.rosters);
  const heading = row(
    "MIGRATES",
    `to a roster with the same members and tokens, and the new operator ${operators.join(", ")}`,
  );
  return { rosters: later.rosters, lines: [heading, ...describeRoster(first), ...later.lines] };
}

async function serverChanges({ dir }: Host, { file }: Bundle): Promise<string[]> {
  const path = join(dir, agentFiles.config);
  const held = existsSync(path) ? await readAgentConfig(path) : undefined;
  const offered = {
    hosts: serversIn(file).map(({ hosts }) => hosts?.[0]),
    port: file.nats.port,
    provisioner: file.nats.provisioner,
    tls: file.authorities.length > 0,
  };
  return (["hosts", "port", "provisioner", "tls"] as const)
    .filter((name) => String(held?.[name]) !== String(offered[name]))
    .map((name) =>
      row(
        "NATS",
        `${name} = ${String(offered[name])}${held ? `, instead of ${String(held[name])}` : ""}`,
      ),
    );
}

function settingsLines({ file, cluster }: Bundle, settings: StartingSettings): string[] {
  const threshold =
    file.threshold === undefined ? [] : [row("threshold", `${file.threshold} for new keys`)];
  return [row("NATS", cluster.servers.join(", ")), ...describeSettings(settings), ...threshold];
}

function authorityLines(label: string, { file }: Bundle): string[] {
  return file.authorities.map((pem) =>
    row(label, inGroups(new X509Certificate(pem).fingerprint256.replaceAll(":", "").toLowerCase())),
  );
}

function conflict(text: string): HsmError {
  return new HsmError("ERR_CONFLICT", `nothing was changed: ${text}`);
}
