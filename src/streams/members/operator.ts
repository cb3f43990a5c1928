/** @module Publishes an operator's signed events in THSM_AUDIT. */
import type { NatsConnection } from "nats";
import { HsmError } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { readIdentityFile } from "../../identity/identity-file.js";
import { signClusterEvent, type ClusterEventFields } from "../wire/cluster-events.js";
import { signAs } from "../wire/envelope.js";
import { Publisher, type Stored } from "../access/publish.js";
import { StreamReader } from "../access/read.js";
import { formatSubject, streamNames, type Subject } from "../wire/subjects.js";
import { openMember } from "./member.js";

/** An operator's connection to the cluster. */
export interface Operator {
  readonly name: string;
  readonly cluster: Cluster;
  readonly connection: NatsConnection;
  readonly reader: StreamReader;
  /** Signs `body` and stores it in THSM_AUDIT. */
  readonly say: (subject: Subject, body: object) => Promise<Stored>;
  /** Signs a cluster event and stores it in THSM_KEY. */
  readonly announce: (event: ClusterEventFields) => Promise<Stored>;
}

/**
 * Connects as the operator whose operator.toml is `configFile`, runs `action`, and disconnects.
 * @throws HsmError `ERR_INVALID_CONFIG`; `ERR_UNTRUSTED_FILE`; `ERR_BROKER_UNREACHABLE`
 */
export async function withOperator<T>(
  configFile: string,
  action: (operator: Operator) => Promise<T>,
): Promise<T> {
  const { name, role, cluster, connection, identityFile } = await openMember(configFile);
  try {
    if (role !== "operator" || identityFile === undefined) {
      throw new HsmError(
        "ERR_INVALID_CONFIG",
        `${configFile}: expected an operator's configuration with identityFile, got that of ${role} ${name}`,
      );
    }
    const identity = (await readIdentityFile(identityFile)).openUnprotected();
    const reader = new StreamReader(connection);
    const publisher = new Publisher(connection, reader, name);
    try {
      return await action({
        name,
        cluster,
        connection,
        reader,
        announce: (event) => publisher.publish(signClusterEvent(identity, event)),
        // The public API accepts any body, so the callers give theirs a type.
        say: (subject, body) =>
          publisher.publish(
            signAs<object>(identity, streamNames.audit, formatSubject(subject), body),
          ),
      });
    } finally {
      publisher.close();
    }
  } finally {
    await connection.close();
  }
}
