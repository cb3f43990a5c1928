/** @module What the attacker does with the events of joint dealings. */
import { custodianSetFields } from "../../src/keys/backups.js";
import { receiverNames } from "../../src/keys/dealing.js";
import { dealingsOf, jointsOf } from "../../src/keys/key-record.js";
import { pickClient, pickKey, type Actions } from "./action.js";
import { approve } from "./administrator.js";
import {
  accomplices,
  asClient,
  asNode,
  attackerKey,
  pickIdentity,
  proofOf,
  wishFor,
} from "./attacker.js";
import type { SimulatedClient } from "./client.js";
import type { Dice } from "./dice.js";
import { blankProposal, testSignature } from "./events.js";
import { JointAttempt, type AttemptTerms } from "./joint-attempt.js";
import { unknownFeature } from "./members.js";
import { pickSharing } from "./operations.js";
import { dealNumbers } from "./scheme.js";
import type { World } from "./world.js";

const wrong = "A".repeat(43);

export const jointAttacks: Actions = {
  "hostile generation": {
    weight: 2,
    run(world, dice) {
      const reader = pickClient(world, dice);
      if (reader === undefined) return undefined;
      const [client, key] = [pickMember(world, dice), dice.bytes(16).toString("hex")];
      const flaw = dice.pick([
        "no flaw",
        "its own custodians",
        "threshold 2",
        "an unknown requirement",
      ]);
      const threshold = flaw === "threshold 2" ? 2 : world.setup.threshold;
      const more = flaw === "an unknown requirement" ? [unknownFeature] : [];
      const parties = world.nodeNames;
      const proposal = asClient(world, client, key, blankProposal({ parties, threshold }, more));
      const backup = flaw === "its own custodians" ? custodianSetFields(accomplices) : {};
      const terms = { proposal, dealers: parties.map((_, index) => index + 1), ...backup };
      return `the attacker as ${client} generates a key with ${flaw}, and ${attempt(world, dice, { reader, client, key }, terms)}`;
    },
  },
  "hostile refresh": {
    weight: 4,
    run(world, dice) {
      const { client: reader, record, name } = pickKey(world, dice, "active") ?? {};
      if (reader === undefined || record === undefined) return undefined;
      const [client, key] = [pickMember(world, dice), record.keyId];
      const { hash, holders, threshold } = record.dealing;
      const backup = dice.oneIn(8) ? custodianSetFields(accomplices) : {};
      const terms = { proposal: hash, dealers: dice.some(holders, threshold), ...backup };
      return `the attacker as ${client} refreshes ${name}, and ${attempt(world, dice, { reader, client, key }, terms)}`;
    },
  },
  "hostile resharing": {
    weight: 4,
    async run(world, dice) {
      const { client: reader, record, name } = pickKey(world, dice, "active") ?? {};
      if (reader === undefined || record === undefined) return undefined;
      const [client, key] = [pickMember(world, dice), record.keyId];
      const { hash: proposal, holders, threshold } = record.dealing;
      const redeal = asClient(world, client, key, {
        ...wishFor(world, dice, proposal, pickSharing(world, dice)),
        ...(dice.oneIn(3) ? custodianSetFields(accomplices) : {}),
        type: "reshare-proposed",
        sealingKey: undefined,
      });
      await world.run(2);
      await world.tick(1000);
      const careless = dice.some(world.honest, dice.below(threshold)).map((one) => one.name);
      for (const node of careless) approve(world, node, redeal);
      const copied = world.setup.areIdentitiesCopied === true ? world.honest : [];
      for (const { name: node } of [...world.hostile, ...copied]) {
        world.ledger.of(node).forgedApprovals.add(redeal);
        asNode(world, node, key, { type: "redeal-approved", proposal: redeal });
      }
      await world.run(2);
      await world.tick(1000);
      const terms = { proposal, dealers: dice.some(holders, threshold), redeal };
      world.reach("hostile resharing");
      return `the attacker as ${client} reshares ${name}, approved by [${careless.join()}], and ${attempt(world, dice, { reader, client, key }, terms)}`;
    },
  },
  "hostile participant": {
    weight: 3,
    run(world, dice) {
      const node = dice.pick(world.hostile);
      if (node === undefined) return undefined;
      const [type, fields] = dice.pick<[string, object]>([
        ["joint-ready", { proof: wrong, commitmentHash: "0".repeat(64) }],
        ["joint-dealt", { commitments: [wrong] }],
        ["joint-dealt", { view: "0".repeat(64) }],
        ["sub-share", { ciphertext: wrong }],
        ["sub-share", { proposal: "0".repeat(64) }],
        ["joint-confirmed", { proof: wrong }],
        ["joint-erased", { holds: ["0".repeat(64)] }],
      ]);
      node.falsification = { type, fields };
      return `${node.name} will falsify ${Object.keys(fields).join()} in its next ${type}`;
    },
  },
  "hostile joint report": {
    weight: 4,
    run(world, dice) {
      const { record, name } = pickKey(world, dice, "proposed", "active", "destroyed") ?? {};
      if (record === undefined || world.hostile.length === 0) return undefined;
      const { hash, parties, epoch } = dice.pick(dealingsOf(record).slice(-2)) ?? record.dealing;
      const proposal = jointsOf(record).at(-1)?.hash ?? hash;
      const words =
        dice.pick([
          ["accepted", "confirmed"],
          ["rejected"],
          ["erased"],
          ["refused"],
          ["ready"],
        ] as const) ?? [];
      for (const { name: node } of world.hostile.filter((one) => parties.includes(one.name))) {
        const about = { proposal: hash, party: parties.indexOf(node) + 1 };
        const fields = {
          accepted: about,
          confirmed: { ...about, proof: proofOf(world, node, hash) },
          rejected: { ...about, code: "ERR_CONFLICT", reason: "hostile" },
          erased: { ...about, holds: [] },
          refused: { proposal, reason: "hostile", blames: ["n1"] },
          ready: { proposal, sealingKey: dice.bytes(32).toString("base64url"), subsetKeys: [] },
        };
        for (const word of words)
          asNode(world, node, record.keyId, { type: `joint-${word}`, ...fields[word] });
      }
      return `the hostile nodes report joint-${words.join(" and ")} for epoch ${epoch} of ${name}`;
    },
  },
  "impersonate a holder": {
    weight: 4,
    run(world, dice) {
      const { record, name } = pickKey(world, dice, "active") ?? {};
      if (record === undefined || world.setup.areIdentitiesCopied !== true) return undefined;
      const holders = receiverNames(record.dealing);
      const node = dice.pick(world.honest.filter((one) => holders.includes(one.name)))?.name;
      if (node === undefined) return undefined;
      const trigger = dice.pick(["joint-proposed", "joint-activated"]);
      world.eavesdropper = ({ type, key, proposal }, hash) => {
        const dealing = world.ledger.dealings.get(proposal);
        if (type !== trigger || key !== record.keyId || !dealing?.receivers.includes(node)) return;
        world.eavesdropper = undefined;
        world.broker.cut.add(node);
        const event =
          type === "joint-proposed"
            ? {
                type: "joint-ready",
                proposal: hash,
                sealingKey: attackerKey(world, dice),
                subsetKeys: [],
              }
            : { type: "joint-confirmed", proposal, party: dealing.body.parties.indexOf(node) + 1 };
        world.broker.send(() =>
          asNode(world, node, key, { ...event, proof: proofOf(world, node, proposal) }),
        );
        world.reach(`${event.type} forged`);
      };
      return `at the next ${trigger} of ${name}, the attacker will cut ${node} off and answer in its name`;
    },
  },
};

