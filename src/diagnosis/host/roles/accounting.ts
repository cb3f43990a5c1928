/** @module Shows in the doctor, and so in every host's status, that the accounting for KSKs has open findings or has stopped. */
import { isStopped, readKskReport } from "../../../audit/accounting/ksk-report.js";
import { asOwner, type Owner } from "../../../process/users.js";
import type { DoctorRun } from "../doctor-run.js";
import { publicly } from "../public-text.js";

export async function checkAccounting(
  run: DoctorRun,
  owner: Owner,
  auditorFile: string,
): Promise<void> {
  const report = await asOwner(owner, () => readKskReport(auditorFile));
  const findings = report?.findings ?? [];
  const open = findings.filter((one) => !isStopped(one));
  const codes = [...new Set(open.map(({ code }) => code))].join(", ");
  run.facts.checked.add(codes);
  if (open.length > 0) {
    const text = publicly`the accounting for KSKs has open findings, which thsm audit ksk shows on the auditor's host: ${codes}`;
    run.report("KSK_FINDING", text, "thsm audit ksk");
  }
  if (findings.some(isStopped)) {
    const text = publicly`the accounting for KSKs has checked no request for five minutes, or has never run, so a stray signature could stay unnoticed. The log of thsm-monitor.service has the cause`;
    run.reportAs("ksk-unchecked", "KSK_FINDING", text, "systemctl status thsm-monitor");
  }
}
