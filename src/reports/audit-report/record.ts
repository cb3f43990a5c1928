/**
 * The report's sections on failures, on the growth of the streams, and on what was verified.
 *
 * @module
 */
import { keptStreams } from "../../audit/index.js";
import { sparkline } from "../html/charts.js";
import { bytes, count, counted, minute } from "../format.js";
import { markup, type Content, type Html } from "../html/markup.js";
import { code, section } from "../html/parts.js";
import type { Report } from "./report.js";
import { table } from "../html/table.js";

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
      "Growth of the audit log, by the NATS server's clock. Sizes count message payloads only.",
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

export function verifiedSection({ summary, statistics, isRecombined }: Report): Html {
  const { keys, sessions, requests, results, chainHeads, signaturesValid, signaturesRecombined } =
    summary;
  const messages = Object.values(summary.streams).reduce((sum, one) => sum + one.messages, 0);
  return markup`<section><h2>What was verified</h2>
<p>The audit checked the following properties, and reports any violation as a finding.</p>
<ul>
<li>${counted(messages, "message")}: every one is well formed, is on the correct subject, and is signed by the member that it names.</li>
<li>Every stream's sequence numbers start at 1 and have no gaps.</li>
<li>In the hash chain of every node and session, each message links to the previous one.</li>
<li>${counted(keys, "key")}: every life-cycle event comes from an authorised member, and every activation has a test signature.</li>
<li>${counted(sessions, "session")}, ${counted(requests, "request")}, ${counted(results, "result")},
${counted(statistics.tests, "key test")}, ${counted(statistics.explanations, "request")} for share proofs: every answer matches its request, and every result matches its answers.</li>
<li>Every signature verifies under its public key. Together with the test signatures of new keys, which the other figures omit, ${count(signaturesValid)} are valid.
${isRecombined ? `${count(signaturesRecombined)} were recombined from the recorded shares` : "They were not recombined from their shares"}.</li>
</ul>
<p>An audit detects a truncated audit log only by comparing it with an earlier audit or a checkpoint.
It cannot detect a signature that k colluding nodes produced without recording it.</p>
${table(
  "Head of each node's hash chain. Save these hashes: the audit log must still contain them later.",
  ["Node", "#Messages", "Hash of the newest message"],
  chainHeads.map(({ node, n, hash }) => [node, n, markup`<code class="hash">${hash}</code>`]),
)}</section>`;
}
