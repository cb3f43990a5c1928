/** @module The verdict of `thsm status`: whether signing works in the cluster, on the name servers, and for the zones. Pure. */
import { signersOf } from "../../client/keys/margins.js";
import { streamNames } from "../../streams/wire/subjects.js";
import { groupKeys, listText } from "../../base/util/key-groups.js";
import { majorityOf } from "../../base/util/threshold.js";
import { faults, hostWarnings } from "../faults.js";
import type { StatusFinding, WarningCode } from "../findings.js";
import {
  countNodes,
  countServers,
  countSpares,
  listMargins,
  listWorkingNodes,
} from "./reserves.js";
import type { NodeReserve, Reserve, ServerReserve, Standing } from "./types.js";
import type { View } from "./view.js";
import { overallOf } from "./zone-signers.js";
import { isBlind, listZones } from "./zones.js";

interface Verdict {
  readonly signing: Standing["signing"];
  /** The start of the first line. */
  readonly words: string;
  /** Follows the figures. */
  readonly detail?: string;
}

const works: Verdict = { signing: "works", words: "SIGNING WORKS" };
const fails: Verdict = { signing: "fails", words: "NO SIGNING" };
const unknown: Verdict = { signing: "unknown", words: "CANNOT SEE WHETHER SIGNING WORKS" };

/** Without a connection, only the greetings are known. */
export function judgeUnseen(view: View, next: string): Standing {
  const { signing, words } = view.greetings.every(({ absence }) => absence) ? fails : unknown;
  const total = view.cluster.parties.length;
  const nodes = { total, away: [], refusing: [], full: [], behind: [] };
  const servers = countServers(view);
  return {
    signing,
    summary: `${words}; ${describeReserves(nodes, servers)}`,
    next,
    nodes,
    servers,
  };
}

/** The gravest verdict leads, and the others follow the figures. No zone outranks keys that cannot sign. */
export function judgeStanding(view: View, findings: readonly StatusFinding[]): Standing {
  const cluster = judgeCluster(view, findings);
  const [hosts, zones] =
    cluster === fails ? [works, works] : [judgeHosts(view, findings), judgeZones(view)];
  const first =
    [hosts, cluster, zones].find(({ signing }) => signing === "fails" || signing === "partly") ??
    [hosts, cluster, zones].find((one) => one !== works) ??
    works;
  const [nodes, servers] = [countNodes(view), countServers(view)];
  const parts = [
    first.words,
    describeReserves(nodes, servers),
    cluster !== works && cluster.words !== first.words && `cluster: ${cluster.words}`,
    zones.detail ?? (zones !== works && zones !== first && zones.words),
    hosts.detail,
  ];
  return { signing: first.signing, summary: parts.filter(Boolean).join("; "), nodes, servers };
}

/** Leaves the name servers and their zones aside. */
export function judgeCluster(view: View, findings: readonly StatusFinding[]): Verdict {
  const { cluster, name, role, tracker, streams, nodeReports } = view;
  const {
    total,
    away,
    stopped,
    leaderless,
    missing,
    full,
    misconfigured = [],
  } = countServers(view);
  const { keys, requests, shares, audit } = streamNames;
  const [margins, working] = [listMargins(view), listWorkingNodes(view)];
  const has = (code: WarningCode): boolean => findings.some((one) => one.code === code);
  const refusing = [...missing, ...full, ...misconfigured];
  const obstacles = [
    // A lagging server still votes. A leader may not have noticed yet that it has lost its majority.
    total - away.length - stopped.length < majorityOf(total),
    // A client returns a signature only after it has stored the request and the result.
    [requests, audit].some((one) => refusing.includes(one) || leaderless.includes(one)),
    leaderless.includes(shares),
    // Clients get answers directly until too many are unstored, which only a node's report shows.
    refusing.includes(shares) && !working.every((node) => nodeReports.has(node)),
    tracker === undefined && [...missing, ...leaderless].includes(keys),
    view.denied.length > 0,
    has("client-without-token"),
    role === "client" &&
      has("key-destroyed") &&
      !margins.some(({ token }) => cluster.mayUse(name, token)),
  ];
  if (obstacles.includes(true)) return fails;
  const doubts = [
    tracker === undefined,
    view.isLimited,
    streams.some(({ state }) => state === "hidden"),
    // A node that has a share only in memory does not report whether anything else keeps it from signing.
    margins.some((one) => one.spare < 0 && signersOf(one).length >= one.threshold),
  ];
  if (doubts.includes(true)) return unknown;
  const spares = countSpares(view);
  const usable = spares.filter(({ spare }) => spare >= 0).length;
  if (usable === spares.length) return works;
  if (usable === 0) return fails;
  return { signing: "partly", words: `${works.words} WITH ${usable} OF ${spares.length} KEYS` };
}

