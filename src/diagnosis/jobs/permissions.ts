/** @module Whether a NATS server lets a member publish and subscribe as it must. Nothing that is sent is stored. */
import { PermissionViolationError } from "nats";
import { permissionsByRole, provisionerPermissions } from "../../deployment/nats-permissions.js";
import type { Role } from "../../identity/cluster.js";
import { probeHeaders } from "../../streams/access/probe.js";
import { keptStreams } from "../../streams/wire/subjects.js";
import type { Asker } from "../cluster/streams.js";

/** Subjects that streams capture. A stream rejects the probe because of its header. */
const stored = /^thsm\.v1\.(req|share|audit|key|deal)\./;
/**
 * Subjects on which a probe has no effect. The server discards a read or pull without a reply subject, members
 * drop an unsigned heartbeat, and the other probe subjects have no subscribers.
 */
const harmless =
  /^(thsm\.v1\.(beat|round|prep)\.|\$JS\.ACK\.|\$JS\.API\.(DIRECT\.GET|STREAM\.INFO|CONSUMER\.(INFO|MSG\.NEXT))\.)/;

export interface Permissions {
  /** Such as "publish to SUBJECT". */
  readonly denied: readonly string[];
  readonly receivesReplies: boolean;
  /** The subjects that change a stream, and that the provisioner may still use. */
  readonly left: readonly string[];
  /** The server's error about one of its limits. */
  readonly limit: string | undefined;
  /** False for a server that would store a probe. */
  readonly areStreamsTried: boolean;
}

export async function tryPermissions({
  name,
  role,
  cluster,
  connection,
}: Asker & { readonly role: Role | "provisioner" }): Promise<Permissions> {
  const { publish, subscribe } =
    role === "provisioner"
      ? provisionerPermissions(cluster.parties.map((one) => one.name))
      : permissionsByRole[role](name);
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
  // An update without a configuration is invalid, so it changes nothing even if it is permitted.
  const updates =
    role === "provisioner" ? keptStreams.map((one) => `$JS.API.STREAM.UPDATE.${one}`) : [];
  for (const subject of updates) connection.publish(subject, "");
  // The server answers in order, so all denials have arrived after the flush. The flush cannot hang, because
  // the connection drops an unresponsive server.
  await connection.flush();
  await connection.flush();
  const left = updates.filter((subject) => !denied.delete(`publish to ${subject}`));
  const receivesReplies = !denied.has(`subscribe to _INBOX_${name}.>`);
  return {
    denied: [...denied],
    receivesReplies,
    left,
    limit,
    areStreamsTried: headers !== undefined,
  };
}
