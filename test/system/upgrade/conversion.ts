/** @module What happens to streams that republish once all members are upgraded and have a roster. */
import { jetstreamManager, type StreamConfig } from "@nats-io/jetstream";
import { expect } from "chai";
import type { NatsConnection } from "nats";
import { openMember } from "../../../src/members/member.js";
import { evicts } from "../../../src/streams/layout/eviction.js";
import { eventually } from "../../support/eventually.js";
import { servers, type Machines } from "../../support/joined-cluster.js";

export async function withWorkstation<T>(
  machines: Machines,
  work: (connection: NatsConnection, name: string) => Promise<T>,
): Promise<T> {
  const { connection, name } = await openMember(machines.at("admin/workstation/operator.toml"));
  try {
    return await work(connection, name);
  } finally {
    await connection.close();
  }
}

/** The names of the streams that have a property. */
export async function streamsThat(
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

/** Waits until no stream republishes, then makes the streams evict, and waits for that. */
export function convert(machines: Machines, agents: readonly string[] = servers): Promise<void> {
  return withWorkstation(machines, async (connection) => {
    const count = async (has: (config: StreamConfig) => unknown): Promise<number> =>
      (await streamsThat(connection, has)).length;
    const isConverted = async (): Promise<boolean> => (await count((one) => one.republish)) === 0;
    await eventually("streams that do not republish", isConverted, 120_000);
    expect(await count(evicts)).to.equal(0);
    const set = ["agent", "set", "--when-full", "evict"];
    await Promise.all(
      agents.map((name) => machines.ok(...set, "--config", machines.at(name, "agent.toml"))),
    );
    await eventually("streams that evict", async () => (await count(evicts)) === 3, 120_000);
    expect(await isConverted()).to.equal(true);
  });
}
