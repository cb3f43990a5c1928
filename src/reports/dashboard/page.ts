/** @module Renders the status as one HTML page that loads nothing from elsewhere, and escapes all text from the cluster. */
import {
  isBackedUp,
  type ClusterStatus,
  type Reserve,
  type Standing,
  type StatusFinding,
} from "../../diagnosis/index.js";
import { sparkline } from "../html/charts.js";
import { count, counted, duration } from "../format.js";
import { Html, markup, untrusted, type Content } from "../html/markup.js";
import { style as sharedStyle } from "../html/style.js";
import { keysSection } from "./keys.js";
import { script } from "./script.js";
import { approvalsSection, deadlinesSection, eventsSection, machinesSection } from "./sections.js";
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
  readonly standing: Pick<Standing, "signing" | "summary">;
  readonly findings: readonly StatusFinding[];
  readonly timeMs: number;
  /** The age above which the page is stale. */
  readonly freshMs: number;
  /** The oldest first. */
  readonly samples: readonly Sample[];
}

const mostSamples = 100;
const mostWarnings = 50;
const style = `${sharedStyle}
.stale { display: none; } .is-stale .stale { display: flex; } .is-stale main > :not(.stale) { opacity: .55; filter: grayscale(1); }
.verdict p { max-width: none; } .tiles .spark { width: 100%; } td .tag { display: inline-block; margin-bottom: .15rem; }
th details ul { max-height: 18rem; overflow-y: auto; margin: .3rem 0; font-weight: 400; font-size: .88rem; } th summary { color: inherit; }
#warnings li { margin: .3rem 0; }
`;
export const contentPolicy: string = policyFor(style, script);

export function withSample(next: Snapshot, { samples }: Snapshot): Snapshot {
  return {
    ...next,
    samples: [...samples, ...(next.status ? [sampleOf(next.status)] : [])].slice(-mostSamples),
  };
}

function sampleOf({ nodes }: ClusterStatus): Sample {
  const latencies = nodes
    .flatMap(({ alive, latencyMs }) => (alive ? (latencyMs ?? []) : []))
    .toSorted((a, b) => a - b);
  const rate = Math.max(0, ...nodes.map(({ sharesPerSecond = 0 }) => sharesPerSecond));
  return { rate, latencyMs: latencies[Math.floor(latencies.length / 2)] };
}

export function renderDashboard(snapshot: Snapshot): string {
  const { standing, timeMs, freshMs } = snapshot;
  const findings = snapshot.findings.map(withoutCode);
  const status = snapshot.status && { ...snapshot.status, findings };
  const [words = "", ...details] = standing.summary.split("; ");
  const verdict = words.slice(0, 1) + words.slice(1).toLowerCase();
  const isDown = standing.signing === "fails" || standing.signing === "partly";
  const [kind, sign] = isDown
    ? ["bad", "✕"]
    : standing.signing === "works" && findings.length === 0
      ? ["good", "✓"]
      : ["warn", "!"];
  const title = `${verdict}${findings.length === 0 ? "" : `, ${counted(findings.length, "warning")}`}`;
  const time = new Date(timeMs).toISOString().slice(0, 19).replace("T", " ");
  return String(markup`${pageHead(title, style, contentPolicy)}
<body>
<main data-time="${timeMs}" data-fresh="${Math.round(freshMs)}" data-title="${title}">
<h1>Threshold HSM</h1>
<p class="quiet">${status && markup`Seen by ${status.role} ${untrusted(status.seenBy)}. `}Checked <span class="age">once</span>, at ${time}. All times are UTC.</p>
<section class="stale verdict warn" role="alert"><span class="sign" aria-hidden="true">?</span><div><strong>This page is stale</strong>
<p>Its last check was <span class="age"></span>, so it does not show whether signing works now. Run <code>thsm status</code>.</p></div></section>
<section id="verdict" class="verdict ${kind}" aria-label="Verdict"><span class="sign" aria-hidden="true">${sign}</span>
<div><strong>${title}</strong><p>${untrusted(details.join("; "))}</p></div></section>
${status && tiles(status, snapshot.samples)}
${warningsSection(findings)}
${status && [keysSection(status.margins), machinesSection(status, timeMs), deadlinesSection(status, timeMs), approvalsSection(status), eventsSection(status)]}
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

function tile(name: string, value: Content, remark: string, curve: readonly number[] = []): Html {
  return markup`<div><dt>${name}</dt><dd>${value}<small>${remark}</small>${curve.length > 1 ? sparkline(curve) : ""}</dd></div>`;
}

function reserveTile(name: string, { present, total, spare }: Reserve): Html {
  const remark =
    spare === undefined ? "" : spare < 0 ? `${-spare} more needed` : `${spare || "none"} may fail`;
  return tile(name, `${present ?? "?"} of ${total}`, remark);
}

function tiles(status: ClusterStatus, samples: readonly Sample[]): Html {
  const { standing, margins } = status;
  const { rate, latencyMs } = sampleOf(status);
  const failing = margins.filter(({ spare }) => spare < 0).length;
  return markup`<dl class="tiles">${[
    reserveTile("Nodes", standing.nodes),
    reserveTile("NATS servers", standing.servers),
    tile(
      "Keys",
      count(margins.length),
      failing === 0
        ? `${count(margins.filter(isBackedUp).length)} with a backup`
        : `${count(failing)} lack nodes`,
    ),
    tile(
      "Signing rate",
      `${count(rate)}/s`,
      "on the busiest node",
      samples.map((one) => one.rate),
    ),
    tile(
      "Latency",
      latencyMs === undefined ? "–" : duration(latencyMs),
      "of the latest answers",
      samples.flatMap((one) => one.latencyMs ?? []),
    ),
  ]}</dl>`;
}

function warningsSection(findings: readonly StatusFinding[]): Content {
  if (findings.length === 0) return "";
  const items = findings
    .slice(0, mostWarnings)
    .map(
      ({ code, text }) => markup`<li><span class="tag warn">${code}</span> ${untrusted(text)}</li>`,
    );
  const more =
    findings.length > mostWarnings
      ? markup`<li><code>thsm status</code> shows ${findings.length - mostWarnings} more.</li>`
      : "";
  return markup`<section id="warnings"><h2>Warnings</h2><ul>${items}${more}</ul></section>`;
}
