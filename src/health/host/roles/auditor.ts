/** @module An auditor's own machine: its archive, its copies of the backups, and the accounting for KSKs. */
import { existsSync } from "node:fs";
import { isStopped, readKskReport } from "../../../audit/accounting/ksk-report.js";
import { keptBackupsOf, type MemberConfig } from "../../../streams/members/member.js";
import type { DoctorRun } from "../doctor-run.js";
import { checkSpace } from "../files/directories.js";
import { publicly } from "../public-text.js";
import { noteCopies } from "./backups.js";

export async function checkAuditor(
  run: DoctorRun,
  path: string,
  config: MemberConfig,
): Promise<void> {
  if (config.archive !== undefined) {
    const kept = keptBackupsOf(config, config.archive);
    // The first run of the timer creates the directories.
    for (const directory of [config.archive, kept].filter(existsSync))
      await run.check(directory, () => checkSpace(run, directory));
    await noteCopies(run, config.name, kept);
  }
  await run.check("the accounting for KSKs", () => checkAccounting(run, path));
}

export async function checkAccounting(run: DoctorRun, auditorFile: string): Promise<void> {
  const findings = (await readKskReport(auditorFile))?.findings ?? [];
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
