/**
 * The report's statistics on signing: volume, latency, nodes, keys and applications.
 *
 * @module
 */
import { curveWith } from "../../../dns/ecdsa-curves.js";
import { type KeyStatistics, type NodeStatistics } from "../../../audit/index.js";
import { hourMs } from "../../../base/util/durations.js";
import { columnChart, type Column } from "../../../base/html/charts.js";
import { count, counted, day, duration, minute, percent } from "../../../base/util/format.js";
import { untrusted, markup, tag, type Content, type Html } from "../../../base/html/markup.js";
import { keep, quiet, section, tile, when } from "../../../base/html/parts.js";
import { exposureLines } from "../../key/views/attributes.js";
import { type Report, keyIn, namersLines } from "./report.js";
import { table } from "../../../base/html/table.js";

/** Each figure is the total of a table below. */
export function tiles({ statistics }: Report): Html {
  const { requests, signatures, decryptions, failed, open, latency } = statistics;
  const keys = statistics.keys.values();
  const other = decryptions === 0 ? "" : `and ${counted(decryptions, "decryption")}, `;
  return markup`<dl class="tiles">
${tile("Signatures", count(signatures), `${other}in ${counted(requests, "request")}`)}
${tile("Failed requests", count(failed), open === 0 ? "all others have a result" : `${count(open)} more without a recorded result`)}
${tile("Keys that signed", count(keys.filter((one) => one.signatures > 0).length), `of ${statistics.keys.left > 0 ? "the first " : ""}${counted(keys.length, "key")}`)}
${latency.count === 0 ? "" : tile("Median time to sign", duration(latency.percentileMs(0.5)), `99 % within ${duration(latency.percentileMs(0.99))}`)}
</dl>`;
}

export function latencySection({ statistics: { latency, hours, attempts } }: Report): Html {
  const perHour = hours.values().filter(({ signatures }) => signatures > 0);
  if (latency.count === 0 || perHour.length === 0) return markup``;
  const series = columnsOf(perHour.map(({ startMs, signatures }) => [startMs, signatures]));
  const most = series.columns.reduce((one, other) => (other.value > one.value ? other : one));
  const edges = [0, 10, 20, 50, 100, 200, 500, 1000, 2000, 5000, 10_000, Infinity];
  const columns = edges.slice(1).map((to, index): Column => {
    const from = edges[index] ?? 0;
    const label =
      to === Infinity ? `> ${from / 1000} s` : `≤ ${to < 1000 ? `${to} ms` : `${to / 1000} s`}`;
    return { label, value: latency.between(from, to) };
  });
  const parts = [0.5, 0.9, 0.99, 0.999];
  return markup`<section class="pair"><div><h2>Signatures over time</h2>
${columnChart({
  id: "hours",
  title: `Signatures per ${series.unit}`,
  text: `Signatures per ${series.unit}, by the clients' clocks. The peak is ${count(most.value)}, starting at ${most.label}.`,
  columns: series.columns,
})}</div>
<div><h2>Signing latency</h2>
${columnChart({
  id: "latency",
  title: "Requests by duration",
  text: `Time from a request to its verified result. The median is ${duration(latency.percentileMs(0.5))} and the maximum ${duration(latency.longestMs)}.`,
  columns,
})}</div></section>
<section>${table(
    "Latency percentiles as measured by the clients, accurate to 2 %",
    ["Requests", ...parts.map((part) => `#${100 * part} %`), "#Maximum"],
    [
      [
        latency.count,
        ...parts.map((part) => duration(latency.percentileMs(part))),
        duration(latency.longestMs),
      ],
    ],
  )}
