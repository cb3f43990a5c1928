/** @module What daemons do with session keys. */
import { publishDecision } from "../../src/client/keys/decisions.js";
import { endSessionKey, makePermanent } from "../../src/client/keys/session-keys.js";
import type { KeyRecord } from "../../src/keys/key-record.js";
import { pickKey, type Actions } from "./action.js";
import type { SimulatedClient } from "./client.js";
import type { Dice } from "./dice.js";
import { generate } from "./operations.js";
import type { World } from "./world.js";

/** The reason with which release 0.2.0 destroys a session key whose lease has expired. */
export const oldLeaseEnded = "its program's session is over";
const owner = `${"a".repeat(32)}.1`;
const leaseMs = 100_000;

type Deed = (world: World, client: SimulatedClient, record: KeyRecord) => Promise<unknown>;

const copy: Deed = async (world, { bus }, record) => {
  await makePermanent(bus, record, {}, {});
  world.reach("made permanent");
  const key = world.ledger.keys.find(({ hash }) => hash === record.hash);
  if (key !== undefined) key.isPermanent = true;
};

const close: Deed = async (world, { bus }, record) => {
  const isEnded = await endSessionKey(bus, record, owner, {});
  world.reach(isEnded ? "session key ended" : "copy outlives its session");
};

/** Its reason lets `authority.ts` tell it from a deliberate destruction. */
const closeAsReleased: Deed = async (world, { bus }, record) => {
  await publishDecision(bus, record, { type: "destroyed", reason: oldLeaseEnded });
  if (record.owner === undefined) world.reach("released daemon ends a permanent key");
};

export const sessionActions: Actions = {
  "generate a session key": {
    weight: 1,
    run: (world, dice) =>
      generate(world, dice, dice.bytes(16).toString("hex"), {
        owner,
        ends: world.clock.time(leaseMs),
      }),
  },
  "copy a session key": action("copies", [copy]),
  "close a session": action("closes the session of", [close]),
  "copy while the session closes": action("copies, and closes the session of", [copy, close]),
  "close a session with release 0.2.0": action("runs 0.2.0, and ends", [closeAsReleased]),
};

/** The deeds start from the same view of the key, in any order, and up to four rounds of messages apart. */
function action(verb: string, deeds: readonly Deed[]): Actions[string] {
  return {
    weight: 1,
    async run(world: World, dice: Dice) {
      const { client, record, name } = pickKey(world, dice, "active") ?? {};
      if (client === undefined || record?.wasBound !== true) return undefined;
      for (const [index, deed] of dice.shuffled(deeds).entries()) {
        if (index > 0) await world.run(dice.below(5));
        world.command(client, () => deed(world, client, record));
      }
      return `${client.name} ${verb} ${name}`;
    },
  };
}