/** The faults of this host, of all name servers of a token, or of a zone's active signer. Another host's report may be outdated, so it only casts doubt. */
function judgeHosts(view: View, findings: readonly StatusFinding[]): Verdict {
  const { cluster, reports, own } = view;
  const grave = new Set<WarningCode>([...hostWarnings("stops", "may-stop"), "report-missing"]);
  const listFaults = (...names: string[]): WarningCode[] => {
    const found = findings.filter(({ machine = "" }) => names.includes(machine));
    return [...new Set(found.map(({ code }) => code))].filter((code) => grave.has(code));
  };
  const local = listFaults(...own);
  if (local.length > 0) {
    const isStopped = local.some((code) => faults[code].onHost === "stops");
    return { ...(isStopped ? fails : unknown), detail: `this host: ${local.join(" ")}` };
  }
  const stopped = cluster.tokens.flatMap(({ clients }) => {
    const servers = clients.filter(
      (name) => !reports.find((one) => one.name === name)?.mayBeOffline,
    );
    return servers.every((name) => listFaults(name).length > 0) ? servers : [];
  });
  // A standby signs nothing that is published. After a takeover, the former signer's last report still calls it active.
  const halted = new Set(
    findings.filter(({ code }) => faults[code].onHost === "stops").map(({ machine }) => machine),
  );
  const active = listZones(view).filter(({ role }) => role === "active");
  for (const [, signers] of groupKeys(active, ({ zone }) => zone))
    if (signers.every(({ machine }) => halted.has(machine)))
      stopped.push(...signers.map(({ machine }) => machine));
  const parts = [...new Set(stopped)].map((name) => `${name}: ${listFaults(name).join(" ")}`);
  return parts.length === 0 ? works : { ...unknown, detail: parts.join("; ") };
}

function judgeZones(view: View): Verdict {
  const checks = listZones(view);
  const zones = groupKeys(checks, ({ zone }) => zone);
  for (const [state, one, many] of [
    ["failing", "FAILS", "FAIL"],
    ["expiring", "IS NOT BEING RENEWED", "ARE NOT BEING RENEWED"],
  ]) {
    const names = zones.flatMap(([zone, same]) =>
      same.some((check) => check.state === state) ? zone : [],
    );
    if (names.length === 0) continue;
    return {
      signing: checks.some((check) => check.state === "valid") ? "partly" : "fails",
      words:
        names.length === 1
          ? `ZONE ${names[0]} ${one}`
          : `${names.length} OF ${zones.length} ZONES ${many}`,
    };
  }
  const names = zones.flatMap(([zone, same]) => (overallOf(same)?.state === "unknown" ? zone : []));
  if (names.length === 0 && !isBlind(view)) return works;
  return { ...unknown, detail: `zones not checked: ${listText(names, 3) || "no agent answers"}` };
}

function describeReserves(nodes: NodeReserve, servers: ServerReserve): string {
  const ofNodes = describeReserve(nodes, {
    refusing: nodes.refusing,
    "disk full": nodes.full,
    behind: nodes.behind,
  });
  const ofServers = describeReserve(servers, {
    behind: servers.behind,
    "storing nothing, as after a full disk": servers.stopped,
    damaged: servers.damaged,
    "without a leader": servers.leaderless,
    "without the streams": servers.missing,
    full: servers.full,
    misconfigured: servers.misconfigured,
  });
  return `nodes: ${ofNodes}; NATS servers: ${ofServers}`;
}

function describeReserve(
  { total, present, needed, spare, away }: Reserve,
  lists: Record<string, readonly string[] | undefined>,
): string {
  if (present === undefined) return `state of all ${total} unknown`;
  const parts = [`${present} of ${total} work`];
  if (spare !== undefined)
    parts.push(spare < 0 ? `${needed} needed` : `${spare || "none"} may fail`);
  for (const [label, names] of Object.entries({ away, ...lists }))
    if (names?.length) parts.push(`${label}: ${names.join(" ")}`);
  return parts.join(", ");
}
