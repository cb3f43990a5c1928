/**
 * `thsm audit archive`: adds the new entries to the auditor's archive, so that the agents can trim the streams.
 *
 * @module
 */
import {
  formatFinding,
  formatSummary,
  type ArchiveRun,
  type BackupsKept,
} from "../../audit/index.js";
import {
  type ArchiveOptions,
  archiveOnce,
  hasFailed,
  repeatArchiving,
} from "../../admin/auditing/archive.js";
import { jobsOf, auditorFlag, jobsFlag } from "./source.js";
import { command, type Result, type Row } from "../row.js";
import { durationFlag } from "../flags.js";
import { print } from "../run.js";
import { presentLines } from "../../base/util/lists.js";

export const auditArchive: Row = command({
  description: "add new entries to this auditor's archive, so that the streams can be trimmed",
  flags: {
    ...jobsFlag,
    ...auditorFlag,
    "--archive <dir>": "the archive (default: archive in auditor.toml)",
    "--now": "archive, and audit the whole archive, even if nothing is due",
    "--import <dir...>":
      "first copy these exports of earlier rotations, or another auditor's segments, into the archive",
    "--every <duration>": durationFlag(
      "repeat at this interval until stopped, in place of a timer",
      "seconds",
      1,
      86_400,
    ),
    "--metrics <file>": {
      help: "write each audit's result to this file as Prometheus metrics",
      writes: "file",
    },
  },
  help: `
A timer runs this command every minute. Once a day, and whenever new entries
take 15 % of a stream, it exports them as a segment, reads that back, and hands
a signed receipt to the agents of the NATS servers. The agents trim only entries
that every archiving auditor has. Once a day, the command also audits the new
segments, and once a week the whole archive. Findings do not stop archiving.

The command saves each segment's checkpoint in the archive's folder checkpoints,
and each audit compares the requests with all files there. If an audit reports
missing messages, the command repeats it when late messages arrive.

If the roster turns backup copies on, each run also asks the clients for the key
backups that this auditor lacks, and stores them in its backupDirectory.

The command does nothing unless the roster marks this auditor as archiving. If
it is interrupted, run it again. See docs/operate/storage.md.`,
  exitCodes: {
    2: "archiving or copying failed, or no agent stored the receipt",
    3: "the latest audit of the archive had findings",
  },
  async run(flags, context) {
    const once = (next: ArchiveOptions): Promise<ArchiveRun> =>
      archiveOnce(next, jobsOf(flags.jobs), context.progress).finally(() =>
        context.endProgress("ended"),
      );
    if (flags.every === undefined) return resultOf(await once(flags));
    // A run may end at any instant. The first process of a container has no default handlers.
    for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => process.exit(0));
    for await (const run of repeatArchiving(flags, flags.every, once)) {
      if (context.quiet !== true || run.findings > 0 || hasFailed(run))
        print({ ...context, quiet: false }, resultOf(run));
    }
    return {};
  },
});

function resultOf(run: ArchiveRun): Result {
  return {
    value: { version: 1, ...run },
    text: describeRun(run),
    isClean: run.findings === 0,
    hasFailed: hasFailed(run),
  };
}

const receiptTexts = {
  stored: "its receipt is on THSM_KEY",
  deferred: "a later run hands over its receipt, because the agents take only a few per day",
  "no-room":
    "THSM_KEY HAS NO ROOM FOR ITS RECEIPT, so the agents trim without storing it: run thsm agent set --key-storage SIZE on each NATS server",
  unanswered:
    "NO AGENT STORED ITS RECEIPT, so nothing more is trimmed: check the log of thsm-agent on the NATS servers",
} as const;

function describeRun({
  outcome,
  segment,
  receipt = "unanswered",
  audit,
  findings,
  backups,
}: ArchiveRun): string {
  if (outcome === "not-archiving")
    return "nothing to do: no roster marks this auditor as archiving";
  const lines = [
    `${outcome === "archived" ? "wrote" : "nothing is due after"} ${segment}; ${receiptTexts[receipt]}`,
  ];
  if (audit?.fromSegment !== undefined)
    lines.push(`the audit from segment ${audit.fromSegment} on is clean: --now audits all`);
  else if (audit !== undefined)
    lines.push(...audit.findings.map(formatFinding), formatSummary(audit.summary).trimEnd());
  else if (findings > 0)
    lines.push(`the latest audit had ${findings} findings: add --now to audit again`);
  return [...lines, ...(backups ? describeBackups(backups) : [])].join("\n");
}

function describeBackups({ directory, copied, lacking = 0, error }: BackupsKept): string[] {
  return presentLines([
    copied > 0 && `backups copied to ${directory}: ${copied}`,
    lacking > 0 && `current backups that no client has sent: ${lacking}`,
    error !== undefined && `CANNOT KEEP THE BACKUPS in ${directory}: ${error}`,
  ]);
}
