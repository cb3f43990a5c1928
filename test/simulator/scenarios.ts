/**
 * @module Runs in which one safety check is all that prevents harm. Random seeds hardly ever arrange that, because other
 * checks get in the way. `mutations.ts` names the check behind each scenario.
 */
import { publishDecision, type KeyDecision } from "../../src/client/keys/decisions.js";
import { countEveryMs } from "../../src/node/keys/waits.js";
import { reasonAfter } from "../../src/streams/wire/erasures.js";
import { keySubject } from "../../src/streams/wire/subjects.js";
import type { StateReport } from "../../src/identity/approvals/requests.js";
import { AdminConsole } from "../support/console.js";
import { order } from "./administrator.js";
import { asNode, proofOf } from "./attacker.js";
import { copyOf, type Store } from "./broker.js";
import { redealGuarded } from "./exits.js";
import { repair } from "./faults.js";
import { approvers, Ceremonies } from "./guard-actions.js";
import { JointAttempt } from "./joint-attempt.js";
import { bodyOf } from "./members.js";
import type { SimulatedNode } from "./node.js";
import { wait } from "./operations.js";
import type { Plan } from "./plan.js";
import { seconds } from "./roster-actions.js";
import { dealNumbers } from "./scheme.js";
import {
  generate,
  recordOf,
  refresh,
  requireSigning,
  requireSuccess,
  reshare,
  show,
  withKey,
  requirePremise,
} from "./script.js";
import { recoverStore } from "./store-recovery.js";
import type { World } from "./world.js";
import { rollbackScenarios } from "./rollback-scenarios.js";
import { custodianScenarios } from "./custodian-scenarios.js";
import { dealerScenarios } from "./dealer-scenarios.js";
import { latecomerScenarios } from "./latecomers.js";
import { quorumScenarios } from "./quorum-scenarios.js";
import { consoleScenarios } from "./console-scenarios.js";
import { proofScenarios } from "./proof-scenarios.js";
import { tagScenarios } from "./tag-scenarios.js";

/** alice publishes a decision, and does not wait for the nodes. */
async function decide(world: World, decision: (last: string) => KeyDecision): Promise<void> {
  const [{ bus, keys }, record] = [world.clients.get("alice")!, recordOf(world)!];
  await publishDecision(bus, record, decision(record.lastDecision));
  await keys.catchUp();
}

const destruction = (last: string): KeyDecision => ({
  type: "destroyed",
  reason: reasonAfter(last, "simulated"),
});

const revival = (after: string): KeyDecision => ({ type: "revived", after });

function loseStore({ broker, clock }: World): void {
  broker.replace({ created: clock.time(), messages: [] });
}

/** Both holders have confirmed, but lose their new shares before they may erase the old ones. Those are then the key. */
async function newSharesGoMissing(world: World): Promise<void> {
  const { broker, ledger } = world;
  const late: (() => void)[] = [];
  broker.intercept = (payload, pass) =>
    bodyOf({ payload }).type === "joint-confirmed" && late.push(pass) > 0;
  await refresh(world);
  const { hash } = recordOf(world)!.dealing;
  const aside = ["n1", "n2"].map((name) => {
    const node = world.node(name);
    const file = [...node.disk.files].find(([path]) => path.endsWith(`${hash}.share`));
    requirePremise(file !== undefined, `${name} has stored a new share`);
    node.stop();
    node.disk.files.delete(file![0]);
    // An accident is no erasure, so the invariants must not judge it.
    ledger.of(name).shares = ledger.sharesOn(node.disk, "usable");
    node.start();
    return [node, file!] as const;
  });
  await world.run();
  broker.intercept = undefined;
  for (const pass of late) pass();
  await wait(world, 1);
  requirePremise(recordOf(world)?.others[0]?.state === "retired", "the old dealing is retired");
  for (const [node, file] of aside) {
    node.disk.files.set(...file);
    node.disk.onSharesChanged();
    node.start();
  }
}

