/** @module What the attacker does with the clients and nodes that it owns. It reads THSM_KEY through an honest client's records. */
import { custodianSetFields } from "../../src/keys/backups.js";
import { dealingsOf, redealsOf, jointsOf, type KeyRecord } from "../../src/keys/key-record.js";
import { needsResharing } from "../../src/keys/dealing.js";
import { nextEpoch } from "../../src/keys/epochs.js";
import { chainStart } from "../../src/streams/wire/envelope.js";
import { reasonAfter, settingsKey } from "../../src/streams/wire/erasures.js";
import { pickKey, type Actions } from "./action.js";
import { approve } from "./administrator.js";
import {
  accomplices,
  asClient,
  asNode,
  attackerKey,
  pickIdentity,
  proofOf,
  sign,
  wishFor,
} from "./attacker.js";
import type { Dice } from "./dice.js";
import { firstProposal, nextProposal, testSignature, custodianApproval } from "./events.js";
import { bodyOf, token } from "./members.js";
import { dealNumbers } from "./scheme.js";
import type { World } from "./world.js";

export const attacks: Actions = {
  "hostile decision": {
    weight: 4,
    run(world, dice) {
      const { record, name } = pickKey(world, dice, "proposed", "active", "destroyed") ?? {};
      if (record === undefined) return undefined;
      const { hash, lastDecision } = record;
      const [redeals, joints] = [redealsOf(record), jointsOf(record)];
      const reason = "hostile";
      const event = dice.pick<{ type: string; [field: string]: unknown }>([
        // Releases up to 0.2.0 name no earlier decision.
        { type: "destroyed" },
        { type: "destroyed", reason: reasonAfter(lastDecision, reason) },
        { type: "let-go", ends: world.clock.time() },
        { type: "revived", after: lastDecision },
        { type: "abandoned", reason },
        { type: "redeal-ended", proposal: redeals.at(-1)?.hash ?? hash, reason },
        { type: "joint-ended", proposal: joints.at(-1)?.hash ?? hash, reason },
      ]);
      const client = pickIdentity(world, dice);
      asClient(world, client, record.keyId, { proposal: hash, ...event });
      return `the attacker as ${client} publishes ${event.type} for ${name}`;
    },
  },
  "proposal with a taken key id": {
    weight: 2,
    async run(world, dice) {
      const key = dice.pick(world.keyIds);
      if (key === undefined) return undefined;
      const client = pickIdentity(world, dice);
      const sharing = { parties: world.nodeNames, threshold: world.setup.threshold };
      const own = { ...firstProposal(sharing), token: dice.pick([token, "other"]) };
      const proposal = asClient(world, client, key, own);
      await world.run(dice.below(3));
      asClient(world, client, key, { type: "abandoned", proposal, reason: "hostile" });
      return `the attacker as ${client} proposes and abandons another key ${key.slice(0, 4)}`;
    },
  },
  "hostile redeal request": {
    weight: 2,
    async run(world, dice) {
      const { record, name } = pickKey(world, dice, "active") ?? {};
      if (record === undefined) return undefined;
      const client = pickIdentity(world, dice);
      const twin = redealsOf(record).findLast(({ end }) => end === undefined)?.request;
      const request = wishFor(world, dice, record.dealing.hash, twin ?? record.dealing);
      const proposal = requestRedeal(world, client, record.keyId, request);
      if (world.setup.isBobStolen) copyNextRequest(world, dice);
      await world.run(2);
      // The nodes show the request on their consoles.
      await world.tick(1000);
      const careless = dice.some(world.honest, dice.below(world.setup.threshold));
      for (const node of careless) approve(world, node.name, proposal);
      for (let second = 0; second < 3; second++) {
        await world.tick(1000);
        await world.run(2);
      }
      if (dice.oneIn(16)) floodWithRequests(world, dice, client, record);
      const approvers = careless.map((node) => node.name).join();
      return `the attacker as ${client} requests a redeal of ${name}, approved by [${approvers}]`;
    },
  },
  "hostile node report": {
    weight: 4,
    run(world, dice) {
      const { record, name } = pickKey(world, dice, "proposed", "active", "destroyed") ?? {};
      if (record === undefined || world.hostile.length === 0) return undefined;
      const dealing = dice.pick(dealingsOf(record).slice(-2)) ?? record.dealing;
      const words = dice.pick([["accepted", "confirmed"], ["rejected"], ["erased"]]);
      for (const { name: node } of world.hostile) {
        const about = { proposal: dealing.hash, party: dealing.parties.indexOf(node) + 1 };
        for (const word of about.party === 0 ? [] : words) {
          const type =
            { generation: "", redeal: "redealt-", refresh: "refreshed-" }[dealing.kind] + word;
          const why = word === "rejected" ? { code: "ERR_CONFLICT", reason: "hostile" } : {};
          asNode(world, node, record.keyId, { type, ...about, ...why });
        }
      }
      return `the hostile nodes report ${words.join(" and ")} for epoch ${dealing.epoch} of ${name}`;
    },
  },
  "hostile membership": {
    weight: 2,
    run(world, dice) {
      if (world.hostile.length === 0) return undefined;
      const members = dice.some(["alice", "bob", "mallory"], dice.below(3));
      const settings = { members: members.map((one) => `${token}/${one}`), destroyDelaySeconds: 0 };
      for (const { name } of world.hostile) {
        const event = { type: "node-settings", proposal: chainStart, ...settings };
        asNode(world, name, settingsKey, event);
      }
      return `the hostile nodes announce the clients [${members.join()}]`;
    },
  },
  "forged restore": {
    weight: 4,
    run(world, dice) {
      const { record, name } = pickKey(world, dice, "active") ?? {};
      if (record === undefined || world.hostile.length < 2 || !world.setup.isBobStolen)
        return undefined;
      const backup = insertBackup(world, dice, record);
      if (backup === undefined) return undefined;
      const forged = forgeDealing(
        world,
        dice,
        record,
        record.dealing.hash,
        nextEpoch(record),
        backup,
      );
      // A handover after the restore must not hide it.
      if (dice.oneIn(2)) {
        forgeDealing(world, dice, record, forged, nextEpoch(record) + 1);
      }
      for (const node of world.nodes) world.startNode(node);
      for (const client of world.clients.keys()) world.startClient(client);
      world.reach(needsResharing(record.dealing) ? "forged restore with proofs" : "forged restore");
      return `the attacker inserts a backup of ${name} and restores it to the hostile nodes; all restart`;
    },
  },
};

