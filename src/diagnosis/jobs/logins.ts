/** @module Logs a member in to each NATS server, because it uses only one until that one fails. */
import type { NatsConnection } from "nats";
import { HsmError, unlessRefused } from "../../errors.js";
import { readCluster, type Role } from "../../identity/cluster.js";
import { silentLogger } from "../../log.js";
import {
  serverExpiries,
  type Expiry,
  type TlsFiles,
} from "../../streams/connection/certificates.js";
import { explainFailure } from "../../streams/connection/connect-failure.js";
import { connectNats } from "../../streams/connection/connection.js";
import { verifyMessage } from "../../streams/wire/envelope.js";
import { StreamReader } from "../../streams/access/read.js";
import { streamNames } from "../../streams/wire/subjects.js";
import { parseJson } from "../../validation/validate.js";
import { streamFindings } from "../cluster/streams-only.js";
import type { Asker } from "../cluster/streams.js";
import { tryPermissions, type Permissions } from "./permissions.js";

export interface LoginTrial {
  readonly name: string;
  readonly role: Role | "provisioner";
  readonly clusterFile: string;
  readonly loginFile: string;
  readonly tls: TlsFiles | undefined;
  readonly servers: readonly string[];
  readonly timeoutMs: number;
  /** Only logs in. Everything else leaves errors in the server's log, or is a part of the status. */
  readonly isLight: boolean;
  readonly clockLimitMs: number;
}

export type Refusal = ReturnType<typeof explainFailure>;

export interface Admission {
  readonly expiries: readonly Expiry[];
  readonly info:
    | Pick<NonNullable<NatsConnection["info"]>, "max_payload" | "jetstream" | "server_name">
    | undefined;
  readonly permissions: Permissions | undefined;
}

export interface Logins {
  /** In the order of `servers`. */
  readonly outcomes: readonly (Refusal | Admission)[];
  readonly isConnected: boolean;
  /** For the roles that may not see the whole status. */
  readonly view?: Awaited<ReturnType<typeof streamFindings>>;
  /** Nodes only: see `newestNumber`. */
  readonly published?: number;
}

export async function tryLogins(trial: LoginTrial): Promise<Logins> {
  const { name, role, tls, timeoutMs, isLight } = trial;
  const cluster = await readCluster(trial.clusterFile);
  const [opened, good]: [NatsConnection[], Asker[]] = [[], []];
  const tryOne = async (server: string): Promise<Refusal | Admission> => {
    let connection: NatsConnection;
    try {
      connection = await connectNats({ ...trial, servers: [server], log: silentLogger });
    } catch (error) {
      if (!(error instanceof HsmError) || error.code !== "ERR_BROKER_UNREACHABLE") throw error;
      return explainFailure(error.cause);
    }
    opened.push(connection);
    const [asker, { info }] = [{ name, role, cluster, connection }, connection];
    const expiries =
      tls === undefined || isLight ? [] : await serverExpiries([server], tls, timeoutMs);
    const permissions = isLight ? undefined : await tryPermissions(asker);
    if (info?.jetstream === true && permissions?.receivesReplies !== false) good.push(asker);
    return { expiries, info, permissions };
  };
  try {
    const outcomes = await Promise.all(trial.servers.map(tryOne));
    const [asker, isConnected] = [good[0], good.length > 0];
    if (asker === undefined || isLight || (role !== "node" && role !== "provisioner"))
      return { outcomes, isConnected };
    const view = await streamFindings(asker, trial.clockLimitMs);
    const published = role === "node" ? await newestNumber(asker) : 0;
    return { outcomes, isConnected, view, published };
  } finally {
    await Promise.all(opened.map((connection) => connection.close()));
  }
}

/** The number of the node's newest message on the streams, which its journal must have too. */
async function newestNumber({ name, cluster, connection }: Asker): Promise<number> {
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
