/** @module `thsm audit zone`: a signed zone against the log. */
import type { Command } from "commander";
import { auditZone, formatZoneReport } from "../audit/index.js";
import {
  jobsOf,
  tellVerified,
  withArithmetic,
  withHistory,
  withSource,
  type ArithmeticFlags,
  type SourceFlags,
} from "./audit-source.js";
import { print, type GlobalOptions } from "./context.js";
import { showProgress } from "./progress.js";

/** The zone has signatures that are not recorded. */
const found = 3;

export function addZoneCommand(program: Command, audit: Command): void {
  withArithmetic(withSource(audit.command("zone")))
    .description("check that every RRSIG of a signed zone is recorded in the audit log")
    .argument("<file>", "the signed zone file, with its RRSIG and DNSKEY records")
    .addHelpText(
      "after",
      `
Checks the RRSIGs of RSA (algorithms 5, 7, 8 and 10), ECDSA P-256 (13) and
Ed25519 (15). Such an RRSIG is a finding if the audit log does not have its
signature, even if the key is not one of the cluster's. RRSIGs of other
algorithms are only counted.

For each key, the command also counts failed requests, and recorded signatures
that are not in the zone, such as those that have since been replaced.

The command does not check that an RRSIG matches the RRset in the zone. Use a
DNSSEC validator for that.

Examples:
  knotc zone-flush example.org +outdir /tmp/zones
  thsm audit zone /tmp/zones/example.org.zone
  thsm audit zone --offline /archive/2026-11-22 example.org.signed --json

Exit codes:
  0  every checked signature is recorded and valid
  1  usage error
  2  the zone file or the audit log could not be read
  3  at least one signature is not recorded, or is invalid`,
    )
    .action(async (file: string, flags: SourceFlags & ArithmeticFlags) => {
      await withHistory(flags, async ({ source, cluster }) => {
        const progress = showProgress();
        const report = await auditZone(file, source, cluster, {
          threads: jobsOf(flags.jobs),
          onProgress: tellVerified(progress),
        });
        const isClean = report.findings.length === 0;
        progress.end(isClean ? "every signature is recorded" : "NOT every signature is recorded");
        print(program.opts<GlobalOptions>(), report, formatZoneReport(report));
        process.exitCode = isClean ? 0 : found;
      });
    });
}
