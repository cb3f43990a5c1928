/** @module `thsm ceremony audit`: writes the transcript of a statement, and compares it with an SKR. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import {
  compareSkr,
  keyOfStatement,
  transcriptWith,
  auditStatements,
  type SkrComparison,
} from "../../audit/index.js";
import { HsmError } from "../../base/errors.js";
import { oneLine } from "../../base/util/one-line.js";
import { readStatementFile, writePublicFile } from "../../admin/ceremony/directory.js";
import { readKeyFile } from "../../admin/ceremony/files.js";
import { alignColumns } from "../../base/util/columns.js";
import { counted } from "../../base/util/format.js";
import { evidenceOf, rrsigRows, rrsigTitles } from "../../admin/auditing/views/transcript-text.js";
import { auditLines, summaryLines } from "./statements.js";
import { command, type Row } from "../row.js";
import { jobsFlag, openLog, sourceFlags, verifyOptions } from "./source.js";

export const ceremonyAudit: Row = command({
  description: "write the transcript of a ceremony or guard, and compare it with an SKR",
  args: { "<id>": "the statement's id, or its first digits" },
  flags: {
    ...sourceFlags,
    ...jobsFlag,
    "--out <dir>": { help: "write the transcript to this directory (required)", required: true },
    "--skr <file>": "report how this signed key response differs from the transcript",
  },
  help: `
Audits the statement's key. Writes the statement, its guard, the approvals and
vetoes, and each RRSIG with its request and nodes. ssh-keygen can verify the
approvals without thsm.`,
  exitCodes: {
    3: "at least one finding or difference",
  },
  config: "unused",
  async run(flags, context) {
    const id = flags.id.replaceAll(" ", "").toLowerCase();
    const file =
      flags.skr === undefined ? undefined : await readKeyFile(flags.skr, "SignedKeyResponse");
    const earlier = join(flags.out, "statement.txt");
    if (existsSync(earlier) && !(await readStatementFile(earlier)).id.startsWith(id))
      throw new HsmError(
        "ERR_CONFLICT",
        `${flags.out} has the transcript of another statement: specify a new directory`,
      );
    const { source, cluster } = await openLog(flags, context);
    const key = await keyOfStatement(source, cluster, id);
    const audited = await auditStatements(source, cluster, key, verifyOptions(flags, context));
    const { findings, isPartial, earlier: relied } = audited;
    const transcript = transcriptWith(audited.transcripts, id);
    const skr = file && compareSkr(transcript, file);
    const { files, commands } = evidenceOf(transcript);
    const value = {
      version: 1,
      ...transcript,
      skr,
      findings,
      isPartial,
      earlier: relied,
      commands,
    };
    const summary = [
      ...summaryLines(transcript),
      "",
      ...auditLines(audited),
      ...(skr === undefined ? [] : skrLines(skr)),
      "",
    ];
    const rows = rrsigRows(transcript);
    const rrsigs = rows.length === 0 ? [] : [...alignColumns([[...rrsigTitles], ...rows]), ""];
    files.set("transcript.json", `${JSON.stringify(value, undefined, 2)}\n`);
    files.set(
      "transcript.txt",
      [...summary, ...rrsigs, "To verify the files in this directory, run:", ...commands, ""].join(
        "\n",
      ),
    );
    for (const [name, text] of files) await writePublicFile(join(flags.out, name), text);
    const wrote = `Wrote the transcript to ${oneLine(flags.out)}. To verify it, run in that directory:`;
    const isClean = audited.open + (skr?.differences.length ?? 0) === 0;
    return { value, text: [...summary, wrote, ...commands], isClean };
  },
});

function skrLines({ matched, differences, otherKeys }: SkrComparison): string[] {
  return [
    ...differences.map((text) => oneLine(`DIFFERENCE ${text}`)),
    `The SKR has ${counted(matched, "matching RRSIG")} and ${counted(differences.length, "difference")}.`,
    ...otherKeys.map(
      (tag) =>
        `NOT CHECKED: what key ${tag} has signed. Compare the SKR with that key's statement too.`,
    ),
  ];
}
