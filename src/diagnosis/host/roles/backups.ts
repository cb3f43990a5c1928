/** @module Reads the backup files on a client's or an auditor's host, so that status can count them. */
import { listBackups } from "../../../custodians/backup-directory.js";
import { asOwner, type Owner } from "../../../process/users.js";
import type { DoctorRun } from "../doctor-run.js";

/** After this time, a light run leaves the unread files to the next one. */
const lightMs = 5000;

/** Notes the files' hashes for the member's report, unless the directory cannot be read. */
export async function noteCopies(
  run: DoctorRun,
  { name, owner }: { readonly name: string; readonly owner: Owner },
  directory: string,
): Promise<void> {
  const signal = run.isLight ? AbortSignal.timeout(lightMs) : undefined;
  const listing = await asOwner(owner, () => listBackups(directory, signal)).catch(() => undefined);
  if (listing !== undefined) run.facts.copies.set(name, listing);
}
