/** @module The machines of the schedule, by name, and the sites where they stand. */

export const serverNames: readonly string[] = ["nats-1", "nats-2", "nats-3"];
export const nodeNames: readonly string[] = ["n1", "n2", "n3", "n4", "n5"];
/** The host of the PKCS#11 daemon and the applications. */
export const clientHost = "client";
export const auditorHost = "auditor";
/** A second client on the first one's host, whose login only the floods use. */
export const flooderName = "runaway";
export const allHosts: readonly string[] = [...serverNames, ...nodeNames, clientHost, auditorHost];

export const sites: Readonly<Record<string, readonly string[]>> = {
  a: ["nats-1", "n1", "n2", clientHost],
  b: ["nats-2", "n3", "n4"],
  c: ["nats-3", "n5", auditorHost],
};

/** A host's main process has the host's name. A server's host also runs this one. */
export function agentOf(server: string): string {
  return `agent-${server}`;
}

export const agentNames: readonly string[] = serverNames.map(agentOf);
