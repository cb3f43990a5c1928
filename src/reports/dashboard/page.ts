/** @module Renders the status as one HTML page that loads nothing from elsewhere, and escapes all text from the cluster. */
import {
  isBackedUp,
  type ClusterStatus,
  type Reserve,
  type Standing,
  type StatusFinding,
  type ZoneStatus,
} from "../../diagnosis/index.js";
import { sparkline } from "../html/charts.js";
import { count, counted, duration } from "../format.js";
import { Html, markup, untrusted, type Content } from "../html/markup.js";
import { tile, verdictBox } from "../html/parts.js";
import { problemsOf } from "../../diagnosis/cluster/problems.js";
import { zoneStates, zoneSummaries } from "../status/zones.js";
import { machinesSection } from "./machines.js";
import { problemsSection } from "./problems.js";
import { style } from "./style.js";
import { zonesSection, zoneTones } from "./zones.js";
import { keysSection } from "./keys.js";
import { script } from "./script.js";
import { approvalsSection, deadlinesSection, eventsSection } from "./sections.js";
import { pageHead, policyFor } from "../html/head.js";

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
  /** The age above which the page is stale. */
  readonly freshMs: number;
  /** The oldest first. */
  readonly samples: readonly Sample[];
}

const mostSamples = 100;
export const contentPolicy: string = policyFor(style, script);

export function withSample(next: Snapshot, { samples }: Snapshot): Snapshot {
  return {
    ...next,
    samples: [...samples, ...(next.status ? [sampleOf(next.status)] : [])].slice(-mostSamples),
  };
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
<main data-time="${timeMs}" data-fresh="${Math.round(freshMs)}" data-title="${fullTitle}">
<header><h1>${name === undefined ? "Threshold HSM" : markup`${untrusted(name)} <span class="quiet">Threshold HSM</span>`}</h1>
<p class="quiet">${status && markup`Seen by ${status.role} ${untrusted(status.seenBy)}. `}Checked <span class="age">once</span>, at ${time}. All times are UTC.</p></header>
<section class="stale verdict warn" role="alert"><span class="sign" aria-hidden="true">?</span><div><strong>This page is stale</strong>
<p>Its last check was <span class="age"></span>, so it does not show whether signing works now. Run <code>thsm status</code>.</p></div></section>
${verdictBox(isDown ? "bad" : isWell ? "good" : "warn", title, standing.next && markup`<b>Next:</b> ${untrusted(standing.next)}`, untrusted(details.join("; ")))}
${status && tiles(status, snapshot.samples)}
<div class="${status && causes > 0 ? "columns" : ""}">${status && zonesSection(status, timeMs)}
${problemsSection(groups)}
${status && markup`<div>${[keysSection(status.margins), machinesSection(status, groups, timeMs), deadlinesSection(status, timeMs), approvalsSection(status), eventsSection(status)]}</div>`}</div>
</main>
<script>${Html.constant(script)}</script>
</body>
</html>
`);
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

function zonesTile(zones: readonly ZoneStatus[], canSign: boolean): Content {
  const states = zoneSummaries(zones).map(({ overall }) => overall.state);
  const [worst] = states;
  if (worst === undefined) return "";
  const valid = states.filter((state) => state === "valid").length;
  const faults = Object.entries(zoneStates).flatMap(([state, words]) => {
    const many = states.filter((one) => one === state).length;
    return many === 0 || state === "valid" ? [] : `${count(many)} ${words}`;
  });
  const value = `${count(valid)} of ${count(states.length)}`;
  if (worst === "pending" && valid === 0)
    return tile("Zones", count(states.length), "not served yet");
  if (worst === "valid")
    return tile("Healthy zones", value, canSign ? "valid and renewed" : "valid for now");
  return tile(
    "Healthy zones",
    value,
    faults.join(", "),
    worst === "pending" ? undefined : zoneTones[worst],
  );
}

function tiles(status: ClusterStatus, samples: readonly Sample[]): Html {
  const { standing, margins, zones = [] } = status;
  const { rate, latencyMs } = sampleOf(status);
  const failing = margins.filter(({ spare }) => spare < 0).length;
  // The other roles may not read the requests and their answers.
  const whyNoLatency = ["client", "auditor"].includes(status.role)
    ? "no recent answer is stored"
    : `${status.role}s see it only in clients' machine reports`;
  return markup`<dl class="tiles">${[
    zonesTile(zones, standing.signing === "works"),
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
