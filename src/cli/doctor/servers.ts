/**
 * @module The NATS servers as one member meets them: whether they are there, who they are, whether they let it in, and
 * let it say and hear what it needs. Nothing that is sent is stored.
 */
import { readFile } from "node:fs/promises";
import { X509Certificate } from "node:crypto";
import { jetstreamManager } from "@nats-io/jetstream";
import { headers, PermissionViolationError, type NatsConnection } from "nats";
import {
  clientPermissions,
  nodePermissions,
  operatorPermissions,
  type NatsPermissions,
} from "../../deployment/nats-permissions.js";
import { describeError } from "../../errors.js";
import type { Cluster, Role } from "../../identity/cluster.js";
import { isLoopback } from "../../identity/names.js";
import { silentLogger } from "../../log.js";
import { endingFiles, endingServers, type TlsFiles } from "../../streams/certificates.js";
import { connectBus } from "../../streams/connection.js";
import { addressOf, greetings, type Greeting } from "../../streams/greetings.js";
import { lastsMs } from "../../streams/room.js";
import { knownHoles, recommendedServer } from "../../streams/server-versions.js";
import { streamNames } from "../../streams/subjects.js";
import type { Round } from "./round.js";

export interface Login {
  readonly name: string;
  readonly role: Role | "provisioner";
  readonly cluster: Cluster;
  readonly loginFile: string;
  readonly tls: TlsFiles | undefined;
}

const answerMs = 3000;
const mostClockMs = 1000;
const dayMs = 86_400_000;
const soonMs = 14 * dayMs;
const alarmShare = 0.8;
const renewal = "thsm cluster renew --dir ./cluster";
export const restart = "systemctl restart nats-server";

export async function lookAtServers(round: Round, login: Login): Promise<boolean> {
  const { cluster, tls, name } = login;
  if (tls !== undefined && !(await lookAtCertificates(round, cluster, tls))) return false;
  const greeted = await greetings(cluster.servers, answerMs);
  for (const one of greeted) lookAtGreeting(round, one);
  const servers = greeted.flatMap(({ server, absence }) => (absence === undefined ? [server] : []));
  if (servers.length === 0) return false;
  round.look(`the NATS login and permissions of ${name}, the clock and the streams`);
  let connection: NatsConnection | undefined;
  const command = `nats-server --signal reload    # after installing the server.conf from the latest thsm cluster change`;
  const isIn = await round.ask("SERVER_REFUSES", command, async () => {
    connection = await connectBus({ ...login, servers, log: silentLogger, timeoutMs: answerMs });
  });
  if (!isIn || connection === undefined) return false;
  try {
    await lookAtPermissions(round, login, connection);
    await lookAtStreams(round, login, connection);
  } finally {
    await connection.close();
  }
  return true;
}

export function lookAtGreeting(round: Round, { server, absence, version = "" }: Greeting): void {
  const address = addressOf(server);
  const { hostname } = new URL(server);
  const there = isLoopback(hostname) ? "" : `ssh ${hostname} `;
  round.look(`the NATS server ${address}`);
  if (absence !== undefined) {
    const text = `the NATS server ${address} is unreachable: ${absence}`;
    round.find("SERVER_AWAY", text, `${there}${restart}`);
  }
  if (knownHoles(version) !== undefined) {
    const text = `the NATS server ${address} runs version ${version}, which has known vulnerabilities: install ${recommendedServer} (docs/upgrade.md, “nats-server”)`;
    const install = "install -m 755 nats-server-v*/nats-server /usr/local/bin/";
    round.find("SERVER_OLD", text, `${there}${install} && ${there}${restart}`);
  }
}

async function lookAtCertificates(
  round: Round,
  { servers }: Cluster,
  tls: TlsFiles,
): Promise<boolean> {
  const { certFile, caFile } = tls;
  round.look(`certificates ${certFile} and ${caFile}, and those of the servers`);
  const isOurs = await round.ask(
    "CERTIFICATE_CA",
    `cp -a cluster/NAME/ca.pem ${caFile}`,
    async () => {
      if (await isBy(certFile, caFile)) return;
      throw new Error(
        `${certFile} was not issued by the CA in ${caFile}, so TLS connections to NATS would fail`,
      );
    },
  );
  if (!isOurs) return false;
  const ending = [...(await endingFiles(tls)), ...(await endingServers(servers, tls, answerMs))];
  for (const sentence of ending) {
    round.find("CERTIFICATE_ENDS", sentence.split(": ")[0] ?? sentence, renewal);
  }
  // With one that has ended nobody gets in.
  return (await endingFiles(tls, 0)).length === 0;
}

