/**
 * `thsm audit explain`: traces one signature from its request to its result.
 *
 * @module
 */
import {
  explainSignings,
  formatFinding,
  formatStory,
  isForeign,
  nameQuestion,
  parseQuestions,
  questionsOfZone,
  type Question,
} from "../../audit/index.js";
import { HsmError } from "../../base/errors.js";
import { command, type Row } from "../row.js";
import { jobsFlag, openLog, relianceLines, sourceFlags, verifyOptions } from "./source.js";

export const auditExplain: Row = command({
  description: "show who requested a signature and which nodes produced it, and verify it",
  args: { "<what...>": "a request id, a signature in base64, or RRSIG records" },
  flags: {
    ...sourceFlags,
    ...jobsFlag,
    "--zone <file>": {
      help: "take the RRSIG from this signed zone file; <what> is then NAME TYPE [KEYTAG]",
      repeated: "refuse",
    },
  },
  help: `
The command verifies the messages, the shares and the signature. The times come
from the NATS server and are not authenticated.

Examples:
  thsm audit explain --zone example.org.zone www A
  thsm audit explain "$(dig +dnssec +noall +answer example.org A | grep RRSIG)"
  thsm audit explain "$(base64 -w0 file.sig)"`,
  exitCodes: {
    3: "no client requested the signature, or there are findings",
  },
  async run(flags, context) {
    const questions = await questionsOf(flags.what, flags.zone);
    const { source, cluster } = await openLog(flags, context);
    context.progress("searching the audit log");
    const { stories, otherFindings, unknown, earlier } = await explainSignings(
      source,
      cluster,
      questions,
      verifyOptions(flags, context),
    );
    const unknownLines = unknown.map((one) =>
      isForeign(one)
        ? `${nameQuestion(one)} is not from this cluster, which does not support its algorithm`
        : `no client of the cluster requested this signature: ${nameQuestion(one)} is not in the audit log`,
    );
    const isValidTrace = stories.every(
      ({ findings, signatures }) =>
        findings.every(({ severity }) => severity !== "finding") &&
        signatures.every(({ isValid }) => isValid),
    );
    const isKnown = stories.length > 0 && unknown.every(isForeign);
    return {
      value: { version: 1, stories, otherFindings, unknown, earlier },
      text: [...stories.map(formatStory), ...unknownLines].join("\n\n"),
      notes: [...otherFindings.map(formatFinding), ...relianceLines(earlier)],
      ending: stories.length === 0 ? "not found in the audit log" : "explained",
      isClean: isKnown && isValidTrace && otherFindings.length === 0,
    };
  },
});

async function questionsOf(
  what: readonly string[],
  zone: string | undefined,
): Promise<readonly Question[]> {
  if (zone === undefined) return await parseQuestions(what.join(" "));
  const [owner = "", type = "", tag, more] = what;
  const keyTag = Number(tag ?? 0);
  const isTag = tag === undefined || (/^\d{1,5}$/.test(tag) && keyTag <= 65_535);
  if (type === "" || !isTag || more !== undefined) {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      "with --zone, specify a name, a type and optionally a key tag, for example: www A 12345",
    );
  }
  return await questionsOfZone(zone, { owner, type, ...(tag === undefined ? {} : { keyTag }) });
}
