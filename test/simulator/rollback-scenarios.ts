/** @module Runs in which the store loses a guard or a dealing that the nodes have stored. */
import { publishDecision } from "../../src/client/keys/decisions.js";
import { nodesWithShare } from "../../src/keys/dealing.js";
import { guardGaps, statementWith, vetoOf } from "../../src/keys/guard-record.js";
import { planRecovery } from "../../src/keys/recovery.js";
import { keyLogName } from "../../src/streams/files/key-log.js";
import { reasonAfter } from "../../src/streams/wire/erasures.js";
import { order, restartAccepting } from "./administrator.js";
import { copyOf, type Store } from "./broker.js";
import { Dealer } from "./dealer.js";
import { approvers, Ceremonies } from "./guard-actions.js";
import { bodyOf } from "./members.js";
import type { Plan } from "./plan.js";
import { seconds } from "./roster-actions.js";
import {
  generate,
  recordOf,
  refresh,
  requirePremise,
  requireSuccess,
  scripted,
  show,
  withKey,
} from "./script.js";
import { logOf, recoverStore } from "./store-recovery.js";
import type { World } from "./world.js";

const [two, three] = [
  ["n1", "n2"],
  ["n1", "n2", "n3"],
];

/** The nodes publish their confirmations of a guard in a store that ends before `lost`. A recovery then appends the guard, but not those. */
async function confirmationsTooEarly(world: World, lost: string): Promise<void> {
  const { broker } = world;
  const messages = await withGuard(world);
  const at = (type: string): number => messages.findIndex((one) => bodyOf(one).type === type);
  await show(world, { ...broker.main, messages: messages.slice(0, at(lost)) }, true);
  requirePremise(
    broker.main.messages.some((one) => bodyOf(one).type === "guard-confirmed"),
    "the nodes publish their confirmations again",
  );
  for (const node of world.nodes) node.stop();
  for (const message of messages.slice(at(lost), at("guard-confirmed")))
    broker.append(broker.main, message);
  await show(world, broker.main, true);
  await seconds(world, 2);
  if (recordOf(world)?.wasGuarded !== true)
    world.violate("recovery", "a guard that the nodes have stored stays pending");
}

/** Stops all nodes. The store keeps the submission of a guard, and loses its confirmations. */
async function loseConfirmations(world: World): Promise<void> {
  const { broker } = world;
  const messages = await withGuard(world);
  const at = messages.findIndex((one) => bodyOf(one).type === "guard-confirmed");
  for (const node of world.nodes) node.stop();
  broker.replace({ ...broker.main, messages: messages.slice(0, at) });
  world.startClient("alice");
}

/** Only n1 returns, so only its key log has enough confirmations. */
async function soleSurvivor(world: World): Promise<void> {
  await loseConfirmations(world);
  await restartAccepting(world, world.node("n1"));
  await requireGuardInLog(world);
}

async function requireGuardInLog(world: World): Promise<void> {
  await seconds(world, 2);
  const log = await logOf(world, world.node("n1"));
  const [record] = planRecovery(world.cluster, [log], []).keys;
  if (record?.wasGuarded !== true)
    world.violate("protection", "the recovery prefers a history without the guard");
}

/** The rules judge a client's event only once. A copy of one that they have refused for a gap before it changes nothing. */
async function gapBefore(world: World, refused: "guard" | "veto"): Promise<void> {
  await withGuard(world);
  const key = new Ceremonies(world, world.clients.get("alice")!, recordOf(world)!);
  if (refused === "guard") await withGuard(world);
  else key.veto(key.sign(approvers), approvers.slice(0, 1));
  await seconds(world, 2);
  const protection = (): string => {
    const { guardId, vetoes } = recordOf(world)!;
    return [guardId, ...vetoes.map(({ id }) => id)].join();
  };
  const before = protection();
  await replaceSubmissions(world, 1);
  requirePremise(await recoverStore(world), "the recovery succeeds");
  await seconds(world, 2);
  if (protection() !== before) world.violate("protection", "the recovery loses a guard or a veto");
}

