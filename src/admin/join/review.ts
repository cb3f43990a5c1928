/** @module Compares a bundle with what this host has, and decides what its administrator must confirm. It writes nothing. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { agentFiles, readAgentConfig } from "../../deployment/agent-config.js";
import {
  boundProposal,
  bundleCode,
  bundleName,
  serversIn,
  type Bundle,
} from "../../deployment/bundle.js";
import {
  addressLines,
  authorityLines,
  describeTerms,
  historyLines,
  serverLines,
  streamsLine,
} from "../../deployment/bundle-text.js";
import { fingerprintOf } from "../../deployment/public-part.js";
import type { LocalSettings } from "../../deployment/roster-toml.js";
import { HsmError } from "../../base/errors.js";
import { ClusterFile, readCluster, type Cluster, type Member } from "../../identity/cluster.js";
import type { CustodianTerms } from "../../identity/key-settings.js";
import type { Membership } from "../../identity/membership.js";
import type { Roster } from "../../identity/roster.js";
import { codeOfHash, type StartingSettings } from "../../identity/roster-change.js";
import {
  describeChange,
  describeRoster,
  describeSettings,
  formatRow,
} from "../../identity/roster-text.js";
import { readConfig } from "../../identity/settings-file.js";
import { omitUndefined } from "../../base/util/defined-fields.js";
import { newestOf } from "../roster/proposal.js";
import { majorityOf } from "../../base/util/threshold.js";
import { requireSafeGrowth } from "./growth.js";
import { asHost, certificatesFor, swapped, type CertificateUpdate, type Host } from "./host.js";
import { heldBundle, loweredLines, ownSettings } from "./own-settings.js";

export interface Review {
  /** What the administrator must confirm. Empty if all is verified. */
  readonly lines: readonly string[];
  /** Those of `lines` that only a NATS server can have. */
  readonly ownLines?: readonly string[];
  readonly code: string;
  /** The roster that adds this host, if the code is that roster's. */
  readonly admission?: Roster | undefined;
  /** The roster with new custodians that this node's administrator approves by confirming the code. */
  readonly approves?: Roster | undefined;
  readonly rosters: readonly Roster[];
  readonly local: LocalSettings;
  readonly settings: StartingSettings;
  readonly certificates: CertificateUpdate;
  /** The host has no configuration yet. */
  readonly isFresh: boolean;
  readonly needsRestart: boolean;
}

export interface ReviewOptions {
  readonly settings?: boolean;
  readonly discardRosters?: boolean;
}