/** While a CA is replaced its file has several. */
async function isBy(certFile: string, caFile: string): Promise<boolean> {
  const own = new X509Certificate(await readFile(certFile));
  const all = await readFile(caFile, "utf8");
  const authorities = all.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? [];
  return authorities.some((pem) => own.verify(new X509Certificate(pem).publicKey));
}

/** What the generated configuration of the servers allows, by role; auditors log in to an account of their own. */
const permissionsOf: Partial<Record<Login["role"], (name: string) => NatsPermissions>> = {
  node: nodePermissions,
  client: clientPermissions,
  operator: operatorPermissions,
};

/** What can be tried without a trace: reads, and messages that their stream must refuse. */
const harmless =
  /^(thsm\.v1\.(req|share|audit|key|deal)\.|\$JS\.API\.(DIRECT\.GET|STREAM\.INFO|CONSUMER\.INFO)\.)/;

async function lookAtPermissions(
  round: Round,
  { name, role, cluster }: Login,
  connection: NatsConnection,
): Promise<void> {
  const permissions = permissionsOf[role]?.(name);
  if (permissions === undefined) return;
  const denied = new Set<string>();
  void (async () => {
    for await (const status of connection.status()) {
      if (status.type !== "error" || !(status.error instanceof PermissionViolationError)) continue;
      denied.add(`${status.error.operation} to ${status.error.subject}`);
    }
  })();
  for (const subject of permissions.subscribe.allow) {
    connection.subscribe(subject, { callback: () => undefined }).unsubscribe();
  }
  const refused = headers();
  // A stream takes no message that expects another one.
  refused.set("Nats-Expected-Stream", "thsm-doctor");
  for (const subject of permissions.publish.allow.filter((one) => harmless.test(one))) {
    const isRead = subject.startsWith("$JS");
    const concrete = isRead ? subject : subject.replaceAll(/[*>]/g, "thsm-doctor");
    connection.publish(concrete, "", isRead ? {} : { headers: refused });
  }
  // The server answers in order: after this, it has refused what it refuses.
  await connection.flush();
  await connection.flush();
  if (denied.size === 0) return;
  const [token] = cluster.tokens;
  const same = `--token ${token?.name}=${token?.clients.join(",")}`;
  const text = `${role} ${name} may not ${[...denied].join(", ")}: the NATS servers use the permissions of another version; regenerate their server.conf and reload them`;
  round.find("PERMISSION_MISSING", text, `thsm cluster change --dir ./cluster ${same}`);
}

/** Who may ask how the streams stand hears the server's clock as well. */
async function lookAtStreams(
  round: Round,
  { role }: Login,
  connection: NatsConnection,
): Promise<void> {
  if (role === "client") return;
  const manager = await jetstreamManager(connection, { checkAPI: false, timeout: answerMs });
  const visible = role === "node" ? [streamNames.requests, streamNames.keys] : keptStreams;
  for (const stream of visible) {
    const startMs = Date.now();
    const info = await manager.streams.info(stream).catch((error: unknown) => {
      const text = `${stream} does not answer: ${describeError(error)}`;
      round.find("STREAM_MISSING", text, "thsm provision --dir ./cluster");
      return undefined;
    });
    if (info === undefined) continue;
    const { state, config } = info;
    const room = { bytes: state.bytes, maxBytes: config.max_bytes, since: state.first_ts };
    lookAtRoomOf(round, stream, room);
    lookAtClock(round, Reflect.get(info, "ts"), startMs, Date.now());
  }
}

const keptStreams = Object.values(streamNames).filter((name) => name !== streamNames.deals);

function lookAtRoomOf(
  round: Round,
  stream: string,
  room: { bytes: number; maxBytes: number; since: string },
): void {
  const { bytes, maxBytes } = room;
  const left = lastsMs(room, Date.now()) ?? Infinity;
  if (maxBytes <= 0 || (bytes < alarmShare * maxBytes && left > soonMs)) return;
  const days = left === Infinity ? "" : ` and will be full in ${Math.floor(left / dayMs)} days`;
  const text = `${stream} is ${Math.floor((100 * bytes) / maxBytes)} % full${days} (docs/storage.md, “Stream capacity”)`;
  round.find("STREAM_FILLS", text, "thsm audit rotate /archive/$(date +%F)");
}

/** nats-server says its time from 2.10 on. */
function lookAtClock(round: Round, said: unknown, fromMs: number, toMs: number): void {
  const theirs = typeof said === "string" ? Date.parse(said) : NaN;
  const offMs = Math.max(fromMs - theirs, theirs - toMs);
  if (!(offMs > mostClockMs)) return;
  const seconds = Math.round(offMs / 1000);
  const text = `this machine's clock differs from the NATS server's by ${seconds} s`;
  round.find("CLOCK_OFF", text, "timedatectl set-ntp true");
}
