/** @module Asks Knot's own tools for its configuration, so that included files, catalogs and its database count as they do for Knot. */
import { configFlag, Control } from "../../../knot/control.js";
import type { KnotSettings } from "../../../knot/settings.js";
import { statOf } from "../../../base/process/trust.js";
import { userNamed } from "../../../base/process/users.js";
import type { DoctorRun } from "../doctor-run.js";
import { edit, runAs, shellQuote } from "../fix-commands.js";
import { publicly } from "../public-text.js";
import { findProcesses } from "../services/processes.js";

/** Without an argument, knotd prefers its configuration database to the file. */
export function usualKnotConfig(): string {
  return statOf("/var/lib/knot/confdb/data.mdb")?.size
    ? "/var/lib/knot/confdb"
    : "/etc/knot/knot.conf";
}

/** What the packaged Knot runs with, or would start with. */
export async function installedKnotConfig(): Promise<string> {
  const all = await findProcesses("knotd");
  return (
    all.find(({ user }) => user.uid === userNamed("knot")?.uid)?.configFile ?? usualKnotConfig()
  );
}

/** Undefined if Knot could not be asked. */
export async function exportSettings(path: string, run: DoctorRun): Promise<string | undefined> {
  const { text, errors } = await Control.ofConfig(path).attempt("conf-export");
  // The first error names the included file.
  const [why] = errors;
  if (why === undefined) return text;
  const check = `${runAs()}knotc ${configFlag(path)} ${shellQuote(path)} conf-check`;
  if (why.startsWith("config"))
    run.report(
      "SETTING_WRONG",
      publicly`Knot rejects ${path}: ${why}`,
      `${edit(path)} && ${check}`,
    );
  else run.report("UNCHECKED", publicly`could not ask Knot for ${path}: ${why}`, check);
  return undefined;
}

/** The file in which Knot logs most about its zones, and whether any log has their successful loads. */
export function findLog(settings: KnotSettings): {
  file: string | undefined;
  logsSuccess: boolean;
} {
  const targetsAt = (levels: RegExp): string[] =>
    [...settings.section("log")].flatMap(([target, entry]) =>
      levels.test(`${entry.get("zone")} ${entry.get("any")}`) ? target : [],
    );
  const verbose = targetsAt(/info|debug/);
  const targets = verbose.length > 0 ? verbose : targetsAt(/notice|warning|error/);
  return { file: targets.find((one) => one.startsWith("/")), logsSuccess: verbose.length > 0 };
}
