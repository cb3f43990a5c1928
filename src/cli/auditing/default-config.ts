/** @module The auditor.toml that a command uses if no flag names one. */
import { installedConfig } from "../../deployment/layouts.js";

export function defaultAuditorConfig(): string | undefined {
  return process.env["THSM_AUDITOR_CONFIG"] ?? installedConfig("auditor");
}