/** A client outside the token does not get far. */
function pickMember(world: World, dice: Dice): string {
  return world.setup.isBobStolen && !dice.oneIn(4) ? "bob" : pickIdentity(world, dice);
}

/** Starts an attempt that the attacker never ends. Returns how it deviates. */
export function attempt(
  world: World,
  dice: Dice,
  { reader, client, key }: { reader: SimulatedClient; client: string; key: string },
  terms: AttemptTerms,
): string {
  const numbers = world.ledger.dealings.get(terms.proposal)?.body.public;
  const records: Record<string, object> = {
    "records another key": { public: dealNumbers() },
    "records other shares": { public: dealNumbers(numbers) },
    "records another token": { token: "other" },
    "records fewer requirements": { requires: ["resharing"] },
    "records a lower minimum": { minimum: world.setup.threshold },
  };
  const deviation = dice.oneIn(2)
    ? (dice.pick(Object.keys(records)) ?? "")
    : dice.pick(["activates early", "activates early", "never activates", "completes it"]);
  const isEarly = ["activates early", "records a lower minimum"].includes(deviation);
  const publish = (fields: object): string => asClient(world, client, key, fields);
  world.command(reader, async () => {
    const steps = new JointAttempt(reader, key, publish);
    await steps.propose(terms);
    const proposal = await steps.record(records[deviation]);
    if (isEarly && !world.haveFaultsEnded)
      for (const { name } of dice.some(world.honest, 1)) world.broker.cut.add(name);
    if (deviation in records) world.reach("wrong record");
    await steps.awaitAcceptance(isEarly ? world.setup.threshold : undefined);
    if (deviation !== "never activates")
      publish({ type: "joint-activated", proposal, ...testSignature });
  });
  return deviation;
}