/** @throws HsmError `ERR_INVALID_ARGUMENT`, `ERR_CONFLICT` */
export async function review(
  host: Host,
  bundle: Bundle,
  { settings: takesSettings = false, discardRosters = false }: ReviewOptions,
): Promise<Review> {
  const path = join(host.dir, "cluster.toml");
  requireCertificate(host, bundle);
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
  // Before its migration, only the CA shows to which cluster a server belongs.
  const isUnmigrated = !existsSync(path) && existsSync(join(host.dir, agentFiles.serverConf));
  if (isUnmigrated && certificates.changesAuthority)
    throw conflict(
      "this server has another CA, so the bundle belongs to another cluster. To migrate, use thsm cluster upgrade",
    );
  if (!existsSync(path))
    return await withLosses(host, reviewFresh(host, bundle, start), takesSettings);
  const [held, file] = [await readCluster(path), await readConfig(ClusterFile, path)];
  const merged =
    held.roster === undefined
      ? migrated(held, bundle.cluster)
      : continued(held.rosters, rosters, discardRosters);
  const newest = newestOf(merged.rosters);
  if (host.role !== "server") requireOwnMember(host, newest);
  else await requireSafeGrowth(host, bundle);
  const own = await ownSettings(host, file.keys, settings, merged.rosters);
  const nodes = held.parties.length;
  const ownLines = [
    ...(host.role === "server" ? await serverChanges(host, bundle) : []),
    ...(certificates.changesHosts
      ? [formatRow("NATS", `a certificate for ${host.hosts?.join(", ")}`)]
      : []),
  ];
  const proposed = boundProposal(bundle);
  const pending =
    takesSettings && proposed?.change?.predecessor === newest.hash ? proposed : undefined;
  const approves = host.role === "node" ? pending : undefined;
  const lines = [
    ...merged.lines,
    ...(pending
      ? [
          formatRow(
            approves ? "APPROVES" : "proposed",
            `roster ${pending.version}, which every node must approve:`,
          ),
          ...describeChange(newest, pending),
        ]
      : []),
    ...(certificates.changesAuthority
      ? [
          ...authorityLines("NEW CA", bundle),
          ...serverLines(bundle),
          ...(await newServerLines(host, bundle)),
        ]
      : []),
    // The host keeps a confirmed bundle, and writes a lost file from it.
    ...(!takesSettings &&
    (certificates.changesAuthority || (held.roster && merged.lines.length > 0))
      ? otherSettingsLines(own, settings, nodes)
      : []),
    ...ownLines,
    ...(takesSettings
      ? [
          formatRow("SETTINGS", "this host has these settings:"),
          formatRow("NATS", held.servers.join(", ")),
          ...describeSettings(own),
          formatRow("SETTINGS", "the following lines replace them:"),
          ...serverLines(bundle),
          ...addressLines(bundle),
          ...describeSettings(settings),
          ...loweredLines(own, settings, nodes),
        ]
      : []),
  ];
  // The nodes may have approved the bundle's proposal before the other hosts join.
  if (lines.length > 0 && newestOf(rosters).hash !== newest.hash && proposed?.hash !== newest.hash)
    throw conflict(
      `the bundle is outdated, because it lacks this host's roster ${newest.version}. Run thsm cluster bundle. If the workstation cannot reach NATS, first copy cluster.roster-*.json from this host beside its operator.toml`,
    );
  // A running agent reads new rosters from its files.
  const hasNewRoster = host.role !== "server" && newest.hash !== held.roster?.hash;
  // The roster overrides this list, but only the list shows that its custodians are former ones.
  const { custodians }: { custodians?: unknown } = file.keys ?? {};
  const keys =
    local.keys && custodians && newest.custodians ? { ...local.keys, custodians } : local.keys;
  const kept = takesSettings ? { ...local, keys, tlsCa: file.tlsCa } : file;
  return {
    ...start,
    lines,
    ownLines,
    approves,
    rosters: merged.rosters,
    local: kept,
    settings: takesSettings ? settings : own,
    isFresh: false,
    needsRestart: lines.length > 0 || hasNewRoster,
  };
}

/**
 * The new member on a machine with several roles. Its code proves the rosters, and its lines show the servers and CAs.
 * So a new NATS server on that machine needs no code of its own.
 */
export async function newcomerAmong(
  hosts: readonly Host[],
  bundle: Bundle,
): Promise<{ host: Host; review: Review } | undefined> {
  for (const host of hosts.filter(({ role }) => hosts.length > 1 && role !== "server")) {
    // A refusal is reported when that host's turn comes.
    const found = await asHost(host.dir, () => review(host, bundle, {})).catch(() => undefined);
    if (found?.admission !== undefined) return { host, review: found };
  }
  return undefined;
}