/** The store shows another message in place of each of the first submissions. */
async function replaceSubmissions(world: World, count: number): Promise<void> {
  const { created, messages } = world.broker.main;
  const lost = messages.filter((one) => bodyOf(one).type === "statement-submitted").slice(0, count);
  const shown = messages.map((one) =>
    lost.includes(one) ? { ...messages[0]!, seq: one.seq } : one,
  );
  await show(world, { created, messages: shown }, false);
}

/** The recovery succeeds without approvals, a pending guard, or a veto that is not final yet. It must say so, and its remedy must work. */
async function gapBeforeStatement(
  world: World,
  lost: "approvals" | "pending guard" | "veto",
): Promise<void> {
  await withGuard(world);
  const ceremonies = () => new Ceremonies(world, world.clients.get("alice")!, recordOf(world)!);
  const written =
    lost === "approvals"
      ? ceremonies().sign(approvers)
      : ceremonies().guard(approvers.slice(2), { authority: "administrators" });
  const deliver = async (): Promise<void> => {
    await ceremonies().submit(written);
    if (lost === "veto") ceremonies().veto(written, approvers.slice(0, 1));
    await seconds(world, 2);
  };
  const isThere = (): boolean =>
    (lost === "veto" ? vetoOf : statementWith)(recordOf(world)!, written.id) !== undefined;
  const warns = async (): Promise<boolean> => {
    const logs = await Promise.all(world.nodes.map((node) => logOf(world, node)));
    const { warnings } = planRecovery(world.cluster, logs, world.broker.main.messages);
    return warnings.some((one) => new RegExp(`${lost} (of statement )?${written.id}`).test(one));
  };
  await deliver();
  requirePremise(isThere() && !(await warns()), "an intact store has the event, and no warning");
  await replaceSubmissions(world, lost === "veto" ? 2 : 1);
  if (!(await warns())) world.violate("protection", `the recovery does not name the lost ${lost}`);
  requirePremise(await recoverStore(world), "the recovery succeeds");
  await seconds(world, 2);
  requirePremise(!isThere(), "the recovery loses the event");
  await deliver();
  if (!isThere()) world.violate("recovery", `a new submission does not bring back the ${lost}`);
}

/** Only the history with the guard shows the key as destroyed. */
async function destructionUnderGuard(world: World): Promise<void> {
  const before = copyOf(world.broker.main);
  await withGuard(world);
  const [alice, record] = [world.clients.get("alice")!, recordOf(world)!];
  const reason = reasonAfter(record.lastDecision, "simulated");
  await publishDecision(alice.bus, record, { type: "destroyed", reason });
  await seconds(world, 2);
  await show(world, before, true);
  await requireGuardInLog(world);
}

/** The store shows a destruction in place of a refresh. A starting node reads it before it compares the histories. */
async function restartOnFalseHistory(world: World): Promise<void> {
  const before = copyOf(world.broker.main);
  await requireSuccess(world, () => refresh(world));
  await seconds(world, 2);
  for (const node of world.nodes) node.stop();
  world.broker.replace(before);
  const alice = world.startClient("alice");
  await world.run();
  const record = recordOf(world)!;
  const reason = reasonAfter(record.lastDecision, "simulated");
  await publishDecision(alice.bus, record, { type: "destroyed", reason });
  const node = world.node("n1");
  const logged = (): string => node.disk.files.get(`/${keyLogName}`)!.bytes.toString();
  const genuine = logged();
  world.startNode(node);
  await seconds(world, 2);
  if (logged() !== genuine)
    world.violate("recovery", "n1 appends a history to its key log that nobody has accepted");
  await restartAccepting(world, node);
  await seconds(world, 2);
  requirePremise(logged() !== genuine, "n1 logs the history once it is accepted");
}

/** n1 repeats its receipt while the guard still lacks n2's confirmation. */
async function receiptTooEarly(world: World): Promise<void> {
  await loseConfirmations(world);
  for (const node of world.nodes) {
    await restartAccepting(world, node);
    await seconds(world, 2);
  }
  if (guardGaps(recordOf(world)!, world.cluster)?.unbound.length !== 0)
    world.violate("recovery", "a guard that the nodes have stored stays incomplete");
}

