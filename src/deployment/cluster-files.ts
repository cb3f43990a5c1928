/**
 * @module Writes each member's configuration. Paths in a file are relative to it, unless they name a location on the
 * member's machine.
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { stringify } from "smol-toml";
import { HsmError } from "../base/errors.js";
import { caFolder } from "./cluster-certificates.js";
import { folder, ofRole, type ClusterPlan } from "./cluster-plan.js";
import { type PartRole, type PublicPart } from "./public-part.js";
import { writeFileDurably } from "../identity/secret-file.js";
import { omitUndefined } from "../base/util/defined-fields.js";

/** These files decide whom a program trusts, so only the owner may write them, regardless of the umask. */
export const settingsMode = 0o644;

/** Names must be unique, because each is used as a folder, a NATS inbox and a certificate subject. */
export function requireDistinctNames(parts: readonly PublicPart[]): void {
  const seen = new Set([caFolder]);
  for (const { name } of parts) {
    if (seen.has(name)) {
      throw new HsmError(
        "ERR_INVALID_ARGUMENT",
        `the name ${name} is already in use: choose another one`,
      );
    }
    seen.add(name);
  }
  if (ofRole(parts, "server").length === 0) {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      "the cluster has no NATS server: create one with thsm enroll server NAME, and specify its NAME.public.toml",
    );
  }
}

/**
 * Writes only missing files, because an existing one may have stricter settings. Returns their paths.
 * `more` has further settings, by the name of the file.
 */
export async function writeConfigs(
  plan: ClusterPlan,
  parts: readonly PublicPart[],
  more: Readonly<Record<string, object>> = {},
): Promise<string[]> {
  const { pinSource, pinAttemptsFile, threshold } = plan;
  const login = {
    version: 1,
    cluster: "cluster.toml",
    loginFile: "login.nk",
    ...(plan.tls ? { tlsCert: "cert.pem", tlsKey: "key.pem" } : {}),
  };
  const member = { ...login, identityFile: "identity.json" };
  const metricsSetting = plan.metrics === undefined ? {} : { metrics: plan.metrics };
  const { destroyDelayDays = 0 } = plan;
  const delay = destroyDelayDays === 0 ? {} : { destroyDelayDays };
  const daemon = { version: 1, client: "client.toml", socket: plan.socket, ...metricsSetting };
  const client = { ...member, ...omitUndefined({ threshold, pinSource, pinAttemptsFile }) };
  const configs: Record<PartRole, (name: string) => Readonly<Record<string, object>>> = {
    node: (name) => ({
      "node.toml": { ...member, name, dataDir: plan.dataDir, ...delay, ...metricsSetting },
    }),
    client: (name) => ({ "pkcs11d.toml": daemon, "client.toml": { ...client, name } }),
    operator: (name) => ({ "operator.toml": { ...member, name } }),
    auditor: (name) => ({ "auditor.toml": { ...login, name } }),
    provisioner: () => ({ "provisioner.toml": login }),
    server: () => ({}),
  };
  const written: string[] = [];
  for (const part of parts) {
    for (const [file, config] of Object.entries(configs[part.role](part.name))) {
      const path = join(await folder(plan, part), file);
      if (existsSync(path)) continue;
      await writeFileDurably(path, stringify({ ...config, ...more[file] }), settingsMode);
      written.push(path);
    }
  }
  return written;
}

/** pkcs11.conf: where the PKCS#11 module finds the daemon. */
export function moduleConfig(socket: string, ...tokens: readonly string[]): string {
  const lines = tokens.map((token) => `token = ${token}\n`);
  return `# Threshold HSM's PKCS#11 module\nsocket = ${socket}\n${lines.join("")}`;
}