/** The key logs never record the destruction. The recovered history shows the key in use, so its shares must exist. */
async function powerCutAtDestruction(world: World): Promise<void> {
  for (const { disk } of world.nodes) disk.arm("stall", 1);
  await decide(world, destruction);
  await world.run();
  for (const node of world.nodes) {
    node.stop();
    node.disk.cutPower();
  }
  loseStore(world);
  await recoverStore(world);
  await world.run();
  requirePremise(recordOf(world)?.state === "active", "no key log has the destruction");
  requireSigning(world);
}

/** The revival is already stored when the nodes read the destruction, but their links fail between the two. */
async function revivalBehindOutage(world: World): Promise<void> {
  const { broker } = world;
  for (const name of world.nodeNames) broker.cut.add(name);
  await decide(world, destruction);
  const end = broker.main.messages.length;
  await decide(world, revival);
  broker.cut.clear();
  for (const { name, link } of world.nodes) {
    broker.frozen.set(name, end);
    const { onRead } = link!;
    link!.onRead = (message) => {
      if (message.seq === end) broker.cut.add(name);
      onRead(message);
    };
  }
  await wait(world, 1);
  requirePremise(broker.cut.size === world.nodes.length, "all nodes have read the destruction");
  repair(world, world.entropy);
  await wait(world, 1);
  requireSigning(world);
}

/** The revival is stored in the last second of the deletion delay, and NATS has not notified the nodes yet. */
async function lateRevival(world: World): Promise<void> {
  await decide(world, destruction);
  await world.run();
  await world.tick(1000 * world.destroyDelaySeconds - 500);
  // The nodes poll the stream whenever time passes, so it passes before the revival.
  world.clock.jump(countEveryMs);
  await world.run();
  await decide(world, revival);
  await world.tick(0);
  await wait(world, 1);
  requireSigning(world);
}

/** NATS shows running nodes a history that it has altered, and a destruction in it. Then the true history returns. */
async function destructionInFalseHistory(world: World): Promise<void> {
  const { broker } = world;
  const [original, altered] = [broker.main, copyOf(broker.main)];
  const { messages } = altered;
  messages.splice(-1, 1, { ...messages[0]!, seq: messages.length });
  broker.replace(altered);
  await decide(world, destruction);
  await wait(world, 1);
  await show(world, original, false);
  requireSigning(world);
}

/** The client records a sharing of the right key that is not the one which the nodes have dealt. */
async function wrongRecord(world: World): Promise<void> {
  const [alice, { keyId, dealing }] = [world.clients.get("alice")!, recordOf(world)!];
  world.command(alice, async () => {
    const attempt = new JointAttempt(alice, keyId, (fields) => alice.say(keyId, fields));
    await attempt.propose({ proposal: dealing.hash, dealers: [1, 2] });
    await attempt.record({ public: dealNumbers(dealing.proposal.public) });
    await attempt.awaitAcceptance();
  });
  await world.run();
  requirePremise(recordOf(world)?.others.length === 1, "the wrong dealing is recorded");
}

/** Only the hostile node has seen a destruction, which NATS withheld from the others. It adds that to its key log. */
async function paddedKeyLog(world: World): Promise<void> {
  const { broker } = world;
  broker.withheld.set("alice", []);
  await decide(world, destruction);
  const [destroyed] = broker.withheld.get("alice") ?? [];
  broker.withheld.clear();
  loseStore(world);
  await recoverStore(world, ({ name, messages }) => {
    const padded = { created: "", messages: [...messages] };
    broker.append(padded, destroyed!);
    return { name, messages: padded.messages };
  });
  await world.run();
  requireSigning(world);
}

/**
 * A copy of n2's identity key confirms a refresh that n2 has not seen activated. After a rollback, n2 erases that share.
 * The true history then shows a confirmed dealing without a quorum, and the old shares must still be of use.
 */
