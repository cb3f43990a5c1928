/** @module Derives the NATS servers' addresses, and contexts for the nats CLI, from a cluster plan. */
import { join } from "node:path";
import { folder, ofRole, type ClusterPlan } from "./cluster-plan.js";
import { hostAndPort } from "./agent-config.js";
import type { PublicPart } from "./public-part.js";
import { writeFileDurably } from "../identity/secret-file.js";

export function serversOf(
  { servers, port, tls }: ClusterPlan,
  parts: readonly PublicPart[],
): readonly string[] {
  const scheme = tls ? "tls" : "nats";
  const addresses = ofRole(parts, "server").map((part) => hostAndPort(hostOf(part), port));
  return servers ?? addresses.map((address) => `${scheme}://${address}`);
}

/** Writes the files for `nats --context FILE`, which needs absolute paths. */
export async function writeNatsContexts(
  plan: ClusterPlan,
  all: readonly PublicPart[],
  parts: readonly PublicPart[],
): Promise<void> {
  for (const part of [...ofRole(parts, "auditor"), ...ofRole(parts, "operator")]) {
    const { role, name, archiver } = part;
    const at = plan.memberDir?.(part) ?? "/etc/thsm";
    const write = async (file: string, user: string, nkey: string): Promise<void> => {
      const context = {
        description: `${user} of Threshold HSM cluster ${plan.name}`,
        url: serversOf(plan, all).join(","),
        nkey: join(at, nkey),
        inbox_prefix: `_INBOX_${user}`,
        ...(plan.tls
          ? { ca: join(at, "ca.pem"), cert: join(at, "cert.pem"), key: join(at, "key.pem") }
          : {}),
      };
      await writeFileDurably(
        join(await folder(plan, part), file),
        `${JSON.stringify(context, null, 2)}\n`,
        0o644,
      );
    };
    await write("nats-context.json", name, "login.nk");
    if (role === "auditor" && archiver !== undefined)
      await write("nats-archive-context.json", `${name}-archiver`, "archiver.nk");
  }
}

export function hostOf({ hosts = [] }: PublicPart): string {
  return hosts[0] ?? "";
}
