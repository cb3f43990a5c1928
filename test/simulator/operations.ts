/** @module What honest users and administrators do. */
import { destroyKey } from "../../src/client/keys/destroy.js";
import { publishDecision } from "../../src/client/keys/decisions.js";
import { awaitRevival, reviveKey } from "../../src/client/keys/revive.js";
import { presentBackup } from "../../src/keys/backups.js";
import type { KeyRecord } from "../../src/keys/key-record.js";
import { canRedealFromEarlier } from "../../src/keys/redeal.js";
import { holderNames } from "../../src/keys/dealing.js";
import { pickClient, pickKey, type Actions } from "./action.js";
import { order } from "./administrator.js";
import type { SimulatedClient } from "./client.js";
import { Dealer, type NewKey, type Sharing } from "./dealer.js";
import type { Dice } from "./dice.js";
import { restrictions } from "./protections.js";
import type { World } from "./world.js";

const letGoMs = 40_000;
/** Each jump is shorter than the longest gap that counts towards a deletion delay. */
const jumpMs = 30_000;

/** Too slow for most runs. */
export const longActions: Actions = {
  "refresh until old dealings are forgotten": {
    weight: 0,
    async run(world, dice) {
      const { client, record, name } = pickKey(world, dice, "active") ?? {};
      if (client === undefined || record === undefined) return undefined;
      for (let count = 0; count < 19 && world.violation === undefined; count++) {
        const now = client.keys.record(record.keyId) ?? record;
        const dealers = dice.some(now.dealing.holders, now.dealing.threshold);
        world.command(client, () => new Dealer(world, client, now.keyId).refresh(now, dealers));
        await world.run();
      }
      const { dealing, others } = client.keys.record(record.keyId) ?? record;
      if (others.length < dealing.refreshes) world.reach("dealings forgotten");
      return `${client.name} refreshes ${name} 19 times`;
    },
  },
};

export const operations: Actions = {
  generate: {
    weight: 1,
    run: (world, dice) => generate(world, dice, dice.bytes(16).toString("hex")),
  },
  "retry with the same key id": {
    weight: 2,
    run(world, dice) {
      const key = dice.pick(world.keyIds);
      return key && generate(world, dice, key);
    },
  },
  refresh: {
    weight: 4,
    run(world, dice) {
      const { client, record, name } = pickKey(world, dice, "active") ?? {};
      if (client === undefined || record === undefined) return undefined;
      const dealers = dice.some(record.dealing.holders, record.dealing.threshold);
      world.command(client, () => new Dealer(world, client, record.keyId).refresh(record, dealers));
      return `${client.name} refreshes ${name}`;
    },
  },
  redeal: {
    weight: 4,
    run(world, dice) {
      const { client, record, name } = pickKey(world, dice, "active") ?? {};
      if (client === undefined || record === undefined) return undefined;
      const sharing = pickSharing(world, dice);
      const leaving = record.dealing.parties.filter((node) => !sharing.parties.includes(node));
      const lost = leaving.filter((node) => !world.node(node).isResponsive || dice.oneIn(3));
      const base =
        record.others.findLast((one) => canRedealFromEarlier(record, one, lost)) ?? record.dealing;
      const holders = holderNames(base);
      const approvers = dice.some(holders, dice.oneIn(6) ? base.threshold - 1 : holders.length);
      const options = { wantsDealer: dice.oneIn(8), hasCustodians: dice.oneIn(4) };
      const move = { ...sharing, base, lost, approvers, ...options };
      world.command(client, () => new Dealer(world, client, record.keyId).redeal(record, move));
      const details = `from epoch ${base.epoch}, lost [${lost.join()}], approved by [${approvers.join()}]`;
      return `${client.name} redeals ${name} to ${textOf(sharing)}, ${details}`;
    },
  },
  restore: {
    weight: 3,
    run(world, dice) {
      const { client, record, name } = pickKey(world, dice, "active") ?? {};
      if (client === undefined || record === undefined || !presentBackup(record)) return undefined;
      const sharing = pickSharing(world, dice);
      const move = { ...sharing, base: record.dealing, lost: [], approvers: undefined };
      world.command(client, () => new Dealer(world, client, record.keyId).redeal(record, move));
      return `${client.name} restores ${name} to ${textOf(sharing)}`;
    },
  },
  destroy: {
    weight: 3,
    run(world, dice) {
      const { client, record, name } = pickKey(world, dice, "active") ?? {};
      if (client === undefined || record === undefined) return undefined;
      world.command(client, async () => {
        const result = await destroyKey(client.bus, record, {});
        const key = world.ledger.keys.find(({ hash }) => hash === record.hash);
        if (key !== undefined) world.invariants.onDestroyed(key, result);
      });
      return `${client.name} destroys ${name}`;
    },
  },
  "let go": {
    weight: 3,
    run(world, dice) {
      const { client, record, name } = pickKey(world, dice, "active") ?? {};
      if (client === undefined || record === undefined) return undefined;
      const event = { type: "let-go", ends: world.clock.time(letGoMs) } as const;
      world.command(client, () => publishDecision(client.bus, record, event));
      return `${client.name} lets ${name} go`;
    },
  },
  keep: {
    weight: 5,
    run(world, dice) {
      const { client, record, name } = pickKey(world, dice, "active", "destroyed") ?? {};
      if (client === undefined || record === undefined) return undefined;
      if (record.state === "active" && record.ends === undefined && !dice.oneIn(4))
        return undefined;
      keep(world, client, record);
      return `${client.name} ${record.state === "active" ? "keeps" : "revives"} ${name}`;
    },
  },
};

