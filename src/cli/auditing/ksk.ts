/** @module `thsm audit ksk`: shows what the monitoring service has found about the use of the KSKs. */
import { formatFinding, readKskReport, type KskReport } from "../../audit/index.js";
import { HsmError } from "../../base/errors.js";
import { auditorOf } from "../../admin/auditing/history.js";
import { actingFor } from "../../base/process/service-user.js";
import { counted } from "../../base/util/format.js";
import { oneLine } from "../../base/util/one-line.js";
import { shortId } from "./acknowledge.js";
import { command, type Row } from "../row.js";
import { auditorFlag } from "./source.js";
import { presentLines } from "../../base/util/lists.js";

export const auditKsk: Row = command({
  description: "show the zones' keys, and each use of a KSK that the auditor cannot account for",
  flags: auditorFlag,
  help: `
thsm-monitor.service compares each request for a KSK with the DNSKEY, CDS and
CDNSKEY RRsets that the zones' servers have served. This command prints its
last result. See docs/operate/accounting.md.

Examples:
  thsm audit ksk
  thsm audit acknowledge 3fa94c07d1e2`,
  exitCodes: {
    2: "the service has never run, or its state could not be read",
    3: "there is a finding, or the last check is more than five minutes old",
  },
  async run(flags) {
    const report = await readKskReport(actingFor(auditorOf(flags).configFile));
    if (report === undefined) {
      const text = "the accounting has never run here: start thsm-monitor.service";
      throw new HsmError("ERR_INVALID_CONFIG", text);
    }
    return {
      value: report,
      text: linesOf(report).map(oneLine),
      isClean: report.findings.length === 0,
    };
  },
});

export function linesOf({ checked, findings, zones }: KskReport): string[] {
  return [
    ...zones.flatMap(({ zone, isUnaccounted, servers, silent, keys }) =>
      presentLines([
        isUnaccounted && `${zone} is unaccounted: no server shows a separate KSK`,
        ...keys.map(
          ({ name, firstServed, origin = "is not expected" }) =>
            `${name}, first served at ${firstServed}, ${origin}`,
        ),
        servers.length > 0 && `${zone} has the reported servers ${servers.join(", ")}`,
        silent.length > 0 && `${zone} is not served by ${silent.join(", ")}`,
      ]),
    ),
    ...findings.map((one) => `${shortId(one)} ${formatFinding(one)}`),
    `${counted(zones.length, "zone")}, ${counted(findings.length, "finding")}${checked === undefined ? "" : ` in the requests until ${checked}`}`,
    ...presentLines([
      findings.some(({ code, seq }) => code === "AUDIT_KSK_UNKNOWN_KEY" && seq.length === 0) &&
        "If you have imported exactly these keys, thsm audit acknowledge AUDIT_KSK_UNKNOWN_KEY settles that finding.",
    ]),
    // A stopped service or an unseen zone concerns no request, so there is nothing to investigate.
    ...(findings.every(({ code, seq }) => code === "AUDIT_KSK_UNCHECKED" && seq.length === 0)
      ? []
      : ["Follow docs/repair/incidents.md, “A KSK has signed something unknown”."]),
  ];
}
