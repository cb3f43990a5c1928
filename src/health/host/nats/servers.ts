/** @module Logs a member in to each NATS server, because it uses only one until that one fails. */
import type { NatsConnection } from "nats";
import { maxPayload } from "../../../deployment/nats-config.js";
import { hasCode, unlessRefused } from "../../../base/errors.js";
import { isLoopback } from "../../../identity/names.js";
import { silentLogger } from "../../../base/log.js";
import { StreamReader } from "../../../streams/access/read.js";
import { serverExpiries } from "../../../streams/connection/certificates.js";
import {
  explainFailure,
  type ConnectFailure,
  type FailureKind,
} from "../../../streams/connection/connect-failure.js";
import { connectNats } from "../../../streams/connection/connection.js";
import {
  addressOf,
  endpointOf,
  greetings,
  type Greeting,
} from "../../../streams/connection/greetings.js";
import { knownVulnerabilities } from "../../../streams/connection/server-versions.js";
import { verifyMessage } from "../../../streams/wire/envelope.js";
import { streamNames } from "../../../streams/wire/subjects.js";
import { parseJson } from "../../../base/validation/validate.js";
import { streamFindings } from "../../cluster/streams-only.js";
import type { DoctorCode } from "../../faults.js";
import { remedy, type RemedyName } from "../../remedies.js";
import { clockLimitMs, reportWarnings } from "../cluster-view.js";
import type { DoctorRun } from "../doctor-run.js";
import { reportExpiries } from "../files/certificates.js";
import { shellQuote } from "../fix-commands.js";
import type { Login } from "../roles/member.js";
import { checkLink, resolveHost } from "./link.js";
import { checkPermissions } from "./permissions.js";

export const responseTimeoutMs = 3000;
const loginMs = 10_000;

/** The member's own files were checked before, so the cause of these is probably on the server. */
const refusals: Partial<Record<FailureKind, [DoctorCode, RemedyName]>> = {
  login: ["SERVER_REFUSES", "onAgents"],
  "server-certificate-dates": ["CERTIFICATE_ENDS", "renew"],
  "server-certificate-name": ["CERTIFICATE_WRONG", "onAgents"],
  "server-certificate-ca": ["CERTIFICATE_CA", "onAgents"],
  "own-certificate": ["CERTIFICATE_CA", "onAgents"],
};

/** For a node, `published` is the number of its newest message on the streams, which its journal must have too. */
export async function checkLogins(
  member: DoctorRun,
  login: Login | undefined,
): Promise<{ isConnected: boolean; published?: number }> {
  // The status logs in by itself.
  if (login === undefined || member.purpose === "status")
    return { isConnected: login !== undefined };
  const run = member.of("connection");
  const opened: NatsConnection[] = [];
  const tryServer = async (server: string): Promise<NatsConnection | undefined> => {
    const connection = await logIn(run, login, server);
    if (connection === undefined) return undefined;
    opened.push(connection);
    return (await checkAdmission(run, login, server, connection)) ? connection : undefined;
  };
  try {
    const all = login.cluster.servers.map((server) => run.check(server, () => tryServer(server)));
    const connection = (await Promise.all(all)).find(Boolean);
    // The other roles see the whole status.
    if (!connection || run.isLight || (login.role !== "node" && login.role !== "provisioner"))
      return { isConnected: connection !== undefined };
    run.recordCheck("the streams and consumers");
    await run.check("the streams", async () =>
      reportWarnings(run, await streamFindings({ ...login, connection }, clockLimitMs)),
    );
    return {
      isConnected: true,
      published: login.role === "node" ? await readNewestNumber(login, connection) : 0,
    };
  } finally {
    await Promise.all(opened.map((connection) => connection.close()));
  }
}

async function logIn(
  run: DoctorRun,
  login: Login,
  server: string,
): Promise<NatsConnection | undefined> {
  const { name, loginFile, tls } = login;
  const address = addressOf(server);
  run.facts.checked.add(address);
  run.recordCheck(`the login and permissions of ${name} on the NATS server ${address}`);
  // A probe or a greeting leaves an error in the server's log.
  if (!run.isLight) {
    if (!(await checkLink(run, server))) return undefined;
    const [greeting = { server }] = await greetings([server], responseTimeoutMs);
    if (greeting.absence !== undefined) {
      const { text, fix } = await explainAbsence(greeting);
      run.add({ code: "SERVER_AWAY", text, fix, address }, address);
      return undefined;
    }
    checkVersion(run, greeting);
  }
  try {
    return await connectNats({
      name,
      loginFile,
      tls,
      servers: [server],
      timeoutMs: loginMs,
      log: silentLogger,
    });
  } catch (error) {
    if (!hasCode(error, "ERR_BROKER_UNREACHABLE")) throw error;
    reportRefusal(run, name, server, explainFailure(error.cause));
    return undefined;
  }
}