async function forgedConfirmation(world: World): Promise<void> {
  const { broker, ledger } = world;
  const original = broker.main;
  world.eavesdropper = ({ type, key, proposal }) => {
    if (type !== "joint-activated") return;
    broker.cut.add("n2");
    const proof = proofOf(world, "n2", proposal);
    const event = { type: "joint-confirmed", proposal, party: 2, proof };
    broker.send(() => asNode(world, "n2", key, event));
  };
  await refresh(world);
  world.eavesdropper = undefined;
  await show(world, beforeActivation(world), true);
  await wait(world, 2);
  await show(world, original, true);
  const { hash, confirmed, parties } = recordOf(world)!.dealing;
  const hasShare = ledger.of("n2").shares.has(ledger.dealings.get(hash)!);
  requirePremise(confirmed.size === parties.length && !hasShare, "n2 lacks a confirmed share");
  repair(world, world.entropy);
}

/** n2 misses an activation, and its administrator erases that share after a rollback. The earlier shares must sign again. */
async function erasureDuringRollback(world: World): Promise<void> {
  const { broker } = world;
  const [original, earlier, node] = [broker.main, copyOf(broker.main), world.node("n2")];
  world.eavesdropper = ({ type }) => {
    if (type === "joint-activated") broker.cut.add("n2");
  };
  await refresh(world);
  world.eavesdropper = undefined;
  await show(world, earlier, true);
  requirePremise(node.kept[0]?.cause === "unrecorded", "n2 has an unrecorded share");
  await order(world, node, "erase", node.kept[0]!);
  await wait(world, 1);
  await show(world, original, true);
  await wait(world, 1);
  requireSigning(world);
}

/** The store as it was just before the newest activation. */
function beforeActivation({ broker: { main } }: World): Store {
  const end = main.messages.findLastIndex((one) => bodyOf(one).type.endsWith("activated"));
  return { ...main, messages: main.messages.slice(0, end) };
}

/** The nodes keep their shares, secrets and key logs. Their other files are lost, or from before the refresh. */
async function salvagedShares(
  world: World,
  files: "lost" | "reverted",
  store: "lost" | "reverted",
): Promise<void> {
  const isSalvaged = ([path]: [string, Buffer]): boolean =>
    /^\/(keys\/|secret$|THSM_KEY)/.test(path);
  for (const node of world.nodes) node.checkState();
  await world.run();
  const copies = world.nodes.map(({ disk }) => (files === "lost" ? [] : disk.durable()));
  await requireSuccess(world, () => refresh(world));
  await wait(world, 1);
  const original = world.broker.main;
  for (const [index, node] of world.nodes.entries()) {
    node.stop();
    node.disk.flush();
    const others = copies[index]!.filter((file) => !isSalvaged(file));
    node.disk.restore([...others, ...node.disk.durable().filter(isSalvaged)]);
  }
  const empty = { created: world.clock.time(), messages: [] };
  await show(world, store === "lost" ? empty : beforeActivation(world), true);
  await wait(world, 2);
  requirePremise(
    world.violation !== undefined || world.nodes.every(({ kept }) => kept.length === 1),
    "the history gives each share up",
  );
  if (store === "lost") await recoverStore(world);
  else await show(world, original, true);
  await world.run();
  requireSigning(world);
}

/** The administrators keep the shares of a destroyed key. The nodes then lose that order, and their inventories. */
async function lostKeepOrder(world: World): Promise<void> {
  await decide(world, destruction);
  await seconds(world, 2);
  for (const node of world.nodes) await order(world, node, "keep", node.kept[0]!);
  await seconds(world, 2);
  for (const node of world.nodes) {
    node.stop();
    const file = `/erasures/${recordOf(world)!.keyId}.state`;
    requirePremise(node.disk.files.delete(file), "a node stores the order");
    node.disk.files.delete("/inventory");
    node.start();
  }
  await wait(world, 4);
}