/** The restoring client does not know of the guard, so it deals shares that are not locked. */
async function restoreWithoutGuard(world: World, erasesShares: boolean): Promise<void> {
  await loseRefresh(world, () => withGuard(world));
  if (erasesShares) await eraseUnrecorded(world);
  await restore(world);
  if (recordOf(world)!.dealing.isRestored)
    world.violate("protection", "the holders accept a restore that drops their guard");
}

/** The rules refuse a receipt for the first shares for as long as the node has the unrecorded one. */
async function erasureAfterRestore(world: World): Promise<void> {
  await loseRefresh(world);
  await restore(world);
  const isAwaited = (): boolean => recordOf(world)!.others.flatMap(nodesWithShare).length > 0;
  requirePremise(isAwaited(), "the first shares lack their receipts");
  await eraseUnrecorded(world);
  if (isAwaited()) world.violate("exit", "an erased share stays on record");
}

/** Generates a key with a backup. The store then loses a refresh, and what `first` does before it. */
async function loseRefresh(world: World, first?: () => Promise<unknown>): Promise<void> {
  await requireSuccess(world, () => generate(world, two, true));
  await world.tick(1000);
  const before = copyOf(world.broker.main);
  await first?.();
  await requireSuccess(world, () => refresh(world));
  await show(world, before, true);
  await seconds(world, 2);
}

async function restore(world: World): Promise<void> {
  const [alice, record] = [world.clients.get("alice")!, recordOf(world)!];
  const move = {
    parties: three,
    threshold: 2,
    base: record.dealing,
    lost: [],
    approvers: undefined,
  };
  world.command(alice, () => new Dealer(world, alice, record.keyId).redeal(record, move));
  await seconds(world, 2);
  // A restore that is still in progress must not pass for a refused one.
  await world.run();
}

async function eraseUnrecorded(world: World): Promise<void> {
  for (const node of two.map((name) => world.node(name))) {
    const share = node.kept.find(({ cause }) => cause === "unrecorded");
    requirePremise(share !== undefined, `${node.name} has an unrecorded share`);
    await order(world, node, "erase", share!);
    await seconds(world, 2);
    requirePremise(node.kept.length === 0, "the share is erased");
  }
}

/** Puts a first guard in force. Returns the history. */
async function withGuard(world: World): Promise<Store["messages"]> {
  const key = new Ceremonies(world, world.clients.get("alice")!, recordOf(world)!);
  await key.submit(key.guard(approvers), three);
  await seconds(world, 2);
  requirePremise(recordOf(world)!.wasGuarded, "the guard comes into force");
  return world.broker.main.messages;
}

const guards = { nodes: 3, threshold: 2, hasGuards: true };

export const rollbackScenarios: Readonly<Record<string, Plan>> = {
  "rollback: confirmations before their key": withKey(
    three,
    (world) => confirmationsTooEarly(world, "proposed"),
    guards,
  ),
  "rollback: confirmations before their guard": withKey(
    three,
    (world) => confirmationsTooEarly(world, "statement-submitted"),
    guards,
  ),
  "rollback: receipt before the last confirmation": withKey(three, receiptTooEarly, guards),
  "rollback: one node remains": withKey(three, soleSurvivor, guards),
  "rollback: gap before a guard": withKey(three, (world) => gapBefore(world, "guard"), guards),
  "rollback: gap before approvals": withKey(
    three,
    (world) => gapBeforeStatement(world, "approvals"),
    guards,
  ),
  "rollback: gap before a pending guard": withKey(
    three,
    (world) => gapBeforeStatement(world, "pending guard"),
    guards,
  ),
  "rollback: gap before the first of two vetoes": withKey(
    three,
    (world) => gapBeforeStatement(world, "veto"),
    guards,
  ),
  "rollback: gap before a veto": withKey(three, (world) => gapBefore(world, "veto"), guards),
  "rollback: erasure after a restore": scripted(guards, erasureAfterRestore),
  "rollback: destruction under the guard": withKey(three, destructionUnderGuard, guards),
  "rollback: restart on a false history": withKey(two, restartOnFalseHistory),
  "rollback: restore": scripted(guards, (world) => restoreWithoutGuard(world, false)),
  "rollback: restore after an erasure": scripted(guards, (world) =>
    restoreWithoutGuard(world, true),
  ),
};
