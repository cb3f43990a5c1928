/**
 * `thsm audit rotate`: exports and verifies the audit log, and then purges the exported entries.
 *
 * @module
 */
import { type Command } from "commander";
import { formatFinding } from "../../audit/index.js";
import { integerBetween, parseList } from "../parse.js";
import { printMessage } from "../../process/terminal.js";
import { type RotateFlags, rotateInto } from "../../procedures/auditing/rotate.js";
import { jobsOf, withArithmetic, withSource, type ArithmeticFlags } from "./source.js";
import { print, type GlobalOptions } from "../context.js";
import { showProgress } from "../progress.js";
import { durationOption } from "../spellings.js";

export function addRotateCommand(program: Command, audit: Command): void {
  withArithmetic(withSource(audit.command("rotate"), { liveOnly: true }))
    .description(
      "free space in the streams: export and verify the audit log, then purge old entries",
    )
    .argument(
      "<target>",
      "directory for the export; to resume an interrupted rotation, specify the same one",
    )
    .option("--provisioner <file>", "provisioner.toml (default: the one in --dir)")
    .option(
      "--operator <file>",
      "operator.toml (default: the one in --dir, or $THSM_OPERATOR_CONFIG)",
    )
    .addOption(
      durationOption(
        "--keep",
        "keep entries that are at most this much older than the newest one",
        "hours",
        0,
        1_000_000,
      ).default(24),
    )
    .option(
      "--keep-messages <n>",
      "keep at least this many entries in each stream, regardless of age",
      integerBetween(0, 999_999_999_999),
      1000,
    )
    .option(
      "--without <node...>",
      "do not keep requests for these nodes, which are permanently lost or cannot sign checkpoints",
      parseList,
    )
    .option(
      "--accept-findings",
      "rotate even if the audit has findings; the export preserves the evidence",
    )
    .addHelpText(
      "after",
      `
Purges exported entries from THSM_REQ, THSM_SHARE and THSM_AUDIT. THSM_KEY is
never purged, and signing continues meanwhile. The operator signs an event in
THSM_AUDIT that records the purged entries and the digest of the export's
manifest.

Keep every export. Pass the earlier exports with --with, both to this command
and to thsm audit verify. Without them, the audit reports AUDIT_SEQUENCE_GAP.

A cluster with an archiving auditor needs no rotation. By default, the
provisioner may not change streams: see docs/install/older-clusters.md.

Example, with the directories of all three roles on one machine:
  thsm audit rotate /archive/2026-11 --with /archive/2026-05 \\
    --as /etc/thsm-auditor/auditor.toml \\
    --provisioner ./cluster/provisioner/provisioner.toml \\
    --operator /etc/thsm-operator/operator.toml

Exit codes:
  0  the rotation is complete
  1  usage error
  2  the rotation failed
  3  the audit has findings, and nothing was purged`,
    )
    .action(async (target: string, flags: RotateFlags & ArithmeticFlags, command: Command) => {
      if (flags.offline !== undefined || flags.server !== undefined) {
        command.error(
          "error: thsm audit rotate purges the cluster's streams, so it cannot be used with --offline or --server",
        );
      }
      const progress = showProgress();
      const rotation = await rotateInto(target, {
        ...flags,
        threads: jobsOf(flags.jobs),
        onProgress: (text) => progress.update(text),
        onFinding: (finding) => printMessage(formatFinding(finding)),
      }).catch((error: unknown) => {
        progress.end("failed");
        throw error;
      });
      if (rotation === undefined) {
        progress.end("the audit log is NOT clean: nothing was purged");
        process.exitCode = 3;
        return;
      }
      progress.end(`rotated into ${target}`);
      const { streams, recorded } = rotation;
      const text = streams.map(
        ({ stream, first, dropped, heldBy }) =>
          `${stream}: ${dropped} entries purged, now starts at entry ${first} (limited by ${heldBy})`,
      );
      if (recorded !== undefined) text.push(`recorded as entry ${recorded} of THSM_AUDIT`);
      print(program.opts<GlobalOptions>(), rotation, text.join("\n"));
    });
}
