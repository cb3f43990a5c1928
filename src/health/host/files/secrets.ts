/** @module Whether this user can read a secret, and no other user can. */
import { stat } from "node:fs/promises";
import { readSecretFile } from "../../../identity/secret-file.js";
import { namesOf, othersAmong, resolvePath } from "../../../base/process/trust.js";
import { readSmallFile } from "../../../base/util/small-file.js";
import type { DoctorRun } from "../doctor-run.js";
import { chmod, inspect, restore, type Fix } from "../fix-commands.js";

/** `replace` brings a lost file back. */
export async function checkSecret(
  run: DoctorRun,
  path: string,
  replace: Fix = restore(path),
): Promise<boolean> {
  const bytes = await run.attempt("FILE_MISSING", replace, () => readSecretFile(path));
  return bytes?.fill(0) !== undefined;
}

/** Reads a secret that its program may get through a group: a PIN file, or a NATS server's key. The caller erases it. */
export async function readSharedSecret(
  run: DoctorRun,
  path: string,
  maxBytes: number,
): Promise<Buffer | undefined> {
  const { linkControllers } = resolvePath(path);
  if (othersAmong(linkControllers).length > 0) {
    const text = `did not open ${path}, because it leads through a symbolic link that ${namesOf(linkControllers)} can change`;
    run.report("UNCHECKED", text, inspect(path));
    return undefined;
  }
  return await run.attempt("FILE_MISSING", inspect(path), async () => {
    const { mode, uid } = await stat(path);
    if ((mode & 0o007) !== 0) {
      const fix = uid === process.geteuid?.() ? chmod(path, "o-rwx") : inspect(path);
      run.reportRisk(
        "FILE_MODE",
        `every user of this machine has access to the secret ${path}`,
        fix,
      );
    }
    return await readSmallFile(path, maxBytes);
  });
}
