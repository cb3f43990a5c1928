/** @module Whether a NATS server lets a member publish and subscribe as it must. Nothing that is sent is stored. */
import { PermissionViolationError, type NatsConnection } from "nats";
import {
  auditorPermissions,
  clientPermissions,
  nodePermissions,
  operatorPermissions,
  provisionerPermissions,
  type NatsPermissions,
} from "../../deployment/nats-permissions.js";
import { addressOf } from "../../streams/greetings.js";
import { probeHeaders } from "../../streams/probe.js";
import { keptStreams } from "../../streams/subjects.js";
import type { Cluster, Role } from "../../identity/cluster.js";
import { editor, onWorkstation, shellQuote } from "./fix-commands.js";
import type { DoctorRun } from "./doctor-run.js";

interface ProbedMember {
  readonly name: string;
  readonly role: Role | "provisioner";
  readonly cluster: Cluster;
}

export const permissionsByRole: Readonly<Record<Role, (name: string) => NatsPermissions>> = {
  node: nodePermissions,
  client: clientPermissions,
  operator: operatorPermissions,
  auditor: auditorPermissions,
};

/** Subjects that streams capture. A stream rejects the probe because of its header. */
const stored = /^thsm\.v1\.(req|share|audit|key|deal)\./;
/**
 * Subjects on which a probe has no effect. The server discards a read or pull without a reply subject, members
 * drop an unsigned heartbeat, and the other probe subjects have no subscribers.
 */
const harmless =
  /^(thsm\.v1\.(beat|round|prep)\.|\$JS\.ACK\.|\$JS\.API\.(DIRECT\.GET|STREAM\.INFO|CONSUMER\.(INFO|MSG\.NEXT))\.)/;

/** Returns whether the member can at least receive replies. */
export async function checkPermissions(
  run: DoctorRun,
  member: ProbedMember,
  server: string,
  connection: NatsConnection,
): Promise<boolean> {
  const { name, role, cluster } = member;
  const { publish, subscribe } = permissionsOf(member);
  const denied = new Set<string>();
  let limit: string | undefined;
  void (async () => {
    for await (const status of connection.status()) {
      if (status.type !== "error") continue;
      const { error } = status;
      if (!(error instanceof PermissionViolationError)) limit = error.message;
      else
        denied.add(
          `${error.operation === "publish" ? "publish" : "subscribe"} to ${error.subject}`,
        );
    }
  })();
  const listening = subscribe.allow.map((subject) =>
    connection.subscribe(subject, { callback: () => undefined }),
  );
  for (const one of listening) one.unsubscribe();
  const headers = probeHeaders(connection);
  for (const subject of publish.allow) {
    const isRead = subject.startsWith("$JS.API.") && role !== "auditor";
    const concrete = isRead ? subject : subject.replaceAll(/[*>]/g, "thsm-doctor");
    if (harmless.test(subject)) connection.publish(concrete, "");
    else if (stored.test(subject) && headers) connection.publish(concrete, "", { headers });
  }
  const address = addressOf(server);
  if (headers === undefined) {
    run.note(`did not check the permissions for the streams on ${address}, which is too old`);
  }
  // An update without a configuration is invalid, so it changes nothing even if it is permitted.
  const updates =
    role === "provisioner" ? keptStreams.map((one) => `$JS.API.STREAM.UPDATE.${one}`) : [];
  for (const subject of updates) connection.publish(subject, "");
  // The server answers in order, so all denials have arrived after the flush. The flush cannot hang, because
  // the connection drops an unresponsive server.
  await connection.flush();
  await connection.flush();
  const left = updates.filter((subject) => !denied.delete(`publish to ${subject}`));
  if (left.length > 0) reportLeftovers(run, `the NATS server ${address}`, left);
  const [token] = cluster.tokens;
  const same = `--token ${shellQuote(`${token?.name}=${token?.clients.join(",")}`)}`;
  const command = onWorkstation(`thsm cluster change --dir ./cluster ${same}`);
  const remedy = cluster.roster
    ? "its agent may be down"
    : "regenerate server.conf on the admin workstation, copy it to that server, and restart the server";
  if (limit !== undefined) {
    run.report(
      "SERVER_REFUSES",
      `the NATS server ${address} reports to ${name}: ${limit}; ${remedy}`,
      command,
    );
  }
  if (denied.size === 0) return true;
  const text = `on the NATS server ${address}, ${role} ${name} may not ${[...denied].join(", ")}: its server.conf was edited or is from another version; ${remedy}`;
  run.report("PERMISSION_MISSING", text, command);
  return !denied.has(`subscribe to _INBOX_${name}.>`);
}

export function reportLeftovers(run: DoctorRun, where: string, subjects: readonly string[]): void {
  const text = `${where} still permits ${subjects.join(", ")}, which can erase the audit log: unless a rotation or a repair is in progress, ${run.hasRoster ? "lock the server" : "remove these lines from server.conf"}`;
  run.report(
    "PERMISSION_LEFT",
    text,
    `${editor} /etc/nats/server.conf && nats-server --signal reload    # on that NATS server`,
  );
}

function permissionsOf({ name, role, cluster }: ProbedMember): NatsPermissions {
  if (role === "provisioner") return provisionerPermissions(cluster.parties.map((one) => one.name));
  return permissionsByRole[role](name);
}
