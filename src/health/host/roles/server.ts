/** @module The machine of a NATS server. Its agent derives server.conf from agent.toml, so the checks take their settings from there. */
import { isIP } from "node:net";
import { dirname, join } from "node:path";
import {
  agentFiles,
  hostAndPort,
  readAgentConfig,
  type AgentConfig,
} from "../../../deployment/agent-config.js";
import { readAgentState } from "../../../deployment/agent-state.js";
import { serverSlots } from "../../../deployment/cluster-certificates.js";
import { isolates } from "../../../deployment/nats-config.js";
import { isWrittenByAgent } from "../../../deployment/server-conf.js";
import { activeStore } from "../../../deployment/server-store.js";
import { readCluster } from "../../../identity/cluster.js";
import { isLoopback } from "../../../identity/names.js";
import { readText } from "../../../identity/settings-file.js";
import { runToEnd } from "../../../base/process/run-program.js";
import { greetings } from "../../../streams/connection/greetings.js";
import { canSync } from "../../../streams/connection/server-versions.js";
import { remedy } from "../../remedies.js";
import type { DoctorRun } from "../doctor-run.js";
import { checkCertificates } from "../files/certificates.js";
import { checkDirectory } from "../files/directories.js";
import { checkSecret } from "../files/secrets.js";
import { edit, shellQuote } from "../fix-commands.js";
import { checkHealth } from "../nats/nats-health.js";
import { checkStore } from "../nats/nats-store.js";
import { checkVersion, responseTimeoutMs } from "../nats/servers.js";
import { findNatsServer } from "../services/programs.js";
import { restartOf, type Outage, type Service } from "../services/service.js";

const regenerate = "systemctl restart thsm-agent    # which regenerates server.conf";

interface CheckedServer {
  readonly name?: string;
  readonly server?: Outage | undefined;
  readonly agent?: Outage | undefined;
}

export async function checkServer(
  { server, agent }: { readonly server: Service; readonly agent: Service },
  run: DoctorRun,
): Promise<CheckedServer> {
  const path = agent.configFile;
  const dir = dirname(path);
  const rejoin = remedy("rejoin");
  run.recordCheck(`${path} and the agent`);
  const config = await run.load(path, readAgentConfig, rejoin);
  if (config === undefined) return {};
  await run.attempt("SETTING_WRONG", rejoin, () => readCluster(join(dir, agentFiles.cluster)));
  for (const login of [agentFiles.login, agentFiles.receiptLogin])
    await checkSecret(run, join(dir, login), rejoin);
  await checkDirectory(run, { path: dir, setting: "for server.conf and rosters" });
  const hasTls = await run.passes("the TLS files", () => checkTls(run, dir, config));
  const text = await run.attempt("SETTING_WRONG", regenerate, () => readText(server.configFile));
  if (hasTls && text !== undefined)
    await run.check(server.configFile, () => checkServerConf(run, server.configFile, text));
  const store = activeStore(config);
  await run.check(store, () => checkStore(run, store, text ?? "", server));

  const state = await readAgentState(dir);
  // The agent sends its warnings to the status itself.
  for (const warning of run.isLight ? [] : (state?.warnings ?? []))
    run.report(
      "AGENT",
      `the agent reports for this server: ${warning}`,
      `thsm --config ${shellQuote(path)} agent show`,
    );
  const effect =
    "Signing continues, but this server admits no new member, keeps admitting retired ones, and gets no new certificates";
  return {
    name: config.name,
    server: await findOutage(run, path, config, server, isolates(text ?? "")),
    agent: state ? undefined : { text: `thsm-agent is not running. ${effect}` },
  };
}

