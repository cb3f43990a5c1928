/**
 * `thsm audit zone`: checks a signed zone against the audit log.
 *
 * @module
 */
import { auditZone, formatZoneReport } from "../../audit/index.js";
import { collect } from "../parse.js";
import { command, type Row } from "../row.js";
import { jobsFlag, openLog, sourceFlags, verifyOptions } from "./source.js";

export const auditZoneFile: Row = command({
  description: "check that every RRSIG of a signed zone is recorded in the audit log",
  args: { "<file>": "the signed zone file, with its RRSIG and DNSKEY records" },
  flags: {
    ...sourceFlags,
    ...jobsFlag,
    "--foreign-keys <file>": {
      help: "accept signatures that verify under the DNSKEY records in this file, such as an offline KSK (repeatable)",
      parse: collect,
    },
  },
  help: `
Checks the RRSIGs of RSA (algorithms 5, 7, 8 and 10), ECDSA (13 and 14) and
Ed25519 (15). Such an RRSIG is a finding if the audit log does not have its
signature, unless it verifies under one of the --foreign-keys. For ECDSA and
Ed25519, only foreign signatures of DNSKEY, CDS and CDNSKEY RRsets can be
verified. RRSIGs of other algorithms are only counted.

An imported key's RRSIGs from before the switch to the cluster cannot be in the
log. An unrecorded RRSIG of such a key is reported as not checked, unless its
inception is after the cluster's first signature with that key. Anyone with a
copy of the key can backdate an RRSIG, so the zone passes only when it has none
of them: replace them, for example with knotc zone-sign.

The file may be the output of dig or kdig for a complete zone transfer. It may
have any size, but each record is limited to 1 MiB.

The command does not check that an RRSIG matches the RRset in the zone. Use a
DNSSEC validator for that.

Examples:
  knotc zone-flush example.org +outdir /tmp/zones
  thsm audit zone /tmp/zones/example.org.zone`,
  exitCodes: {
    0: "every signature is recorded and valid; 'thsm audit verify' judges the log",
    3: "a signature is not recorded, is invalid, or cannot be checked",
  },
  async run(flags, context) {
    const { source, cluster } = await openLog(flags, context);
    const report = await auditZone(flags.file, source, cluster, {
      foreignKeyFiles: flags.foreignKeys ?? [],
      ...verifyOptions(flags, context),
    });
    const hasFindings = report.findings.length > 0;
    const isClean = !hasFindings && report.uncheckable === 0;
    const ending = isClean
      ? "every signature is recorded"
      : `NOT every signature ${hasFindings ? "is recorded" : "can be checked"}`;
    return { value: report, text: formatZoneReport(report), ending, isClean };
  },
});
