/** @module The report's table of the audit's checks, each with its result. */
import { count, counted } from "../../../base/util/format.js";
import { markup, tag, type Content, type Html } from "../../../base/html/markup.js";
import { code, section } from "../../../base/html/parts.js";
import { table } from "../../../base/html/table.js";
import type { Report } from "./report.js";

/** `codes` matches the findings and notes that belong to the check, unless an earlier check has them. */
type Check = readonly [codes: RegExp, claim: string, isPartial: boolean];

function checksOf({ summary, statistics, isRecombined }: Report): Check[] {
  const { keys, sessions, requests, results, signaturesValid, signaturesRecombined } = summary;
  const messages = Object.values(summary.streams).reduce((sum, one) => sum + one.messages, 0);
  const lacksEntries = summary.notJudged + summary.inFlight > 0;
  const lacksSignatures = summary.notVerified > 0;
  return [
    [
      /BAD_(SIGNATURE|MESSAGE)|UNKNOWN_(SENDER|EVENT)/,
      `${counted(messages, "message")}: every one is well formed, is on the correct subject, and is signed by the member that it names.`,
      false,
    ],
    [
      /SEQUENCE|EVICTED|NOT_READ|OVERTAKEN|ROLLED|EXPORT|ARCHIVE|TRIMMED|ROTATED|CHECKPOINT|INCONSISTENT/,
      "Every stream starts at entry 1, has no gaps, and contradicts no checkpoint or copy.",
      false,
    ],
    [
      /_CHAIN_/,
      "In the hash chain of every node and session, each message links to the previous one.",
      lacksEntries,
    ],
    [
      /AUDIT_(KEY|ROSTER)_/,
      `${counted(keys, "key")}: every life-cycle event and roster change is authorised, and every activation has a test signature.`,
      lacksEntries,
    ],
    [
      /WRONG_SIGNATURE|RESULT_NOT_JUDGED/,
      `Every signature verifies under its public key. Together with the test signatures of new keys, which the other figures omit, ${statistics.decryptions === 0 ? "" : "and with the decryptions, "}${count(signaturesValid)} are valid. ${isRecombined ? `${count(signaturesRecombined)} were recombined from the recorded shares` : "They were not recombined from their shares"}.`,
      lacksSignatures,
    ],
    [
      /./,
      `${counted(sessions, "session")}, ${counted(requests, "request")}, ${counted(results, "result")}, ${counted(statistics.tests, "key test")}, ${counted(statistics.explanations, "request")} for share proofs: every session is complete, every answer is valid and matches its request, and every result matches its answers.`,
      lacksEntries || lacksSignatures,
    ],
  ];
}

/** The notes which mean that the audit has left something out. */
const omission = /_NOT_(READ|JUDGED|COMPARED)|TRIMMED|ROTATED|RESTARTED|UNKNOWN_EVENT/;

export function checksSection(report: Report): Html {
  const { summary, scope, codes } = report;
  const checks = checksOf(report);
  const rows = checks.map((check): Content[] => {
    const [, claim, isPartial] = check;
    const own = (all: ReadonlySet<string>): string[] =>
      [...all].filter((one) => checks.find(([pattern]) => pattern.test(one)) === check);
    const [failed, known] = [own(codes.finding), own(codes.acknowledged)];
    const omitted = own(codes.note).filter((one) => omission.test(one));
    const result =
      failed.length > 0
        ? tag("bad", "✕ failed")
        : known.length > 0
          ? tag("warn", "! acknowledged")
          : isPartial || omitted.length > 0
            ? tag("warn", "! incomplete")
            : tag("good", "✓ passed");
    return [result, claim, [...failed, ...known, ...omitted].map((one) => [code(one), " "])];
  });
  const filtered =
    scope.length === 0
      ? ""
      : ` Messages, keys, sessions, requests and results are counted in ${summary.earlier ? "the entries that were read" : "the whole audit log"}. The outcomes omit what the filters exclude: ${count(summary.outOfScope)} of the findings and notes.`;
  return section("checks", "What was checked", [
    table(
      `The properties that the audit checks.${filtered}`,
      ["Outcome", "Property", "Codes"],
      rows,
    ),
    markup`<p>An audit detects a truncated audit log only by comparing it with an earlier audit or a checkpoint.
It cannot detect a signature that colluding nodes, or the holder of a whole key, produced without recording it.</p>`,
    table(
      "Head of each node's hash chain. Save these hashes: the audit log must still contain them later.",
      ["Node", "#Messages", "Hash of the newest message"],
      summary.chainHeads.map(({ node, n, hash }) => [
        node,
        n,
        markup`<code class="hash">${hash}</code>`,
      ]),
    ),
  ]);
}
