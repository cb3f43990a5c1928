/**
 * The report's sections on failures and on the growth of the streams.
 *
 * @module
 */
import { keptStreams } from "../../../audit/index.js";
import { sparkline } from "../../../base/html/charts.js";
import { bytes, minute } from "../../../base/util/format.js";
import type { Content, Html } from "../../../base/html/markup.js";
import { code, section } from "../../../base/html/parts.js";
import type { Report } from "./report.js";
import { table } from "../../../base/html/table.js";

export function failuresSection({ statistics }: Report): Html {
  const { blames, refusals, failures, clearings } = statistics;
  const parts = [
    table(
      "Misbehaviour reported by clients. A “culprit” is proven by signed messages, unless a finding contradicts the report. The entries are in the stream THSM_AUDIT.",
      ["Node", "Verdict", "Code", "#Count", "Reported by", "Latest report", "Entries"],
      blames
        .values()
        .map((one) => [
          one.node,
          one.verdict,
          one.code,
          one.count,
          one.client,
          one.text,
          code(one.first === one.last ? one.first : `${one.first}…${one.last}`),
        ]),
    ),
    table(
      "Nodes cleared by an operator. The entries are in the stream THSM_AUDIT.",
      ["Node", "Operator", "Time", "Reason", "Entry"],
      clearings.map(({ node, operator, time, reason, seq }) => [
        node,
        operator,
        minute(time),
        reason,
        code(seq),
      ]),
    ),
    table(
      "Refusals by nodes. The entries are in the stream THSM_SHARE.",
      ["Code", "Node", "#Count", "Latest reason", "Entry"],
      codes(refusals),
    ),
    table(
      "Failed requests. The entries are in the stream THSM_AUDIT.",
      ["Code", "Client", "#Count", "Latest reason", "Entry"],
      codes(failures),
    ),
  ];
  return section(
    "failures",
    "Misbehaviour, refusals and failures",
    parts,
    "No node was reported, and no request was refused or failed.",
  );
}

function codes(tally: Report["statistics"]["refusals"]): Content[][] {
  return tally.values().map((one) => [code(one.code), one.by, one.count, one.text, code(one.seq)]);
}

export function streamsSection({ summary, statistics }: Report): Html {
  const hours = statistics.hours.values().toSorted((one, other) => one.startMs - other.startMs);
  return section(
    "streams",
    "Streams",
    table(
      `Growth of ${summary.earlier ? "the entries that were read" : "the whole audit log"}, by the NATS server's clock. Sizes count message payloads only.`,
      ["Stream", "#Messages", "#Entries", "#Size", "#Per message", "Growth"],
      keptStreams.map((stream) => {
        const { messages, first, last } = summary.streams[stream];
        let sum = 0;
        const grown = hours.map((hour) => (sum += hour.bytes[stream]));
        return [
          code(stream),
          messages,
          `${first}–${last}`,
          bytes(sum),
          messages === 0 ? "" : bytes(Math.round(sum / messages)),
          sparkline(sample([0, ...grown])),
        ];
      }),
    ),
  );
}

/** Returns at most 200 evenly spaced values, including the last. */
function sample(values: readonly number[]): number[] {
  const step = Math.ceil(values.length / 200);
  return values.filter((_, index) => (values.length - 1 - index) % step === 0);
}
