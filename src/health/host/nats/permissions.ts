/** @module Whether a NATS server lets a member publish and subscribe as it must. Nothing that is sent is stored. */
import { PermissionViolationError, type NatsConnection } from "nats";
import { permissionsByRole, provisionerPermissions } from "../../../deployment/nats-permissions.js";
import { probeHeaders } from "../../../streams/access/probe.js";
import { keptStreams } from "../../../streams/wire/subjects.js";
import { remedy } from "../../remedies.js";
import type { DoctorRun } from "../doctor-run.js";
import type { Login } from "../roles/member.js";

/** Subjects that streams capture. A stream rejects the probe because of its header. */
const stored = /^thsm\.v1\.(req|share|audit|key|deal)\./;
/**
 * Subjects on which a probe has no effect. The server discards a read or pull without a reply subject, members
 * drop an unsigned heartbeat, and the other probe subjects have no subscribers.
 */
const harmless =
  /^(thsm\.v1\.(beat|round|prep)\.|\$JS\.ACK\.|\$JS\.API\.(DIRECT\.GET|STREAM\.INFO|CONSUMER\.(INFO|MSG\.NEXT))\.)/;

/** Returns whether the member receives replies, without which no other check of this server can work. */
export async function checkPermissions(
  run: DoctorRun,
  { name, role, cluster }: Login,
  connection: NatsConnection,
  address: string,
): Promise<boolean> {
  const { publish, subscribe } =
    role === "provisioner"
      ? provisionerPermissions(cluster.parties.map((one) => one.name))
      : permissionsByRole[role](name);
  const denied = new Set<string>();
  const where = `the NATS server ${address}`;
  const fix = remedy("onAgents");
  void (async () => {
    for await (const status of connection.status()) {
      if (status.type !== "error") continue;
      const { error } = status;
      if (!(error instanceof PermissionViolationError))
        run.report("SERVER_REFUSES", `${where} reports to ${name}: ${error.message}`, fix);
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
  // An update without a configuration is invalid, so it changes nothing even if it is permitted.
  const updates =
    role === "provisioner" ? keptStreams.map((one) => `$JS.API.STREAM.UPDATE.${one}`) : [];
  for (const subject of updates) connection.publish(subject, "");
  // The server answers in order, so all denials have arrived after the flush. The flush cannot hang, because
  // the connection drops an unresponsive server.
  await connection.flush();
  await connection.flush();
  const left = updates.filter((subject) => !denied.delete(`publish to ${subject}`));
  if (headers === undefined)
    run.note(`did not check the permissions for the streams on ${where}, which is too old`);
  if (left.length > 0) {
    const text = `${where} still permits ${left.join(", ")}, which can erase the audit log: unless a repair is in progress, lock the server`;
    run.report("PERMISSION_LEFT", text, "thsm agent set --lock    # on that NATS server");
  }
  if (denied.size > 0) {
    const text = `on ${where}, ${role} ${name} may not ${[...denied].join(", ")}: its server.conf was edited, and its agent may be down`;
    run.report("PERMISSION_MISSING", text, fix);
  }
  return !denied.has(`subscribe to _INBOX_${name}.>`);
}