/** A host that has lost cluster.toml starts again, but its other files show what it had. */
async function withLosses(host: Host, fresh: Review, takesSettings: boolean): Promise<Review> {
  const held = await heldBundle(host);
  if (held === undefined) return fresh;
  const { settings, rosters } = fresh;
  const own = await ownSettings(host, held.file.settings.keys, settings, rosters);
  const isKept = !takesSettings && existsSync(join(host.dir, `${host.role}.toml`));
  const { keys } = settings;
  const kept = {
    destroyDelayDays: own.destroyDelayDays,
    ...(keys && { keys }),
    ...omitUndefined({ threshold: own.threshold }),
  };
  const lowered = loweredLines(own, isKept ? kept : settings, newestOf(rosters).parties.length);
  return { ...fresh, lines: [...fresh.lines, ...lowered] };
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
    return { ...start, lines: [...historyLines(start.rosters), ...describeTerms(bundle)] };
  }
  const { settings = start.settings } = admission.change ?? {};
  const lines = [
    ...describeRoster(before),
    `roster ${admission.version} changes this:`,
    ...describeChange(before, admission),
    "the code does not cover these lines:",
    ...addressLines(bundle),
    ...serverLines(bundle),
    streamsLine(bundle),
    ...authorityLines("CA", bundle),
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

/** A workstation that was rebuilt or restored knows a later member only from the roster. */
function requireCertificate({ dir, role, name }: Host, { file, cluster }: Bundle): void {
  const isMember = role !== "server" && cluster.find(role, name)?.retired === false;
  if (!isMember || file.authorities.length === 0 || `${name} member` in file.certificates) return;
  throw new HsmError(
    "ERR_INVALID_ARGUMENT",
    `nothing was changed: the workstation lacks the certificate request of ${name}. Send it ${join(dir, name)}.public.toml or ${join(dir, bundleName)}, for thsm cluster bundle FILE, and join with the new bundle`,
  );
}

/** No roster covers the servers, and a rebuilt workstation has them from a single host, which may be compromised. */
async function newServerLines(host: Host, { file }: Bundle): Promise<string[]> {
  const held = await heldBundle(host);
  const known = held && serversIn(held.file).map(fingerprintOf);
  return serversIn(file)
    .filter((part) => known?.includes(fingerprintOf(part)) !== true)
    .map(({ name }) =>
      formatRow(
        "NEW SERVER",
        `this host does not know these keys or addresses of ${name}: ask its administrator`,
      ),
    );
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
  if (
    hosts !== undefined &&
    !isSame &&
    listed?.tlsRequest === tlsRequest &&
    listed?.hosts?.join() !== hosts.join()
  )
    throw conflict(
      `this server has enrolled at ${hosts.join(", ")}, but the bundle has it at ${listed?.hosts?.join(", ")}. Send its line to the workstation, for thsm cluster change`,
    );
  if (listed === undefined || (hosts !== undefined && !isSame)) throw swapped(name, "server");
}

type Merged = Pick<Review, "rosters" | "lines">;

/** A host never goes back, and leaves its own chain only for a later change by hand. */
function continued(
  held: readonly Roster[],
  offered: readonly Roster[],
  mayDiscard: boolean,
): Merged {
  const own = newestOf(held);
  if (held[0]?.hash !== offered[0]?.hash)
    throw conflict(
      "the bundle belongs to another cluster: its roster 1 differs from this host's. Ask for a bundle of this host's cluster. To start an installation again, see docs/install/install.md",
    );
  const unknown = offered.filter(({ hash }) => held.every((one) => one.hash !== hash));
  if (unknown.length === 0) return { rosters: held, lines: [] };
  const byHand = unknown.findLast(({ change }) => change?.byHand === true);
  const discarded = held
    .filter(({ hash }) => offered.every((one) => one.hash !== hash))
    .map(({ version }) => version)
    .join(", ");
  const loss = "Keys that depend on the members or rights of a discarded roster are LOST";
  if (discarded !== "" && (!mayDiscard || (byHand?.version ?? 0) <= own.version)) {
    throw conflict(
      `the bundle lacks this host's roster ${discarded}, so the workstation may be outdated. If it was just rebuilt, rebuild it from this host's files. ${loss}. See "Two rosters" in docs/repair/incidents.md`,
    );
  }
  if (byHand === undefined) return { rosters: offered, lines: [] };
  // Each step is shown, because a member that a later step removes again can act in between.
  const changes = unknown.flatMap((one, index) => describeChange(unknown[index - 1] ?? own, one));
  return {
    rosters: offered,
    lines: [
      formatRow(
        "BY HAND",
        `no node has approved roster ${byHand.version}. Changes from this host's roster ${own.version}:`,
      ),
      ...changes,
      ...(discarded === "" ? [] : [formatRow("DISCARDS", `roster ${discarded}. ${loss}`)]),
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
  // The roster overrides [keys], so a host that has other custodians would lose its backups.
  const custodians = (terms: CustodianTerms | undefined): string[] =>
    first.custodians && terms?.custodians.length
      ? terms.custodians.map(
          ({ name, key }) => `custodian ${name} ${key}, of ${terms.custodianThreshold} needed`,
        )
      : [];
  const ours = [...facts(held.name, held), ...custodians(held.keys)];
  const theirs = [...facts(offered.name, first), ...custodians(first.custodians)];
  const differences = [
    ...ours.filter((one) => !theirs.includes(one)).map((one) => `only here: ${one}`),
    ...theirs.filter((one) => !ours.includes(one)).map((one) => `only in the bundle: ${one}`),
  ];
  if (differences.length > 0)
    throw conflict(
      `roster 1 differs from this host's cluster.toml (${differences.join("; ")}). Find out which is current`,
    );
  const operators = first.members.filter(isNewOperator).map(({ name }) => name);
  const later = continued([first], offered.rosters, false);
  const heading = formatRow(
    "MIGRATES",
    `to a roster with the same members and tokens, and the new operator ${operators.join(", ")}`,
  );
  return { rosters: later.rosters, lines: [heading, ...describeRoster(first), ...later.lines] };
}

async function serverChanges({ dir }: Host, bundle: Bundle): Promise<string[]> {
  const { file } = bundle;
  const path = join(dir, agentFiles.config);
  const held = existsSync(path) ? await readAgentConfig(path) : undefined;
  const offered = {
    hosts: serversIn(file).map(({ hosts }) => hosts?.[0]),
    port: file.nats.port,
    provisioner: file.nats.provisioner,
    tls: file.authorities.length > 0,
  };
  const changes = (["hosts", "port", "provisioner", "tls"] as const)
    .filter((name) => String(held?.[name]) !== String(offered[name]))
    .map((name) =>
      formatRow(
        "NATS",
        `${name} = ${String(offered[name])}${held ? `, instead of ${String(held[name])}` : ""}`,
      ),
    );
  if (held !== undefined || !existsSync(join(dir, bundleName))) return changes;
  const loss = `${path} is missing, so this ends every block and other setting of thsm agent set. Full streams will ${file.nats.whenFull ?? "refuse"} entries`;
  return [...changes, formatRow("LOST", loss), streamsLine(bundle)];
}

/** A rebuilt workstation has its settings from one host, and gives them to every later member. */
function otherSettingsLines(
  own: StartingSettings,
  offered: StartingSettings,
  nodes: number,
): string[] {
  // A rebuild writes the default threshold as a number, and only some roles store that of dealt keys.
  const describe = ({ keys, destroyDelayDays, threshold }: StartingSettings): string[] =>
    describeSettings({
      destroyDelayDays,
      ...(own.threshold !== undefined && { threshold: threshold ?? majorityOf(nodes) }),
      ...(keys && { keys: { ...keys, threshold: keys.threshold ?? majorityOf(nodes) } }),
    });
  const [present, proposed] = [describe(own), describe(offered)];
  if (present.join() === proposed.join()) return [];
  return [
    formatRow("SETTINGS", "DIFFER: this host keeps these settings:"),
    ...present,
    formatRow("SETTINGS", "the workstation would give these to new members:"),
    ...proposed,
  ];
}

function conflict(text: string): HsmError {
  return new HsmError("ERR_CONFLICT", `nothing was changed: ${text}`);
}