/** The server's host may be down, so each command runs here. */
export async function explainAbsence({
  server,
  absence,
  failure,
}: Greeting): Promise<{ text: string; fix: string }> {
  const { host, port } = endpointOf(server);
  const address = await resolveHost(host);
  const start = `the NATS server ${addressOf(server)} is unreachable: ${absence}`;
  if (address === undefined) {
    const text = `${start}; correct its DNS record, or add it to /etc/hosts, which also works while DNS is down`;
    return { text, fix: `echo ADDRESS ${shellQuote(host)} >>/etc/hosts` };
  }
  const name =
    address === host
      ? ""
      : `. Its name resolves to ${address} here. If /etc/hosts or DNS is outdated, correct that before you restart a service, which may still be connected`;
  if (failure === "refused") {
    const text = `${start}; nothing listens on that port, or a firewall rejects it${name}`;
    return {
      text,
      fix: isLoopback(host)
        ? "systemctl restart thsm-nats"
        : on(server, "systemctl start thsm-nats; thsm doctor"),
    };
  }
  return {
    text: `${start}; the host is down, there is no route to it, a firewall drops the packets, or nats-server is frozen${name}`,
    fix: `ip route get ${address}; ping -c 3 ${address}; nft list ruleset    # if the host is up, allow TCP port ${port}, and run thsm doctor there`,
  };
}

export function reportRefusal(
  run: DoctorRun,
  name: string,
  server: string,
  { kind, cause, advice }: ConnectFailure,
): void {
  const address = addressOf(server);
  const [code, remedyName] = refusals[kind] ?? ["SERVER_REFUSES"];
  const text = `${name} cannot connect to the NATS server ${address}: ${cause}; ${advice}`;
  // Only small packets have passed if a login stalls after the greeting.
  const mtu = `ping -c 3 -M do -s 1400 -- ${shellQuote(endpointOf(server).host)}    # if only smaller sizes pass, repair the path or lower the MTU; otherwise run thsm doctor there`;
  const fix = remedyName ? remedy(remedyName) : kind === "silent" ? mtu : on(server, "thsm doctor");
  run.add(
    { code, text, fix, ...(code === "SERVER_REFUSES" && { address }) },
    code === "SERVER_REFUSES" ? text : server,
  );
}

/** Returns whether the member can use the streams through this server. */
async function checkAdmission(
  run: DoctorRun,
  login: Login,
  server: string,
  connection: NatsConnection,
): Promise<boolean> {
  const address = addressOf(server);
  const { max_payload: payload = maxPayload, jetstream } = connection.info ?? {};
  if (payload < maxPayload) {
    const text = `the NATS server ${address} has max_payload ${payload}, so it rejects long messages: its agent may be down`;
    run.report("SETTING_WRONG", text, remedy("onAgents"), "max_payload");
  }
  if (jetstream !== true) {
    const text = `JetStream is disabled on the NATS server ${address}, so it stores nothing: its disk may have been full, or its store may be damaged`;
    run.report("JETSTREAM_OFF", text, on(server, "thsm doctor"), address);
  }
  if (run.isLight) return jetstream === true;
  if (login.tls) reportExpiries(run, await serverExpiries([server], login.tls, loginMs));
  return (await checkPermissions(run, login, connection, address)) && jetstream === true;
}

export function checkVersion(run: DoctorRun, { server, version = "" }: Greeting): void {
  const vulnerabilities = knownVulnerabilities(version);
  if (vulnerabilities === undefined) return;
  const text = `the NATS server ${addressOf(server)}: ${vulnerabilities} (docs/install/upgrade.md, “nats-server”)`;
  const command =
    "apt install ./threshold-hsm-nats_*.deb && (systemctl disable --now nats-server; systemctl enable thsm-nats) && systemctl restart thsm-nats";
  run.report("SERVER_OLD", text, on(server, command));
}

/** Names the host on which a command is to be run. */
function on(server: string, command: string): string {
  const { host } = endpointOf(server);
  return isLoopback(host) ? command : `${command}    # on ${shellQuote(host)}`;
}

async function readNewestNumber(
  { name, cluster }: Login,
  connection: NatsConnection,
): Promise<number> {
  const reader = new StreamReader(connection);
  const newest = await Promise.allSettled([
    reader.last(streamNames.shares, `thsm.v1.share.${name}.>`),
    reader.last(streamNames.audit, `thsm.v1.audit.node.${name}`),
    reader.last(streamNames.audit, `thsm.v1.audit.node.${name}.>`),
  ]);
  const numbers = newest.map((answer) => {
    const message = answer.status === "fulfilled" ? answer.value : undefined;
    // A forged message on these subjects must not lead to advice to replace the node.
    if (!message || unlessRefused(() => verifyMessage(cluster, message))?.name !== name) return 0;
    const body = parseJson(message.payload);
    return body instanceof Object && "n" in body && typeof body.n === "number" ? body.n : 0;
  });
  return Math.max(...numbers);
}
