/** @module Brings the next machine report forward while a host's state is likely to change. */
import { uptime } from "node:os";
import { reportTimer } from "../deployment/layouts.js";
import type { WarningCode } from "../health/findings.js";
import type { Publication } from "../health/host-report.js";
import { runProgram } from "../base/process/run-program.js";
import { findProgram } from "../base/process/find-program.js";

/** These do not affect signing yet, and may last for weeks. */
const lasting: readonly WarningCode[] = [
  "machine-fault",
  "unit-fault",
  "certificate-ends",
  "agent-warning",
  "knot-setup",
  "ds-awaited",
  "ksk-finding",
  "ksk-unchecked",
  "keys-run-out",
];
const bootSeconds = 180;

export function isUnsettled(
  publications: readonly Publication[],
  upSeconds: number = uptime(),
): boolean {
  return (
    upSeconds < bootSeconds ||
    publications.some(
      ({ report, error }) =>
        error !== undefined ||
        report.findings.some(({ code }) => !lasting.some((one) => one === code)),
    )
  );
}

/** The timer fires soon after its start. One that an administrator has stopped stays so. */
export async function reportSoon(): Promise<void> {
  const systemctl = findProgram("systemctl");
  if (systemctl !== undefined && process.geteuid?.() === 0)
    await runProgram(systemctl, ["--no-block", "try-restart", reportTimer]);
}
