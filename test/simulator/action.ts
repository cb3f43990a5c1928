/** @module What a step of a run is made of. To extend the simulator, add an action to one of the tables in `plan.ts`. */
import type { KeyRecord } from "../../src/keys/key-record.js";
import type { SimulatedClient } from "./client.js";
import type { Dice } from "./dice.js";
import type { World } from "./world.js";

export interface Action {
  /** How often a run that uses this action chooses it, relative to the others. */
  readonly weight: number;
  /** Returns what it did, or undefined if it does not apply now. All its choices come from `dice`. */
  run(world: World, dice: Dice): string | undefined | Promise<string | undefined>;
}

export type Actions = Readonly<Record<string, Action>>;

/** An honest client that is in the token by the newest cluster.toml. */
export function pickClient(world: World, dice: Dice): SimulatedClient | undefined {
  return dice.pick([...world.clients.values()].filter(({ name }) => world.members.includes(name)));
}

/** Such a client, and its view of a key that is in one of these states. */
export function pickKey(
  world: World,
  dice: Dice,
  ...states: KeyRecord["state"][]
): { client: SimulatedClient; record: KeyRecord; name: string } | undefined {
  const client = pickClient(world, dice);
  const records = world.keyIds.flatMap((id) => client?.keys.record(id) ?? []);
  const record = dice.pick(records.filter(({ state }) => states.includes(state)));
  return client && record && { client, record, name: `key ${record.keyId.slice(0, 4)}` };
}
