/** @module The backup files on a client's or an auditor's host. */
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { listBackups } from "../../../keys/custodians/backup-directory.js";
import { readBackupFile } from "../../../keys/custodians/joint-backup.js";
import { readSavedFile } from "../../../keys/custodians/saved-file.js";
import { HsmError } from "../../../base/errors.js";
import type { DoctorRun } from "../doctor-run.js";
import { restore } from "../fix-commands.js";

/** After this time, a light run leaves the unread files to the next one. */
const lightMs = 5000;
const newestBackups = 100;

/** Notes the files' hashes for the member's report, so that status can count them, unless the directory cannot be read. */
export async function noteCopies(run: DoctorRun, name: string, directory: string): Promise<void> {
  const signal = run.isLight ? AbortSignal.timeout(lightMs) : undefined;
  const listing = await listBackups(directory, signal).catch(() => undefined);
  if (listing !== undefined) run.facts.copies.set(name, listing);
}

/** Follows `noteCopies`, and checks only each file's form. `thsm backup verify` also compares it with the key's record. */
export async function checkBackups(run: DoctorRun, name: string, directory: string): Promise<void> {
  run.recordCheck(`the backups in ${directory}`);
  const newest = run.facts.copies.get(name)?.copies.slice(0, newestBackups) ?? [];
  const names = run.isLight
    ? newest.map((one) => one.name)
    : await readdir(directory).catch(() => []);
  for (const file of names
    .filter((one) => one.endsWith(".backup"))
    .map((one) => join(directory, one))) {
    try {
      readBackupFile(await readSavedFile(file, "backup"));
    } catch (error) {
      // Custodians and administrators may have made the files inaccessible on purpose.
      if (!(error instanceof HsmError)) continue;
      const text = `${file} cannot restore its key: ${error.message}. Put back a copy, or create a new backup (docs/keys/backup.md)`;
      run.report("BACKUP_DAMAGED", text, restore(file));
    }
  }
}
