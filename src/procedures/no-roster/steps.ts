/** @module The manual steps after `thsm cluster create` and `thsm cluster renew`. */
import { caFolder, writeCertificates } from "../../deployment/cluster-certificates.js";
import type { ClusterPlan } from "../../deployment/cluster-plan.js";
import type { PublicPart } from "../../deployment/public-part.js";
import { requireAuthorities } from "../../deployment/workstation.js";
import { sizeFlags } from "../../streams/layout/settings.js";

/** A cluster without TLS has no CA and no certificates. */
export function stepsAfterCreation(
  dir: string,
  { server, storage }: { readonly server?: readonly string[]; readonly storage?: number },
): string {
  const purpose =
    (server?.every((url) => url.startsWith("tls://")) ?? true)
      ? `You need it, including ${caFolder}/ and provisioner/, to change members and renew certificates.`
      : "You need it, including provisioner/, to change members.";
  return `Compare these fingerprints with those that each host showed.
Copy each subdirectory of ${dir} to its host, start nats-server, and run once:
  thsm cluster provision --dir ${dir}${storage === undefined ? "" : ` ${sizeFlags(storage)}`}
Then move ${dir} to offline storage.
${purpose}`;
}

/** Returns the steps that bring the new certificates to their hosts. */
export async function renewInFolders(
  plan: ClusterPlan,
  parts: readonly PublicPart[],
): Promise<string[]> {
  requireAuthorities(plan, parts);
  await writeCertificates(plan, parts);
  return [
    `Copy each NATS server's tls/*.crt from ${plan.dir} to that server, and run there: nats-server --signal reload`,
    "Copy each member's cert.pem to its host. No restart is needed: the member reads the file when it next connects",
    "Run thsm status, which warns about certificates that expire within 30 days",
  ];
}
