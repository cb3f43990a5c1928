/** @module What a running NATS server shows of itself on its monitoring port. */
import type { AgentConfig } from "../../../deployment/agent-config.js";
import type { DoctorRun } from "../doctor-run.js";
import { restartOf, type Service } from "../services/service.js";
import { responseTimeoutMs } from "./servers.js";

/** @throws if the port does not answer */
export async function checkHealth(
  run: DoctorRun,
  { monitorPort, hosts, routePort }: AgentConfig,
  service: Service,
): Promise<void> {
  if (monitorPort === undefined) return;
  run.recordCheck("the health, routes and connections of the NATS server");
  const read = async (page: string): Promise<Record<string, unknown>> => {
    const options = { signal: AbortSignal.timeout(responseTimeoutMs), redirect: "error" } as const;
    return Object(await (await fetch(`http://127.0.0.1:${monitorPort}/${page}`, options)).json());
  };
  const { connections, max_connections: limit, remotes } = await read("varz");
  if (Number(connections) >= 0.9 * Number(limit)) {
    const text = `nats-server has nearly reached its limit of ${Number(limit)} connections: stop the program that holds them`;
    run.report("SERVER_REFUSES", text, "ss -tnp state established");
  }
  if (Number(remotes) < hosts.length - 1) {
    const text = `nats-server is connected to only ${Number(remotes)} of the ${hosts.length - 1} other servers. Each of ${hosts.join(", ")} must run, allow TCP port ${routePort} in its firewall, and have route certificates from the same CA. The server's log has the error`;
    return run.report("SERVER_AWAY", text, "thsm doctor    # on each of the other servers");
  }
  const { status, error } = await read("healthz");
  if (status === "ok") return;
  const text = `nats-server reports that it is not healthy: ${String(error)}. A server that is catching up recovers by itself`;
  run.report("JETSTREAM_OFF", text, restartOf(service));
}
