/** @module The admin workstation's cluster directory: what the next change of members or renewal of certificates needs. */
import { dirname, join } from "node:path";
import { caFolder } from "../../deployment/cluster-certificates.js";
import { ofRole, readPlan } from "../../deployment/cluster-plan.js";
import { lookAtCertificates } from "./certificates.js";
import { lookAtSecret } from "./files.js";
import { currentUser, ownerOf } from "./owner.js";
import { word, type Round } from "./round.js";

export async function lookAtPlan(round: Round, planFile: string): Promise<void> {
  round.look(`${planFile} and the CA`);
  const dir = dirname(planFile);
  const restore = `cp -a BACKUP/plan.toml ${word(planFile)}`;
  const read = await round.ask("SETTING_WRONG", restore, () => readPlan(dir));
  if (read?.plan.tls !== true) return;
  const owner = (await ownerOf([planFile])) ?? currentUser();
  for (const name of ofRole(read.parts, "server").length > 1 ? ["ca", "route-ca"] : ["ca"]) {
    const [certFile, keyFile] = [
      join(dir, caFolder, `${name}.crt`),
      join(dir, caFolder, `${name}.key`),
    ];
    if (!(await round.passes(keyFile, () => lookAtSecret(round, owner, keyFile)))) continue;
    await lookAtCertificates(round, { certFile, keyFile, caFile: certFile }, "BACKUP");
  }
}
