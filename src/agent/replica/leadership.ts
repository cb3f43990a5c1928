/** @module Asks a stream's leader about its replicas, and makes it hand over. */
import type { StreamInfo } from "@nats-io/jetstream";
import type { NatsConnection } from "nats";
import { stepDownOf } from "../../deployment/agent-permissions.js";
import { canChooseLeader } from "../../streams/connection/server-versions.js";
import { keepsUp } from "../../streams/layout/replicas.js";
import type { Leadership } from "./verdict.js";

const timeout = 2000;

/** Undefined if NATS does not answer. */
export function leaderInfo(
  connection: NatsConnection,
  stream: string,
): Promise<Partial<StreamInfo> | undefined> {
  return connection
    .request(`$JS.API.STREAM.INFO.${stream}`, "", { timeout })
    .then((reply) => reply.json<StreamInfo>())
    .catch(() => undefined);
}

/** Undefined without a leader. */
export async function leadershipOf(
  connection: NatsConnection,
  server: string,
  stream: string,
): Promise<Leadership | undefined> {
  const { cluster, state } = (await leaderInfo(connection, stream)) ?? {};
  if (!cluster?.leader || state === undefined) return undefined;
  const up = [{ name: cluster.leader, lag: 0 }, ...(cluster.replicas ?? []).filter(keepsUp)];
  return {
    last: state.last_seq,
    isCurrent: up.some((one) => one.name === server && !one.lag),
    areOthersUp: up.filter((one) => one.name !== server).length >= 2,
  };
}

/** Replicas can differ unnoticed after a trim without a purge. Such a replica may stop signing when it leads. */
export function mayHaveDiverged({ config, state }: Pick<StreamInfo, "config" | "state">): boolean {
  return config.deny_purge && state.first_seq > 1;
}

/** Returns whether the leader has stepped down. It is asked only if one of `successors` keeps up. */
export async function stepDown(
  connection: NatsConnection,
  stream: string,
  successors: NonNullable<NonNullable<StreamInfo["cluster"]>["replicas"]>,
): Promise<boolean> {
  const fit = successors.filter(keepsUp);
  // Two servers with gaps must not keep choosing each other.
  const next = fit[Math.floor(Math.random() * fit.length)];
  if (next === undefined) return false;
  const choice = JSON.stringify({ placement: { preferred: next.name } });
  const canChoose = canChooseLeader(connection.info?.version ?? "");
  const reply = await connection.request(stepDownOf(stream), canChoose ? choice : "", { timeout });
  return reply.json<{ error?: unknown }>().error === undefined;
}
