/**
 * Checks each NATS server from one member's view: whether it answers, accepts the login, and runs JetStream.
 *
 * @module
 */
import type { NatsConnection } from "nats";
import { maxPayload } from "../../deployment/nats-config.js";
import { HsmError } from "../../errors.js";
import type { Cluster, Role } from "../../identity/cluster.js";
import { isLoopback } from "../../identity/names.js";
import { silentLogger } from "../../log.js";
import { expiringServers, type TlsFiles } from "../../streams/certificates.js";
import { explainFailure } from "../../streams/connect-failure.js";
import { connectNats } from "../../streams/connection.js";
import { addressOf, greetings, type Greeting } from "../../streams/greetings.js";
import { knownVulnerabilities } from "../../streams/server-versions.js";
import { renewal, reportExpiries } from "./certificates.js";
import { edit, editor, shellQuote } from "./fix-commands.js";
import { checkPermissions } from "./permissions.js";
import type { DoctorRun } from "./doctor-run.js";

export interface Login {
  readonly name: string;
  readonly role: Role | "provisioner";
  readonly cluster: Cluster;
  readonly clusterFile: string;
  readonly loginFile: string;
  readonly tls: TlsFiles | undefined;
}

/** A finding on a server that `checkPath` can refine. `start` is its text without the advice. */
export interface Unreachable {
  readonly server: string;
  readonly failure: "refused" | "silent" | "stalled";
  readonly code: "SERVER_AWAY" | "SERVER_REFUSES";
  readonly subject: string;
  readonly start: string;
}

export const responseTimeoutMs = 3000;
const loginMs = 10_000;
export const restart = "systemctl restart nats-server";
export const reload = "nats-server --signal reload";
/** A reload does not apply most limits to existing connections, and refuses to change other settings. */
export const editAndRestart: string = `${editor} /etc/nats/server.conf && nats-server -t -c /etc/nats/server.conf && ${restart}`;

/**
 * Tries every server, because a member uses only one until that one fails. Runs `use` on a connection to a
 * server without findings, and returns whether there was one. Adds to `unreachable` the servers whose failure
 * may be caused by the network.
 */
export async function checkServers(
  run: DoctorRun,
  login: Login,
  servers: readonly string[],
  unreachable: Unreachable[],
  use: (connection: NatsConnection) => Promise<void>,
): Promise<boolean> {
  const { tls, name } = login;
  const good: NatsConnection[] = [];
  const opened: NatsConnection[] = [];
  try {
    for (const greeting of await greetings(servers, responseTimeoutMs)) {
      const { server, absence } = greeting;
      run.recordCheck(`the NATS server ${addressOf(server)}`);
      if (absence !== undefined) {
        reportAbsence(run, greeting, login, unreachable);
        continue;
      }
      checkVersion(run, greeting);
      run.recordCheck(`the login and permissions of ${name} on ${addressOf(server)}`);
      const options = { ...login, servers: [server], log: silentLogger, timeoutMs: loginMs };
      const connection = await connectNats(options).catch((error: unknown) =>
        reportRefusal(run, login, server, error, unreachable),
      );
      if (connection === undefined) continue;
      opened.push(connection);
      if (tls !== undefined)
        reportExpiries(run, await expiringServers([server], tls, responseTimeoutMs));
      const isStoring = checkInfo(run, server, connection);
      if ((await checkPermissions(run, login, server, connection)) && isStoring) {
        good.push(connection);
      }
    }
    if (good[0] !== undefined) await use(good[0]);
  } finally {
    await Promise.all(opened.map((connection) => connection.close()));
  }
  return good.length > 0;
}

/** Prefixes a command for the server's host. */
export function on(server: string, command: string): string {
  const { hostname } = new URL(server);
  if (isLoopback(hostname)) return command;
  const host = `${hostname.startsWith("-") ? "-- " : ""}${shellQuote(hostname)}`;
  return /[$;&*]/.test(command)
    ? `ssh -t ${host} ${shellQuote(command)}`
    : `ssh ${host} ${command}`;
}

