/** @module Looks at a cluster's streams with the workstation's login. */
import { jetstreamManager, type StreamConfig } from "@nats-io/jetstream";
import type { NatsConnection } from "nats";
import { openMember } from "../../../src/streams/members/member.js";
import { eventually } from "../../support/eventually.js";
import type { Machines } from "../../support/joined-cluster.js";

async function withWorkstation<T>(
  machines: Machines,
  work: (connection: NatsConnection) => Promise<T>,
): Promise<T> {
  const { connection } = await openMember(machines.at("admin/workstation/operator.toml"));
  try {
    return await work(connection);
  } finally {
    await connection.close();
  }
}

/** The names of the streams that have a property. */
async function streamsThat(
  connection: NatsConnection,
  has: (config: StreamConfig) => unknown,
): Promise<string[]> {
  const { streams } = await jetstreamManager(connection, { checkAPI: false, timeout: 20_000 });
  // The list lacks a stream while that elects its leader.
  const configs = await eventually("all five streams", async () => {
    const all = await streams.list().next();
    return all.length === 5 ? all.map(({ config }) => config) : undefined;
  });
  return configs.filter(has).map(({ name }) => name);
}

export async function untilNoneRepublishes(machines: Machines): Promise<void> {
  await withWorkstation(machines, (connection) =>
    eventually(
      "streams that do not republish",
      async () => (await streamsThat(connection, (one) => one.republish)).length === 0,
      120_000,
    ),
  );
}
