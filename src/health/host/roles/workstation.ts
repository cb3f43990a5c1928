/** @module The admin workstation's cluster directory: the files that a change of the members or a renewal needs. */
import { dirname, join } from "node:path";
import { caFolder } from "../../../deployment/cluster-certificates.js";
import { ofRole, readPlan } from "../../../deployment/cluster-plan.js";
import type { DoctorRun } from "../doctor-run.js";
import { checkCertificates } from "../files/certificates.js";
import { checkSecret } from "../files/secrets.js";
import { restore } from "../fix-commands.js";

export async function checkPlan(planFile: string, run: DoctorRun): Promise<void> {
  run.recordCheck(`${planFile} and the CA`);
  const dir = dirname(planFile);
  const read = await run.attempt("SETTING_WRONG", restore(planFile), () => readPlan(dir));
  if (read?.plan.tls !== true) return;
  for (const name of ofRole(read.parts, "server").length > 1 ? ["ca", "route-ca"] : ["ca"]) {
    const certFile = join(dir, caFolder, `${name}.crt`);
    const keyFile = join(dir, caFolder, `${name}.key`);
    if (await checkSecret(run, keyFile))
      await checkCertificates(run, { certFile, keyFile, caFile: certFile });
  }
}