function reportAbsence(
  run: DoctorRun,
  { server, absence, failure }: Greeting,
  { cluster, clusterFile }: Login,
  unreachable: Unreachable[],
): void {
  const address = addressOf(server);
  const start = `the NATS server ${address} is unreachable: ${absence}`;
  const isNew = !run.has("SERVER_AWAY", address) && !hasOddPort(server, cluster.servers);
  if (isNew && (failure === "refused" || failure === "silent"))
    unreachable.push({ server, failure, code: "SERVER_AWAY", subject: address, start });
  const find = (advice: string, command: string): void =>
    run.report("SERVER_AWAY", `${start}; ${advice}`, command, address);
  if (failure === "lookup") {
    const advice = `correct the name in ${clusterFile}, or add it to /etc/hosts, which also works while DNS is down`;
    find(advice, `echo ADDRESS ${shellQuote(new URL(server).hostname)} >>/etc/hosts`);
  } else if (hasOddPort(server, cluster.servers)) {
    find(`the other servers in ${clusterFile} have another port`, edit(clusterFile));
  } else if (failure === "refused") {
    const advice = `nothing listens there. If nats-server is running, compare listen in its server.conf with servers in ${clusterFile}, and check the firewall`;
    // If nats-server is running or cannot start, only the doctor on its host can tell why.
    const isLocal = isLoopback(new URL(server).hostname);
    find(advice, isLocal ? restart : on(server, "systemctl start nats-server; thsm doctor"));
  } else if (failure === "silent") {
    const advice = `the host is down, a firewall drops the packets, nats-server is frozen, or the address or port in ${clusterFile} is wrong`;
    find(advice, on(server, "thsm doctor"));
  } else {
    find("another program may be listening there: check the host and the port", edit(clusterFile));
  }
}

/** `thsm cluster create` gives all servers the same port, unless they share a machine. */
function hasOddPort(server: string, servers: readonly string[]): boolean {
  const others = servers.filter((one) => one !== server).map((one) => new URL(one).port);
  return others.length > 1 && new Set(others).size === 1 && others[0] !== new URL(server).port;
}

export function checkVersion(run: DoctorRun, { server, version = "" }: Greeting): void {
  const vulnerabilities = knownVulnerabilities(version);
  if (vulnerabilities === undefined) return;
  const text = `the NATS server ${addressOf(server)}: ${vulnerabilities} (docs/upgrade.md, “nats-server”)`;
  const install =
    "apt install ./threshold-hsm-nats_*.deb && (systemctl disable --now nats-server; systemctl enable thsm-nats)";
  run.report("SERVER_OLD", text, on(server, `${install} && systemctl restart thsm-nats`));
}

/** The member's own files were checked before, so the cause is probably on the server. */
function reportRefusal(
  run: DoctorRun,
  login: Login,
  server: string,
  error: unknown,
  unreachable: Unreachable[],
): undefined {
  if (!(error instanceof HsmError) || error.code !== "ERR_BROKER_UNREACHABLE") throw error;
  const { kind, cause, advice } = explainFailure(error.cause);
  const start = `${login.name} cannot connect to the NATS server ${addressOf(server)}: ${cause}`;
  const text = `${start}; ${advice}`;
  const after = (file: string): string =>
    `${on(server, reload)}    # after copying that server's ${file} from ./cluster on the admin workstation to its /etc/nats`;
  if (kind === "login") {
    const why = `${login.loginFile} matches ${login.clusterFile}, so the server has not loaded a server.conf with this member, or the member was retired and this cluster.toml is outdated`;
    run.report("SERVER_REFUSES", `${start}; ${why}`, after("server.conf"));
  } else if (kind === "server-certificate-dates") {
    run.report(
      "CERTIFICATE_ENDS",
      text,
      `${renewal}    # on the admin workstation; then copy the server's tls/server.crt to its /etc/nats/tls, and run: ${on(server, reload)}`,
      server,
    );
  } else if (kind === "server-certificate-name") {
    run.report(
      "CERTIFICATE_WRONG",
      text,
      `${after("tls/server.crt")}; if the name is wrong instead: ${edit(login.clusterFile)}`,
      server,
    );
  } else if (kind === "server-certificate-ca" || kind === "own-certificate") {
    const command = `${after("tls/server.crt and tls/ca.crt")}; thsm doctor there names the wrong file`;
    run.report("CERTIFICATE_CA", text, command, server);
  } else {
    run.report("SERVER_REFUSES", text, on(server, "thsm doctor"));
    if (kind === "silent")
      unreachable.push({
        server,
        failure: "stalled",
        code: "SERVER_REFUSES",
        subject: text,
        start,
      });
  }
  return undefined;
}

/** Returns whether the server runs JetStream. */
function checkInfo(run: DoctorRun, server: string, { info }: NatsConnection): boolean {
  const address = addressOf(server);
  if (info === undefined) return true;
  if (info.max_payload < maxPayload) {
    const text = `the NATS server ${address} has max_payload ${info.max_payload}, so it rejects long messages: set max_payload: ${maxPayload} in its server.conf`;
    run.report("SETTING_WRONG", text, on(server, editAndRestart), `max_payload ${address}`);
  }
  if (info.jetstream === true) return true;
  const text = `JetStream is disabled on the NATS server ${address}, so it stores nothing: its disk may have been full, or its server.conf may lack the jetstream section`;
  run.report("JETSTREAM_OFF", text, on(server, "thsm doctor"), info.server_name);
  return false;
}