export const slowOperations: Actions = {
  "administrator order": {
    weight: 2,
    async run(world, dice) {
      const node = dice.pick(
        world.honest.filter((one) => one.trustsHistory && one.kept.length > 0),
      );
      const share = dice.pick(node?.kept ?? []);
      if (node === undefined || share === undefined) return undefined;
      const action = dice.pick(["erase", "keep"] as const);
      await order(world, node, action, share);
      return `${node.name}'s administrator orders: ${action} the ${share.cause} share of key ${share.key.slice(0, 4)}`;
    },
  },
  "wait for a deadline": {
    weight: 1,
    async run(world) {
      const records = [...world.clients.values()].flatMap(({ keys }) => [
        ...keys.select(() => true),
      ]);
      const isDue = ({ state, ends }: KeyRecord): boolean =>
        state === "active"
          ? ends !== undefined
          : state === "destroyed" && world.destroyDelaySeconds > 0;
      if (!records.some(isDue)) return undefined;
      await wait(world, 4);
      return `${(4 * jumpMs) / 1000} s pass`;
    },
  },
  wait: {
    weight: 3,
    async run(world, dice) {
      const jumps = dice.pick([0, 1, 2, 3]);
      await world.tick(1000);
      await wait(world, jumps);
      return `${1 + (jumps * jumpMs) / 1000} s pass`;
    },
  },
};

export const jointOperations: Actions = {
  "start or stop using dealers": {
    weight: 1,
    run(world) {
      world.usesDealers = !world.usesDealers;
      return `the clients ${world.usesDealers ? "start" : "stop"} using dealers`;
    },
  },
};

export async function wait(world: World, jumps: number): Promise<void> {
  if (jumps > 0) await world.run();
  for (let jump = 0; jump < jumps; jump++) {
    await world.tick(jumpMs);
    await world.run();
  }
}

/** `thsm key keep`. */
export function keep(world: World, client: SimulatedClient, record: KeyRecord): void {
  const { bus } = client;
  world.command(client, async () => {
    if (record.state === "active") {
      await publishDecision(bus, record, { type: "kept" });
      if (record.letGo.size > 0) world.reach("kept");
      return;
    }
    await reviveKey(bus, record, {});
    await awaitRevival(bus, record.keyId, {});
    world.reach("revived");
    const key = world.ledger.keys.find(({ hash }) => hash === record.hash);
    if (key !== undefined) world.invariants.onRevived(key);
  });
}

export function generate(
  world: World,
  dice: Dice,
  key: string,
  bond?: NewKey["bond"],
): string | undefined {
  const client = pickClient(world, dice);
  // The real client repeats a generation only if it finds no key with the id.
  if (client === undefined || client.keys.record(key) !== undefined) return undefined;
  if (world.keyIds.includes(key)) world.reach("key id proposed twice");
  else world.keyIds.push(key);
  const wanted = {
    ...pickSharing(world, dice),
    isImported: dice.oneIn(4),
    isUndestroyable: world.destroyDelaySeconds > 0 && dice.oneIn(8),
    hasCustodians: dice.oneIn(2),
    isLocked: world.guards !== undefined && dice.oneIn(2),
    // It takes no dice, so that the seeds that have found defects keep their plans.
    restrictions: key < "c" ? restrictions : undefined,
    bond,
  };
  const spare = world.honest
    .filter(({ name }) => wanted.parties.includes(name))
    .slice(wanted.threshold);
  const absent = [...spare, ...world.hostile]
    .filter(
      ({ name, isResponsive }) => wanted.parties.includes(name) && (!isResponsive || dice.oneIn(6)),
    )
    .map(({ name }) => name);
  world.command(client, () => new Dealer(world, client, key).generate({ ...wanted, absent }));
  const verb = wanted.isImported ? "imports" : "generates";
  const traits = `${wanted.isUndestroyable ? ", undestroyable" : ""}${wanted.hasCustodians ? ", with custodians" : ""}`;
  return `${client.name} ${verb} ${bond === undefined ? "key" : "session key"} ${key.slice(0, 4)} on ${textOf(wanted)}${traits}`;
}

/** The honest parties alone are a quorum, and the hostile ones are none. */
export function pickSharing(world: World, dice: Dice): Sharing {
  const [honest, hostile] = [world.serving(world.honest), world.serving(world.hostile)];
  const { threshold } = world.setup;
  const least = Math.min(honest.length, threshold + dice.pick([0, 0, 1, 2]));
  const count = dice.oneIn(3) ? dice.below(hostile.length + 1) : hostile.length;
  const running = honest.filter(({ isResponsive }) => isResponsive);
  const candidates = running.length >= threshold && !dice.oneIn(4) ? running : honest;
  const chosen = [...dice.some(candidates, least), ...dice.some(hostile, count)];
  return { parties: chosen.map(({ name }) => name), threshold };
}

function textOf({ threshold, parties }: Sharing): string {
  return `${threshold} of [${parties.join()}]`;
}
