/** @module Issues new TLS certificates, and publishes them on THSM_KEY. */
import { X509Certificate } from "node:crypto";
import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import { withOperator, type Operator } from "../../client/index.js";
import { caFolder, issueCertificates } from "../../deployment/cluster-certificates.js";
import { ofRole, readPlan, type ClusterPlan } from "../../deployment/cluster-plan.js";
import type { PublicPart } from "../../deployment/public-part.js";
import { noRoster, readCluster } from "../../identity/cluster.js";
import { acceptReissue } from "../../identity/reissue.js";
import { readIfPresent, writeFileDurably } from "../../identity/secret-file.js";
import { isLasting, readCertificates } from "../../streams/connection/certificates.js";
import { dayMs } from "../../base/util/durations.js";
import { TopicReader } from "../../streams/topics/topic-reader.js";
import { isPartOf, missingParts, requireAuthorities } from "../../deployment/workstation.js";
import { refuse } from "../refuse.js";
import { retiredIn } from "../roster/change.js";

export interface Renewal {
  readonly steps: readonly string[];
  readonly dir: string;
  readonly added: readonly never[];
  readonly retired: readonly string[];
  /** The members and servers whose certificates were published. */
  readonly published: readonly string[];
  readonly warnings: readonly string[];
}

const yearMs = 365 * dayMs;

/** @throws HsmError `ERR_INVALID_ARGUMENT`, `ERR_INVALID_CONFIG`, `ERR_BROKER`, `ERR_BROKER_UNREACHABLE` */
export async function renewCertificates(dir: string, isDueOnly: boolean = false): Promise<Renewal> {
  const { plan, parts } = await readPlan(resolve(dir));
  if (plan.operator === undefined) throw noRoster(plan.dir);
  if (!plan.tls) refuse("this cluster does not use TLS, so it has no certificates to renew");

  const operator = await rosterOperator(plan, parts);
  if (operator === undefined)
    refuse(
      `the operator ${plan.operator} is retired, or its keys are missing: use thsm cluster rebuild`,
    );
  requireAuthorities(plan, parts);
  // First, because the operator's own certificate may have expired.
  for (const part of [operator, ...ofRole(parts, "provisioner")]) {
    for (const issued of await issueCertificates(plan.dir, part, false)) {
      const file = fileOf(plan, part, issued.file);
      const held = (await readIfPresent(file))?.toString("utf8");
      if (held !== undefined && !(isDueOnly && isRecent(held, issued)))
        await writeFileDurably(file, issued.cert, 0o644);
    }
  }
  const others = parts.filter((part) => part !== operator);
  return await withOperator(fileOf(plan, operator, "operator.toml"), async (one) => ({
    steps: [],
    dir: plan.dir,
    added: [],
    published: await publish(one, plan, others, isDueOnly),
    retired: retiredIn(one.cluster),
    warnings: [...missingParts({ plan, parts }, one.cluster), ...(await caExpiry(plan.dir))],
  }));
}

/** Only THSM_KEY records what has been renewed, so a lost publication is due again. */
async function publish(
  { name: operator, cluster, reader, announce }: Operator,
  plan: ClusterPlan,
  parts: readonly PublicPart[],
  isDueOnly: boolean,
): Promise<string[]> {
  const stored = [];
  for await (const { event } of isDueOnly ? new TopicReader(cluster, reader, "tls").read() : [])
    if (event.type === "tls-renewed") stored.push(event);
  const published = new Set<string>();
  for (const part of parts) {
    const { name: holder, role } = part;
    if (role !== "server" && !cluster.members.some((one) => !one.retired && isPartOf(part, one)))
      continue;
    for (const issued of await issueCertificates(
      plan.dir,
      part,
      ofRole(parts, "server").length > 1,
    )) {
      // No certificate is older than its CA.
      const isFresh =
        isYoung(new X509Certificate(issued.ca)) ||
        stored.some((one) => one.holder === holder && isRecent(one.certificate, issued));
      if (isDueOnly && isFresh) continue;
      await announce({ type: "tls-renewed", operator, holder, certificate: issued.cert });
      published.add(holder);
    }
  }
  return [...published];
}

function isRecent(pem: string, { cert, ca }: { cert: string; ca: string }): boolean {
  const same = acceptReissue(new X509Certificate(cert), pem, [new X509Certificate(ca)], Date.now());
  return same !== undefined && (isYoung(same) || isLasting(same));
}

function isYoung({ validFrom }: X509Certificate): boolean {
  return Date.now() - Date.parse(validFrom) < yearMs;
}

/** The operator whose keys are in the cluster directory. */
async function rosterOperator(
  plan: ClusterPlan,
  parts: readonly PublicPart[],
): Promise<PublicPart | undefined> {
  for (const part of ofRole(parts, "operator")) {
    if (!existsSync(fileOf(plan, part, "identity.json"))) continue;
    const cluster = await readCluster(fileOf(plan, part, "cluster.toml"));
    if (cluster.roster?.find("operator", part.name)?.retired === false) return part;
  }
  return undefined;
}

function fileOf({ dir, folderOf }: ClusterPlan, part: PublicPart, name: string): string {
  return join(dir, folderOf(part), name);
}

/** A certificate is useless once its CA has expired. The CA of the routes is never the older one. */
export async function caExpiry(dir: string): Promise<string[]> {
  return (await readCertificates(join(dir, caFolder, "ca.crt")))
    .filter((ca) => !isLasting(ca))
    .map(
      ({ validTo }) =>
        `the CA expires on ${new Date(validTo).toISOString().slice(0, 10)}, before a new certificate does, and no member can connect after that. Replace it with thsm cluster change --new-ca, which needs every administrator (docs/operate/credentials.md)`,
    );
}