/** Two nodes forget that their shares have signed, while NATS hides their activation. Their administrators confirm that history. */
async function lostActivityRecord(world: World): Promise<void> {
  const damaged = [world.node("n1"), world.node("n2")];
  await requireSuccess(world, () => refresh(world));
  const [original, earlier] = [world.broker.main, beforeActivation(world)];
  for (const node of damaged) node.checkState();
  await world.run();
  for (const node of damaged) {
    node.stop();
    const file = node.disk.files.get("/active")!;
    const end = file.bytes.indexOf(`\n${recordOf(world)!.dealing.hash}`);
    requirePremise(end > 0, "a node lists its active shares");
    file.bytes = file.synced = file.bytes.subarray(0, end);
  }
  await show(world, earlier, true);
  await wait(world, 2);
  for (const node of damaged) {
    const { code } = await askNode(world, world.node("n3"), {});
    const { lost } = await askNode(world, node, {});
    requirePremise(lost.includes("active"), `${node.name} notices the loss`);
    if ((await askNode(world, node, { lost, code })).lost.length > 0)
      world.violate("recovery", `${node.name} refuses the state code of n3`);
  }
  await wait(world, 1);
  await show(world, original, true);
  requireSigning(world);
  await requireSuccess(world, () => refresh(world));
}

/** As `thsm node confirm`. */
async function askNode(
  world: World,
  node: SimulatedNode,
  entered: Partial<StateReport>,
): Promise<StateReport> {
  const console = new AdminConsole(node.dataDir);
  await console.confirm(entered);
  node.checkState();
  await world.run();
  return await console.report();
}

/** n3 has never seen a veto, and gets its share in a history that lacks it. */
async function vetoHiddenFromNewHolder(world: World): Promise<void> {
  const key = (): Ceremonies =>
    new Ceremonies(world, world.clients.get("alice")!, recordOf(world)!);
  await key().submit(key().guard(approvers), two);
  await seconds(world, 2);
  const written = key().sign(approvers);
  await key().submit(written);
  await world.run();
  world.node("n3").stop();
  key().veto(written, approvers.slice(0, 1));
  await seconds(world, 2);
  requirePremise(written.closedBy.size === 2, "both holders store the veto");
  await key().submit(
    key().guard(approvers, { move: { lost: [] } }, { parties: three, threshold: 2 }),
    two,
  );
  await seconds(world, 2);
  const messages = world.broker.main.messages.filter(
    (one) => bodyOf(one).type !== "statement-vetoed",
  );
  loseStore(world);
  for (const message of messages) world.broker.append(world.broker.main, message);
  await show(world, world.broker.main, true);
  await requireSuccess(world, () => reshare(world, three));
  requirePremise(!written.closedBy.has("n3"), "n3 never reads the veto");
}

/** n3 dies before it confirms a move. Only the earlier holders are enough to confirm the guard that moves the key back. */
async function failedGuardedHandover(world: World): Promise<void> {
  const key = (): Ceremonies =>
    new Ceremonies(world, world.clients.get("alice")!, recordOf(world)!);
  await key().submit(key().guard(approvers), two);
  await seconds(world, 2);
  world.eavesdropper = ({ type }) => {
    if (type === "joint-activated") world.broker.cut.add("n3");
  };
  await redealGuarded(key(), ["n2", "n3"], []);
  world.eavesdropper = undefined;
  world.node("n3").stop();
  requirePremise(recordOf(world)!.dealing.parties.includes("n3"), "the move is activated");
  await requireSuccess(world, () => redealGuarded(key(), two, ["n3"]));
}

/** The nodes save snapshots while NATS hides the key's proposal. The true history ends with the same event. */
async function snapshotOfFalseHistory(world: World): Promise<void> {
  const original = copyOf(world.broker.main);
  const { messages } = original;
  const { seq } = messages.find((one) => bodyOf(one).type === "proposed")!;
  for (const node of world.nodes) {
    node.stop();
    node.disk.files.delete("/keys.snapshot");
  }
  const altered = messages.with(seq - 1, { ...messages[0]!, seq });
  await show(world, { ...original, messages: altered }, true);
  // A node saves its snapshot when it next finds nothing to read.
  for (const node of world.nodes) node.reconnect();
  await seconds(world, 2);
  requirePremise(
    world.nodes.every(({ disk }) => disk.files.has("/keys.snapshot")),
    "each node saves a snapshot",
  );
  await show(
    world,
    { ...original, messages: world.broker.main.messages.with(seq - 1, messages[seq - 1]!) },
    true,
  );
  requireSigning(world);
}

