/**
 * @module The invariant **exit**: after the faults, the steps in docs/keys/guards.md, “Failures”, end every warning of `thsm status`
 * about a key's guards, vetoes and moves. The retired and hostile nodes are gone for good, and in some runs an honest one is too.
 */
import type { KeptShare, Listings } from "../../src/identity/approvals/requests.js";
import { parseStatement } from "../../src/keys/ceremony/statement-text.js";
import { draftMove } from "../../src/client/guard/draft.js";
import { progressOf } from "../../src/client/guard/progress.js";
import { planRedeal } from "../../src/client/redeal/plan.js";
import { HsmError } from "../../src/base/errors.js";
import type { Cluster } from "../../src/identity/cluster.js";
import { holderNames } from "../../src/keys/dealing.js";
import { guardInForce, guardsOf } from "../../src/keys/guard-record.js";
import { canRedealFromEarlier } from "../../src/keys/redeal.js";
import { order, rejectGuard } from "./administrator.js";
import { Dealer } from "./dealer.js";
import { approvers, type Ceremonies } from "./guard-actions.js";
import type { SimulatedNode } from "./node.js";
import { wait } from "./operations.js";
import { seconds } from "./roster-actions.js";
import { guardRules } from "../../src/health/cluster/rules/guards.js";
import { findInKeys } from "../health/view-fixture.js";

/** The honest administrators reject every pending guard. */
export async function checkRejections(key: Ceremonies): Promise<void> {
  const { world } = key;
  const pending = (): string[] =>
    guardsOf(key.record).flatMap(({ id, state }) => (state === "pending" ? id : []));
  const unwanted = key.written.filter(({ id }) => pending().includes(id));
  if (unwanted.length === 0) return;
  for (const written of unwanted) {
    for (const { name } of world.honest) rejectGuard(world, name, written);
    await seconds(world, 3);
  }
  await world.run();
  if (pending().length > 0) world.violate("exit", "a rejected guard stays pending");
  else world.reach("pending guard ended");
}

/** Call this with a guard in force that the honest holders have stored. */
export async function checkCompletion(key: Ceremonies): Promise<void> {
  const { world } = key;
  const dead = victimsOf(key);
  if (dead === undefined) return;
  const gone = dead.map(({ name }) => name);
  for (const node of dead) node.stop();
  const parties = world.cluster.parties.filter(({ name }) => !gone.includes(name));
  const nodes = parties.map(({ name }) => name);
  // The operator has retired the dead nodes. Status needs only the remaining ones.
  const cluster = { parties, find: world.cluster.find.bind(world.cluster) } as unknown as Cluster;
  const warnings = (): string[] =>
    findInKeys(guardRules, cluster, [key.record])
      .findings.filter(({ code }) => code !== "approvals-end")
      .map(({ text }) => text);
  // The first move may fail to name them, as if they had died during it.
  if (gone.length > 0 && world.entropy.oneIn(2)) await redealGuarded(key, nodes, []);
  for (let round = 0; round < 3 && warnings().length > 0; round++) {
    const { record, client } = key;
    if (progressOf(cluster, record, record.guardId).awaits === "refresh" && gone.length === 0) {
      const { holders: dealers, threshold } = record.dealing;
      world.command(client, () =>
        new Dealer(world, client, record.keyId).refresh(record, dealers.slice(0, threshold)),
      );
    } else await redealGuarded(key, nodes, gone);
    await wait(world, 1);
    const { hash, threshold } = key.record.dealing;
    const signs = world.honest.filter((one) => one.signsWith(hash, "active")).length >= threshold;
    for (const node of signs ? world.nodes : []) {
      for (const share of node.kept.filter((one) => isErasable(one, record.keyId))) {
        await order(world, node, "erase", share);
        await seconds(world, 2);
      }
    }
    if (gone.some((node) => !record.dealing.parties.includes(node)))
      world.reach("former holder declared lost");
  }
  const alerting = world.serving(world.honest).find((node) => alertsFor(node, key.record.keyId));
  const [warning = alerting && `${alerting.name} has a pending guard`] = warnings();
  if (warning === undefined) world.reach("guard and vetoes complete");
  else world.violate("exit", `a warning stays: ${warning}`);
  for (const node of dead) world.startNode(node);
  await world.run();
}

/** The metric covers all keys, and the administrators may not have rejected another key's guard yet. */
function alertsFor({ disk, pendingGuards }: SimulatedNode, keyId: string): boolean {
  const listing = disk.durableFile("/guards/state.json")?.toString() ?? "{}";
  const { guards = [] } = JSON.parse(listing) as Partial<Listings["guard"]>;
  return pendingGuards > guards.filter(({ text }) => parseStatement(text).keyId !== keyId).length;
}

/** The warning about the guard says to erase these once the key signs. The store has been recovered, so no lost record will return. */
function isErasable({ key, cause }: KeptShare, keyId: string): boolean {
  const isLeftover = ["unrecorded", "superseded", "contradicted"].includes(cause);
  return cause === "restored" || (isLeftover && key === keyId);
}

function lacksShare(node: SimulatedNode, dealing: string): boolean {
  return node.isResponsive && node.trustsHistory && !node.signsWith(dealing, "active");
}

/** As many as leave the key a quorum. Undefined if the roster has retired too many holders, so that only a restore helps. */
function victimsOf({ world, record }: Ceremonies): SimulatedNode[] | undefined {
  const serving = world.serving(world.nodes);
  const retired = world.nodes.filter((node) => !serving.includes(node));
  const holders = serving.filter(({ name }) => holderNames(record.dealing).includes(name));
  const unlucky = world.entropy.some(holders, world.entropy.below(2));
  return [[...world.hostile, ...unlucky], world.hostile, []]
    .map((more) => [...new Set([...retired, ...more])])
    .find((dead) => holders.filter((one) => !dead.includes(one)).length >= world.setup.threshold);
}

/** `thsm key redeal --nodes --lost --repair`, and `thsm ceremony submit` for the guard that it writes. */
export async function redealGuarded(
  key: Ceremonies,
  nodes: string[],
  lost: string[],
): Promise<void> {
  const { world, client } = key;
  const { cluster } = client.bus;
  const { keyId, dealing, others } = key.record;
  // Status suggests no repair if the present shares are too few. The redeal then needs the node's earlier share.
  const usesEarlier = others.some((one) => canRedealFromEarlier(key.record, one, lost));
  const repair = dealing.parties.filter(
    (name) => !usesEarlier && nodes.includes(name) && lacksShare(world.node(name), dealing.hash),
  );
  const request = { keyId, nodes, threshold: world.setup.threshold, repair };
  try {
    const text = draftMove(cluster, key.record, { ...request, lost });
    if (text !== undefined)
      await key.submit(
        key.write(parseStatement(text), approvers),
        world.nodeNames.filter((name) => world.node(name).isResponsive && !lost.includes(name)),
      );
    await seconds(world, 1);
    await world.run();
    // A node that has missed a guard also waits for the delay.
    if (world.honest.some(({ pendingGuards }) => pendingGuards > 0)) await wait(world, 3);
    const { record } = key;
    const declared = guardInForce(record)?.statement.move?.lost ?? [];
    const plan = planRedeal(cluster, record, request, { lost: declared });
    const terms = { ...plan, parties: nodes, base: plan.record.dealing };
    world.command(client, () => new Dealer(world, client, record.keyId).redeal(record, terms));
    await world.run();
  } catch (error) {
    if (!(error instanceof HsmError)) throw error;
    world.violate("exit", `thsm key redeal refuses: ${error.message}`);
  }
}
