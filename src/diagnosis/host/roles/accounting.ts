/** @module Shows an open finding of the accounting for KSKs in the doctor, and so in every host's status. */
import { readKskReport } from "../../../audit/accounting/ksk-report.js";
import { asOwner, type Owner } from "../../../process/users.js";
import type { DoctorRun } from "../doctor-run.js";
import { publicly } from "../public-text.js";

export async function checkAccounting(
  run: DoctorRun,
  owner: Owner,
  auditorFile: string,
): Promise<void> {
  const report = await asOwner(owner, () => readKskReport(auditorFile));
  const codes = [...new Set(report?.findings.map(({ code }) => code))].join(", ");
  if (codes === "") return;
  run.facts.checked.add(codes);
  const text = publicly`the accounting for KSKs has open findings: ${codes}`;
  run.report("KSK_FINDING", text, "thsm audit ksk");
}