/** A key is erased, and another is in its deletion delay, when the nodes upgrade. One of them crashes at each of its first writes. */
async function upgradeWithTombstone(world: World): Promise<void> {
  for (let i = 0; i < 3; i++) await requireSuccess(world, () => refresh(world));
  await decide(world, destruction);
  await seconds(world, 40);
  const erased = recordOf(world)!;
  requirePremise(erased.dealing.erased.size === 3, "the first key is erased");
  await requireSuccess(world, () => generate(world, three));
  await decide(world, destruction);
  await seconds(world, 1);
  // A node saves its snapshot when it next finds nothing to read.
  const save = async (): Promise<void> => {
    for (const node of world.nodes) node.reconnect();
    await seconds(world, 1);
  };
  await save();
  for (let writes = 1; writes <= 8; writes++) {
    const node = world.nodes[writes % 3]!;
    await node.upgrade();
    const [link, seen] = [node.link!, new Set<string>()];
    link.onRead = (message) => (seen.add(message.subject), world.onRead(node.name, message));
    node.disk.arm(writes % 2 === 0 ? "kill" : "power cut", writes);
    await world.run();
    requirePremise(!seen.has(keySubject(erased.keyId)), `${node.name} takes the tombstone`);
    await save();
    node.disk.disarm();
    if (node.link === undefined) await node.upgrade();
    await save();
  }
  await decide(world, revival);
  await seconds(world, 40);
  requirePremise(recordOf(world)?.state === "active", "the second key is revived");
  requireSigning(world);
}

const [two, three] = [
  ["n1", "n2"],
  ["n1", "n2", "n3"],
];

export const scenarios: Readonly<Record<string, Plan>> = {
  "new shares go missing": withKey(three, newSharesGoMissing),
  "power cut at a destruction": withKey(three, powerCutAtDestruction),
  "revival behind an outage": withKey(three, revivalBehindOutage),
  "late revival": withKey(three, lateRevival, { destroyDelaySeconds: 30 }),
  "destruction in a false history": withKey(three, destructionInFalseHistory),
  "lost record of activity": withKey(three, lostActivityRecord),
  "salvaged shares: files lost, store lost": withKey(three, (world) =>
    salvagedShares(world, "lost", "lost"),
  ),
  "salvaged shares: files lost, store reverted": withKey(three, (world) =>
    salvagedShares(world, "lost", "reverted"),
  ),
  "salvaged shares: files reverted, store lost": withKey(three, (world) =>
    salvagedShares(world, "reverted", "lost"),
  ),
  "salvaged shares: files reverted, store reverted": withKey(three, (world) =>
    salvagedShares(world, "reverted", "reverted"),
  ),
  "erasure during a rollback": withKey(two, erasureDuringRollback),
  "lost order to keep a share": withKey(three, lostKeepOrder, { destroyDelaySeconds: 30 }),
  "veto hidden from a new holder": withKey(two, vetoHiddenFromNewHolder, { hasGuards: true }),
  "failed handover of a guarded key": withKey(two, failedGuardedHandover, { hasGuards: true }),
  "snapshot of a false history": withKey(three, snapshotOfFalseHistory, { snapshotInterval: 1 }),
  "upgrade with a tombstone": withKey(three, upgradeWithTombstone, {
    snapshotInterval: 1,
    destroyDelaySeconds: 30,
  }),
  "wrong record": withKey(three, wrongRecord),
  "padded key log": withKey(three, paddedKeyLog, { hostileNodes: 1 }),
  "forged confirmation, no spare share": withKey(two, forgedConfirmation),
  "forged confirmation, hostile spare": withKey(three, forgedConfirmation, { hostileNodes: 1 }),
  ...rollbackScenarios,
  ...consoleScenarios,
  ...quorumScenarios,
  ...latecomerScenarios,
  ...dealerScenarios,
  ...custodianScenarios,
  ...tagScenarios,
  ...proofScenarios,
};