/** The hostile nodes approve it at once. Returns its hash. */
function requestRedeal(world: World, client: string, key: string, request: object): string {
  const proposal = asClient(world, client, key, request);
  for (const { name: node } of world.hostile) {
    asNode(world, node, key, { type: "redeal-approved", proposal });
    asNode(world, node, key, { type: "redeal-released", proposal });
  }
  return proposal;
}

/** One more than a key remembers, so the client's earlier requests without an approval are forgotten. */
function floodWithRequests(
  world: World,
  dice: Dice,
  client: string,
  { keyId, dealing }: KeyRecord,
): void {
  for (let count = 0; count <= 16; count++)
    asClient(world, client, keyId, wishFor(world, dice, dealing.hash, dealing));
  world.reach("redeal requests forgotten");
}

/** Repeats bob's next request with the attacker's one-time key, so that the consoles show both alike. */
function copyNextRequest(world: World, dice: Dice): void {
  world.eavesdropper = (body) => {
    const { type, client, key, sealingKey } = body;
    if (type !== "redeal-proposed" || client !== "bob") return;
    if (world.ledger.attackerKeys.has(sealingKey)) return;
    world.eavesdropper = undefined;
    const copy = { ...body, sealingKey: attackerKey(world, dice) };
    world.broker.send(() => requestRedeal(world, client, key, copy));
    world.reach("redeal request copied");
  };
}

/** Overwrites a `ready` event of a key that bob has generated. Returns the backup's hash. */
export function insertBackup(world: World, dice: Dice, record: KeyRecord): string | undefined {
  const { created, messages } = world.broker.main;
  const ready = messages.find(
    (one) => bodyOf(one).type === "ready" && bodyOf(one).proposal === record.hash,
  );
  if (ready === undefined || world.ledger.events.get(record.hash)?.client !== "bob")
    return undefined;
  const backup = dice.bytes(32).toString("hex");
  const fields = {
    type: "backed-up",
    proposal: record.hash,
    backup,
    ...custodianSetFields(accomplices),
  };
  const forged = sign(world, "bob", record.keyId, { client: "bob", ...fields });
  world.broker.replace({
    created,
    messages: messages.with(ready.seq - 1, { ...ready, ...forged }),
  });
  return backup;
}

/** Publishes every event of a restore or a redeal to the hostile nodes, without having the key. Returns the dealing. */
function forgeDealing(
  world: World,
  dice: Dice,
  record: KeyRecord,
  base: string,
  epoch: number,
  restores?: string,
): string {
  const { keyId } = record;
  const parties = world.hostile.map(({ name }) => name);
  const sharing = { parties, threshold: parties.length };
  const custody = restores === undefined ? {} : { type: "redeal-wished", restores };
  const redeal = asClient(world, "bob", keyId, {
    ...wishFor(world, dice, base, sharing),
    ...custody,
  });
  if (restores === undefined) {
    for (const type of ["redeal-approved", "redeal-released"]) {
      for (const node of parties) asNode(world, node, keyId, { type, proposal: redeal });
    }
  } else
    for (const one of accomplices.custodians)
      asClient(world, "bob", keyId, custodianApproval(redeal, one));
  const needsProofs = needsResharing(record.dealing);
  // The attacker can prove all shares only of another key.
  const numbers = dealNumbers(needsProofs && dice.oneIn(2) ? undefined : record.proposal.public);
  const own = { type: "redealt", redeal, epoch, public: numbers };
  world.ledger.forged.add(numbers);
  const proposal = asClient(world, "bob", keyId, { ...nextProposal(record, sharing), ...own });
  const report = (type: string): void =>
    parties.forEach((node, index) =>
      asNode(world, node, keyId, {
        type,
        proposal,
        party: index + 1,
        proof: /^joint|proved$/.test(type) ? proofOf(world, node, proposal) : undefined,
      }),
    );
  report("redealt-accepted");
  asClient(world, "bob", keyId, { type: "redealt-activated", proposal, ...testSignature });
  if (!needsProofs) report("share-proved");
  report(needsProofs ? "joint-confirmed" : "redealt-confirmed");
  return proposal;
}
