/** @module Renders the status as one HTML page that loads nothing from elsewhere, and escapes all text from the cluster. */
import {
  isBackedUp,
  type ClusterStatus,
  type Reserve,
  type Standing,
  type StatusFinding,
} from "../../index.js";
import { sparkline } from "../../../base/html/charts.js";
import { count, counted, duration } from "../../../base/util/format.js";
import { Html, markup, untrusted, type Content } from "../../../base/html/markup.js";
import { items, section, tile, verdictBox } from "../../../base/html/parts.js";
import { problemsOf, type ProblemGroup } from "../../cluster/problems.js";
import { keyTable } from "../status/keys.js";
import { machineTable, nodeTable, streamTable } from "../status/machines.js";
import { deadlineTable, eventTable } from "../status/times.js";
import { countStates, mergeZones, zoneStates, zoneTable } from "../status/zones.js";
import { problemsSection } from "./problems.js";
import { script } from "./script.js";
import { style } from "./style.js";
import { tableSection } from "./tables.js";
import { pageHead, policyFor } from "../../../base/html/head.js";

interface Sample {
  /** The signature shares per second of the busiest node. */
  readonly rate: number;
  /** The median of the nodes' latest answers. */
  readonly latencyMs: number | undefined;
}

export interface Snapshot {
  /** Absent while NATS is unreachable. */
  readonly status?: ClusterStatus;
  readonly standing: Pick<Standing, "signing" | "summary" | "next">;
  readonly findings: readonly StatusFinding[];
  readonly timeMs: number;
  /** The first check is still running. */
  readonly isPending?: true;
  /** The age above which the page is stale. */
  readonly freshMs: number;
  /** The oldest first. */
  readonly samples: readonly Sample[];
}

const mostSamples = 100;
const approvalCodes = new Set(["guard-pending", "redeal-unfinished", "restore-in-progress"]);
export const contentPolicy: string = policyFor(style, script);

export function addSample(
  samples: readonly Sample[],
  status: ClusterStatus | undefined,
): readonly Sample[] {
  return status ? [...samples, sampleOf(status)].slice(-mostSamples) : samples;
}

function sampleOf({ nodes }: ClusterStatus): Sample {
  const running = nodes.filter(({ alive }) => alive);
  const latencies = running.flatMap(({ latencyMs }) => latencyMs ?? []).toSorted((a, b) => a - b);
  const rate = Math.max(0, ...running.map(({ sharesPerSecond = 0 }) => sharesPerSecond));
  return { rate, latencyMs: latencies[Math.floor(latencies.length / 2)] };
}

export function renderDashboard(snapshot: Snapshot): string {
  const { standing, timeMs, freshMs } = snapshot;
  const findings = snapshot.findings.map(withoutCode);
  const status = snapshot.status && { ...snapshot.status, findings };
  const [words = "", ...details] = standing.summary.split("; ");
  const verdict = words.slice(0, 1) + words.slice(1).toLowerCase();
  const isDown = standing.signing === "fails" || standing.signing === "partly";
  const isWell = standing.signing === "works" && findings.length === 0;
  const groups = problemsOf(findings, status);
  const causes = groups.flatMap(({ problems }) => problems).length;
  const title = `${verdict}${causes === 0 || isDown ? "" : `, ${counted(causes, "warning")}`}`;
  const name = status?.cluster;
  const fullTitle = name === undefined ? title : `${title} – ${name}`;
  const time = new Date(timeMs).toISOString().slice(0, 19).replace("T", " ");
  return String(markup`${pageHead(fullTitle, style, contentPolicy)}
<body>
<main data-time="${timeMs}" data-fresh="${Math.round(freshMs)}" data-title="${fullTitle}"${snapshot.isPending && markup` data-pending`}>
<header><h1>${name === undefined ? "Threshold HSM" : markup`${untrusted(name)} <span class="quiet">Threshold HSM</span>`}</h1>
<p class="quiet">${status && markup`Seen by ${status.role} ${untrusted(status.seenBy)}. `}Checked <span class="age">once</span>, at ${time}. All times are UTC.</p></header>
<section class="stale verdict warn" role="alert"><span class="sign" aria-hidden="true">?</span><div><strong>This page is stale</strong>
<p>Its last check was <span class="age"></span>, so it does not show whether signing works now. Run <code>thsm status</code>.</p></div></section>
${verdictBox(isDown ? "bad" : isWell ? "good" : "warn", title, standing.next && markup`<b>Next:</b> ${untrusted(standing.next)}`, untrusted(details.join("; ")))}
${status && tiles(status, snapshot.samples)}
<div class="${status && causes > 0 ? "columns" : ""}">${status && tableSection(zoneTable(status), "No name server reports a zone.")}${problemsSection(groups)}${status && markup`<div>${sectionsOf(status, groups)}</div>`}</div>
</main>
<script>${Html.constant(script)}</script>
</body>
</html>
`);
}