${table(
  "Attempts per request. A client makes a further attempt when it needs more nodes.",
  ["Attempts", "#Requests"],
  [...attempts].toSorted(([one], [other]) => one - other),
)}</section>`;
}

export function nodesSection({
  statistics,
  nodes: { culprits, suspects, named, retired },
}: Report): Html {
  const nodes = statistics.nodes.values();
  const reported = statistics.blames.values();
  const statusOf = ({ node, asked, answered }: NodeStatistics): Html => {
    const reports = reported.filter((one) => one.node === node);
    if (culprits.has(node)) return tag("bad", "✗ culprit");
    if (reports.some(({ verdict }) => verdict === "culprit"))
      return tag("warn", "! reported as a culprit");
    if (suspects.has(node) || reports.length > 0) return tag("warn", "! suspect");
    if (named.has(node)) return tag("warn", "! named in a finding");
    if (retired.has(node)) return markup`retired`;
    if (asked > 0 && answered === 0) return tag("warn", "! silent");
    return tag("good", "✓ no problems");
  };
  return section(
    "nodes",
    "Nodes",
    table(
      "Contribution of each node. A signature needs the shares of only k nodes.",
      [
        "Node",
        "Status",
        "#Signatures with its share",
        "#Asked",
        "#Answered",
        "#Unanswered",
        "#Refused",
        "#Starts",
      ],
      nodes.map((one) => [
        one.node,
        statusOf(one),
        one.combined,
        one.asked,
        percent(one.answered, one.asked),
        one.asked - one.answered,
        one.refused,
        one.starts,
      ]),
    ),
  );
}

/** Most clusters never decrypt, and their reports need no column for that. */
function countColumns({ statistics }: Report): {
  titles: string[];
  of: (one: Pick<KeyStatistics, "signatures" | "decryptions" | "failed">) => number[];
} {
  const only = <T>(one: T): T[] => (statistics.decryptions === 0 ? [] : [one]);
  return {
    titles: ["#Signatures", ...only("#Decryptions"), "#Failed"],
    of: ({ signatures, decryptions, failed }) => [signatures, ...only(decryptions), failed],
  };
}

/** An algorithm from a later release is shown by its recorded name. */
function kindOf({ algorithm, bits }: KeyStatistics): string {
  if (algorithm === "rsa") return `RSA ${bits}`;
  if (algorithm === "ed25519") return "Ed25519";
  const curve = curveWith("algorithm", algorithm);
  return curve === undefined ? algorithm : `ECDSA ${curve.name}`;
}

export function keysSection(report: Report): Html {
  const {
    statistics: { keys },
    exposures: byKey,
  } = report;
  const all = keys.values().toSorted((one, other) => other.signatures - one.signatures);
  const namers = new Set(all.flatMap(({ key }) => report.titles.get(key)?.namedBy ?? []));
  const source = namersLines(namers)
    .map((line) => ` ${line}`)
    .join("");
  const left =
    keys.left === 0
      ? ""
      : ` Not listed: ${counted(keys.left, "key")}. Select them with --zone or --key.`;
  const counts = countColumns(report);
  return section("keys", "Keys", [
    table(
      `Signatures by key.${source}${left}`,
      ["Key", "Token", "Algorithm", ...counts.titles],
      all.map((one) => [
        keyIn(report, one),
        one.token,
        [untrusted(kindOf(one)), ", ", keep(`${one.threshold} of ${one.parties.length}`)],
        ...counts.of(one),
      ]),
    ),
    table(
      "Machines that have held each whole key. Custodians can also open a backup without leaving a record.",
      ["Key", "Occasions"],
      all.flatMap(({ key, label }) => {
        const exposures = byKey[key];
        if (exposures === undefined) return [];
        return [[keyIn(report, { key, label }), exposureLines({ exposures }).join("; ")]];
      }),
    ),
  ]);
}

export function usesSection(report: Report): Html {
  const { uses, keys } = report.statistics;
  const counts = countColumns(report);
  const left = uses.left === 0 ? "" : ` Not listed: ${counted(uses.left, "request")}.`;
  const rows = uses
    .values()
    .toSorted((one, other) => one.key.localeCompare(other.key) || other.signatures - one.signatures)
    .map((one) => [
      keyIn(report, keys.get(one.key) ?? { key: one.key, label: "" }),
      one.client,
      one.application ?? quiet("unknown"),
      one.requests,
      ...counts.of(one),
      when(one.first),
      when(one.last),
    ]);
  const caption = `Client names are verified; application names are self-reported.${left}`;
  const titles = ["Key", "Client", "Application", "#Requests", ...counts.titles, "First", "Last"];
  return section(
    "uses",
    "Who signed with which key",
    table(caption, titles, rows),
    "No client requested a signature.",
  );
}

export function livesSection(report: Report): Html {
  const all = report.statistics.keys.values();
  return section(
    "lives",
    "Life cycle of the keys",
    table(
      "The time of each step, its entry in the stream THSM_KEY, and the member",
      [
        "Key",
        "Label",
        "Proposed",
        "Activated",
        "Relabelled",
        "Destroyed or abandoned",
        "Erased by",
      ],
      all.map((one) => [
        keyIn(report, one),
        markup`<code class="hash">${untrusted(one.label)}</code>`,
        step(one, "proposed"),
        step(one, "activated"),
        step(one, "relabelled"),
        [step(one, "destroyed"), step(one, "abandoned")],
        one.life.get("erased") === undefined
          ? ""
          : `${one.life.get("erased")?.by.size} of ${one.parties.length}`,
      ]),
    ),
  );
}

function step(
  { life }: KeyStatistics,
  type: "proposed" | "activated" | "relabelled" | "destroyed" | "abandoned",
): Content {
  const found = life.get(type);
  if (found === undefined) return "";
  const { by, time, seq } = found;
  return [when(time), quiet([` entry ${seq}, `, untrusted([...by].join(", ")), " "])];
}

export function usersSection(report: Report): Html {
  const { applications } = report.statistics;
  const counts = countColumns(report);
  const all = applications.values().toSorted((one, other) => other.signatures - one.signatures);
  const left =
    applications.left === 0
      ? ""
      : ` Not listed: ${counted(applications.left, "session")} of other applications.`;
  return section(
    "applications",
    "Applications",
    table(
      `Requests by application.${left}`,
      ["Application", "Client", "#Sessions", "#Requests", ...counts.titles],
      all.map((one) => [
        one.application,
        one.client,
        one.sessions,
        one.requests,
        ...counts.of(one),
      ]),
    ),
  );
}

const widthsInHours = [1, 3, 6, 12, 24, 168, 720, 8760];
const maxColumns = 96;
const minColumns = 24;

/** Merges hours into wider buckets until the columns fit the chart. */
function columnsOf(hours: readonly (readonly [ms: number, value: number])[]): {
  unit: string;
  columns: Column[];
} {
  const times = hours.map(([ms]) => ms);
  const [first, last] = [Math.min(...times), Math.max(...times)];
  const span = (last - first) / hourMs + 1;
  const width =
    widthsInHours.find((one) => span / one <= maxColumns) ?? Math.ceil(span / maxColumns);
  const widthMs = width * hourMs;
  const end = Math.floor(last / widthMs);
  const start = Math.min(Math.floor(first / widthMs), end - minColumns + 1);
  const sums = new Map<number, number>();
  for (const [ms, value] of hours) {
    const at = Math.floor(ms / widthMs);
    sums.set(at, (sums.get(at) ?? 0) + value);
  }
  const columns = Array.from({ length: end - start + 1 }, (_, index): Column => {
    const ms = (start + index) * widthMs;
    return {
      label: width < 24 ? minute(ms).slice(5) : day(ms),
      value: sums.get(start + index) ?? 0,
    };
  });
  const unit =
    width === 1
      ? "hour"
      : width < 24
        ? `${width} hours`
        : width === 24
          ? "day"
          : `${width / 24} days`;
  return { unit, columns };
}
