/** @module Derives the NATS servers' settings, and contexts for the nats CLI, from a cluster plan. */
import { isIP } from "node:net";
import { join } from "node:path";
import { isLoopback } from "../identity/names.js";
import { folder, isRetired, ofRole, type ClusterPlan } from "./cluster-plan.js";
import type { NatsConfigInput, ServerTlsFiles } from "./nats-config.js";
import { directoryOf, type PartRole, type PublicPart } from "./public-part.js";
import { writeFileDurably } from "../identity/secret-file.js";

const routePort = 6222;

export function serversOf(
  { servers, port, tls }: ClusterPlan,
  parts: readonly PublicPart[],
): readonly string[] {
  const scheme = tls ? "tls" : "nats";
  const addresses = ofRole(parts, "server").map((part) => urlHost(hostOf(part)));
  return servers ?? addresses.map((address) => `${scheme}://${address}:${port}`);
}

function urlHost(host: string = ""): string {
  return isIP(host) === 6 ? `[${host}]` : host;
}

/** Writes the files for `nats --context FILE`, which needs absolute paths. */
export async function writeNatsContexts(
  plan: ClusterPlan,
  all: readonly PublicPart[],
  parts: readonly PublicPart[],
): Promise<void> {
  for (const part of [...ofRole(parts, "auditor"), ...ofRole(parts, "operator")]) {
    const { role, name, archiver } = part;
    const at = plan.memberDir?.(part) ?? directoryOf(part) ?? "/etc/thsm";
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
    if (role === "auditor" && archiver !== undefined) {
      await write("nats-archive-context.json", archiverName(part), "archiver.nk");
    }
  }
}

function archiverName({ name }: PublicPart): string {
  return `${name}-archiver`;
}

function hostOf({ hosts = [] }: PublicPart): string {
  return hosts[0] ?? "";
}

/** The input for one server's configuration. */
export function natsConfig(
  plan: ClusterPlan,
  server: PublicPart,
  servers: readonly PublicPart[],
  parts: readonly PublicPart[],
): NatsConfigInput {
  const { port, natsDir, natsStoreDir, natsBytes, monitorPort, syncAlways } = plan;
  const host = hostOf(server);
  const own = plan.listen === "host" || isLoopback(host);
  const listen = own ? host : (plan.listen ?? "0.0.0.0");
  const tlsFiles = (name: string, ca: string): { tls: ServerTlsFiles } | undefined =>
    plan.tls
      ? {
          tls: {
            cert: join(natsDir, "tls", `${name}.crt`),
            key: join(natsDir, "tls", `${name}.key`),
            ca: join(natsDir, "tls", `${ca}.crt`),
          },
        }
      : undefined;
  const routeOf = (one: PublicPart): string => `${urlHost(hostOf(one))}:${routePort}`;
  const users = (role: PartRole): { name: string; nkey: string }[] =>
    ofRole(parts, role).flatMap(({ name, login = "" }) =>
      isRetired(plan, name) ? [] : [{ name, nkey: login }],
    );
  return {
    serverName: server.name,
    host: listen,
    port,
    storeDir: natsStoreDir,
    ...(natsBytes === undefined ? {} : { maxBytes: natsBytes }),
    ...(monitorPort === undefined ? {} : { monitorPort }),
    ...(syncAlways === undefined ? {} : { syncAlways }),
    ...tlsFiles("server", "ca"),
    ...(servers.length === 1
      ? {}
      : {
          cluster: {
            name: plan.name,
            host: listen,
            port: routePort,
            advertise: routeOf(server),
            routes: servers.filter((other) => other !== server).map(routeOf),
            ...tlsFiles("route", "route-ca"),
          },
        }),
    nodes: users("node"),
    clients: users("client"),
    operators: users("operator"),
    auditors: users("auditor"),
    provisioner: users("provisioner")[0]?.nkey ?? "",
    archivers: ofRole(parts, "auditor").flatMap((part) =>
      part.archiver === undefined ? [] : [{ name: archiverName(part), nkey: part.archiver }],
    ),
  };
}