function sectionsOf(status: ClusterStatus, groups: readonly ProblemGroup[]): Html[] {
  const pending = [
    ...(status.proposals ?? []),
    ...status.findings.flatMap(({ code, text }) => (approvalCodes.has(code) ? text : [])),
  ];
  return [
    tableSection(keyTable(status), "There are no active keys."),
    tableSection(machineTable(status, groups)),
    tableSection(nodeTable(status)),
    tableSection(deadlineTable(status), "None is known."),
    section(
      "approvals",
      "Pending approvals",
      pending.length > 0 ? items(pending.map(untrusted)) : "",
    ),
    tableSection(streamTable(status), "This member may not see them."),
    tableSection(eventTable(status)),
  ];
}

/** An administrator must get a guard's id from an approver. The page omits even the digits that `thsm status` shows. */
function withoutCode(finding: StatusFinding): StatusFinding {
  if (finding.code !== "guard-pending") return finding;
  return { ...finding, text: finding.text.replaceAll(/ \b[0-9a-f]{12}\b/g, "") };
}

function reserveTile(name: string, { present, total, spare }: Reserve): Html {
  const value = `${present ?? "?"} of ${total}`;
  if (spare === undefined) return tile(name, value, "");
  if (spare < 0) return tile(name, value, `${-spare} more needed`, "bad");
  // A single server never has a reserve, and a permanent colour would distract from real faults.
  const tone = spare === 0 && total > 1 ? "warn" : undefined;
  return tile(name, value, `${spare || "none"} may fail`, tone);
}

function zonesTile(status: ClusterStatus): Content {
  const zones = mergeZones(status);
  if (zones.length === 0) return "";
  const faulty = zones.filter(({ state }) => state !== "valid");
  const value = `${count(zones.length - faulty.length)} of ${count(zones.length)}`;
  const fine = status.standing.signing === "works" ? "valid and renewed" : "valid for now";
  const tone = faulty[0] && zoneStates[faulty[0].state].tone;
  return tile("Healthy zones", value, countStates(faulty) || fine, tone);
}

function tiles(status: ClusterStatus, samples: readonly Sample[]): Html {
  const { standing, margins } = status;
  const { rate, latencyMs } = sampleOf(status);
  const failing = margins.filter(({ spare }) => spare < 0).length;
  // The other roles may not read the requests and their answers.
  const whyNoLatency = ["client", "auditor"].includes(status.role)
    ? "no recent answer is stored"
    : `${status.role}s see it only in clients' machine reports`;
  return markup`<dl class="tiles">${[
    zonesTile(status),
    failing === 0
      ? tile(
          "Keys",
          count(margins.length),
          `${count(margins.filter(isBackedUp).length)} with a backup`,
        )
      : tile("Keys", count(margins.length), `${count(failing)} without enough nodes`, "bad"),
    reserveTile("Nodes", standing.nodes),
    reserveTile("NATS servers", standing.servers),
    tile(
      "Signing rate",
      `${count(rate)}/s`,
      "on the busiest node",
      undefined,
      sparkline(samples.map((one) => one.rate)),
    ),
    tile(
      "Latency",
      latencyMs === undefined ? "unknown" : duration(latencyMs),
      latencyMs === undefined ? whyNoLatency : "of the latest answers",
      undefined,
      sparkline(samples.flatMap((one) => one.latencyMs ?? [])),
    ),
  ]}</dl>`;
}