async function checkTls(
  run: DoctorRun,
  dir: string,
  { tls, name, host, hosts }: AgentConfig,
): Promise<void> {
  if (!tls) return;
  await checkDirectory(run, { path: join(dir, "tls"), setting: "for renewed certificates" });
  for (const { usage, file, caFile } of serverSlots(hosts.length > 1)) {
    const keyFile = join(dir, "tls", usage === "route" ? "route.key" : "server.key");
    const own = await checkCertificates(
      run,
      { certFile: join(dir, file), keyFile, caFile: join(dir, caFile) },
      name,
    );
    // Members and the other servers know a server by its host.
    if (!own || usage === "member" || (isIP(host) ? own.checkIP(host) : own.checkHost(host)))
      continue;
    const text = `${join(dir, file)} is for ${own.subjectAltName ?? "no host"}, but this server's host is ${host}`;
    run.report("CERTIFICATE_WRONG", text, remedy("rejoin"));
  }
}

export async function checkServerConf(run: DoctorRun, path: string, text: string): Promise<void> {
  const program = findNatsServer();
  if (!isWrittenByAgent(text))
    return run.report(
      "SETTING_WRONG",
      `${path} has been edited or damaged since its agent wrote it`,
      regenerate,
    );
  if (program === undefined)
    return run.note(`did not check the syntax of ${path}: nats-server is not on the PATH`);
  run.recordCheck(`nats-server -t on ${path}`);
  const { code, out, error } = await runToEnd(program, ["-t", "-c", path]);
  if (code === null || code >= 126) {
    const fault = `${program} crashes or cannot be executed: install it again (docs/install/install.md)`;
    run.report("PROGRAM_UNREADABLE", fault, `${shellQuote(program)} -v    # after reinstalling it`);
  } else if (code !== 0) {
    run.report(
      "SETTING_WRONG",
      `nats-server rejects ${path}: ${(error || out).trim()}`,
      regenerate,
    );
  }
}

async function findOutage(
  run: DoctorRun,
  path: string,
  config: AgentConfig,
  service: Service,
  isIsolated: boolean,
): Promise<Outage | undefined> {
  const [first] = service.running;
  // The status greets the server, and sees its routes and streams.
  if (first && (run.isLight || first.isFrozen)) return undefined;
  const { host, listen = "0.0.0.0", port } = config;
  const bound = listen === "host" || isLoopback(host) ? host : listen;
  const address = hostAndPort(/^[0.:]+$/.test(bound) ? "127.0.0.1" : bound, port);
  run.recordCheck(`the NATS server ${address}`);
  const [greeting] = await greetings([`nats://${address}`], responseTimeoutMs);
  if (greeting === undefined || greeting.absence !== undefined) {
    const why = `${address}: ${greeting?.absence}`;
    if (first) return { text: `nats-server (process ${first.pid}) does not answer on ${why}` };
    const isTaken = greeting?.failure !== "refused";
    return {
      text: `nats-server is not running${isTaken ? `, and another program may use ${why}` : ""}`,
    };
  }
  const processRun = run.of("serverProcess");
  checkVersion(processRun, greeting);
  checkSyncing(processRun, path, config, greeting.version ?? "");
  if (greeting.hasJetStream !== false) {
    await processRun.check("the health of the NATS server", () =>
      checkHealth(processRun, config, service),
    );
  } else if (isIsolated) {
    const text = "nats-server runs without JetStream, because its copy of a stream is damaged";
    processRun.report("JETSTREAM_OFF", text, remedy("repairReplica"));
  } else {
    const text =
      "nats-server is running, but JetStream is disabled until it is restarted with enough disk space. Its log has the cause";
    processRun.report("JETSTREAM_OFF", text, restartOf(service));
  }
  return undefined;
}

/** A release that cannot sync has the finding SERVER_OLD. */
export function checkSyncing(
  run: DoctorRun,
  path: string,
  { syncAlways, tls, host }: Pick<AgentConfig, "syncAlways" | "tls" | "host">,
  version: string,
): void {
  const isDevelopment = isLoopback(host) && !tls;
  if (syncAlways || isDevelopment || !canSync(version)) return;
  const text = `nats-server acknowledges messages before fsync, so a power failure can lose them and make the nodes refuse to sign: set syncAlways = true in ${path}. A few seconds later, restart nats-server, on one server at a time`;
  run.report("SERVER_UNSYNCED", text, edit(path));
}
