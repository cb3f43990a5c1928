/**
 * Checks the admin workstation's cluster directory for the files that a membership change or certificate
 * renewal needs.
 *
 * @module
 */
import { dirname, join } from "node:path";
import { caFolder } from "../../../deployment/cluster-certificates.js";
import { ofRole, readPlan } from "../../../deployment/cluster-plan.js";
import { readerFor } from "../files/authors.js";
import { checkCertificates } from "../files/certificates.js";
import { restore } from "../fix-commands.js";
import { checkSecret } from "../files/files.js";
import { asOwner } from "../../../process/users.js";
import type { DoctorRun } from "../doctor-run.js";

export async function checkPlan(run: DoctorRun, planFile: string): Promise<void> {
  run.recordCheck(`${planFile} and the CA`);
  const dir = dirname(planFile);
  const reader = readerFor(run, planFile);
  if (reader === undefined) return;
  const read = await asOwner(reader, () =>
    run.attempt("SETTING_WRONG", restore(reader, planFile), () => readPlan(dir)),
  );
  if (read?.plan.tls !== true) return;
  for (const name of ofRole(read.parts, "server").length > 1 ? ["ca", "route-ca"] : ["ca"]) {
    const [certFile, keyFile] = [
      join(dir, caFolder, `${name}.crt`),
      join(dir, caFolder, `${name}.key`),
    ];
    if (!(await run.passes(keyFile, () => checkSecret(run, reader, keyFile)))) continue;
    await asOwner(reader, () =>
      checkCertificates(run, { certFile, keyFile, caFile: certFile }, undefined, planFile),
    );
  }
}
