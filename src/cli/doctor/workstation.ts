/**
 * Checks the admin workstation's cluster directory for the files that a membership change or certificate
 * renewal needs.
 *
 * @module
 */
import { dirname, join } from "node:path";
import { caFolder } from "../../deployment/cluster-certificates.js";
import { ofRole, readPlan } from "../../deployment/cluster-plan.js";
import { readerFor } from "./authors.js";
import { lookAtCertificates } from "./certificates.js";
import { restore } from "./cures.js";
import { lookAtSecret } from "./files.js";
import { asOwner } from "./owner.js";
import type { Round } from "./round.js";

export async function lookAtPlan(round: Round, planFile: string): Promise<void> {
  round.look(`${planFile} and the CA`);
  const dir = dirname(planFile);
  const reader = readerFor(round, planFile);
  if (reader === undefined) return;
  const read = await asOwner(reader, () =>
    round.ask("SETTING_WRONG", restore(reader, planFile), () => readPlan(dir)),
  );
  if (read?.plan.tls !== true) return;
  for (const name of ofRole(read.parts, "server").length > 1 ? ["ca", "route-ca"] : ["ca"]) {
    const [certFile, keyFile] = [
      join(dir, caFolder, `${name}.crt`),
      join(dir, caFolder, `${name}.key`),
    ];
    if (!(await round.passes(keyFile, () => lookAtSecret(round, reader, keyFile)))) continue;
    await asOwner(reader, () =>
      lookAtCertificates(round, { certFile, keyFile, caFile: certFile }, "BACKUP"),
    );
  }
}
