/** @module The auditor.toml that a command uses if no flag names one. */
import { existsSync } from "node:fs";

const installed = "/etc/thsm-auditor/auditor.toml";

export function defaultAuditorConfig(): string | undefined {
  return process.env["THSM_AUDITOR_CONFIG"] ?? (existsSync(installed) ? installed : undefined);
}
