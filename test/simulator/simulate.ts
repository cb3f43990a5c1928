/** @module Runs one plan, and shrinks a plan that violates an invariant. */
import { hash as digestOf } from "node:crypto";
import { describeError } from "../../src/base/errors.js";
import { Dice } from "./dice.js";
import { actions, type Plan } from "./plan.js";
import { usePlatform } from "./platform.js";
import { checkRecovery } from "./recovery.js";
import { World, type Violation } from "./world.js";

export interface Outcome {
  readonly violation: Violation | undefined;
  /** What the steps did. */
  readonly story: readonly string[];
  readonly reached: ReadonlySet<string>;
  /** The purpose of each joint dealing that all its receivers have confirmed. */
  readonly settled: readonly string[];
  /** Of every event that was signed, in order. */
  readonly digest: string;
}

export async function simulate(plan: Plan, trace?: (line: string) => void): Promise<Outcome> {
  const world = new World(plan.setup, trace);
  usePlatform(world);
  const story: string[] = [];
  try {
    await play(world, plan, story);
  } catch (error) {
    if (error instanceof Error) trace?.(`    ${error.stack}`);
    world.violate("defect", `the run throws: ${describeError(error)}`);
  }
  const digest = digestOf("sha256", [...world.ledger.events.keys()].join(), "hex");
  const settled = world.ledger.settled.flatMap(({ body }) => body.purpose ?? []);
  return { violation: world.violation, story, settled, reached: world.reached, digest };
}

async function play(world: World, plan: Plan, story: string[]): Promise<void> {
  const { trace } = world;
  for (const node of world.nodes) world.startNode(node);
  for (const name of world.members) world.startClient(name);
  await world.run();
  for (const { action, run, salt, hops } of plan.steps) {
    if (world.violation !== undefined) break;
    trace?.(`${action}:`);
    world.entropy = new Dice(salt + 1);
    world.clock.elapsedMs++;
    const done = await (run === undefined ? actions[action] : { run })?.run(world, new Dice(salt));
    if (done === undefined) continue;
    trace?.(`  ${done}`);
    story.push(hops === Infinity ? done : `${done} (then ${hops} rounds of messages)`);
    await world.run(hops);
    world.invariants.checkStatus();
    world.guards?.checkSigning();
    world.protections.check();
  }
  if (world.violation === undefined) {
    story.push("the faults end");
    trace?.("the faults end:");
    world.entropy = new Dice((plan.steps[0]?.salt ?? 0) + 2);
    await checkRecovery(world);
    world.protections.check();
  }
}

/** Removes steps and overlaps for as long as the same invariant is violated. */
export async function shrink(plan: Plan, { invariant }: Violation): Promise<Plan> {
  for (const smaller of simplerThan(plan)) {
    const { violation } = await simulate(smaller);
    if (violation?.invariant === invariant) return await shrink(smaller, violation);
  }
  return plan;
}

function* simplerThan({ setup, steps }: Plan): Generator<Plan> {
  for (const count of [4, 2, 1]) {
    for (let at = steps.length - count; at >= 0; at -= count) {
      yield { setup, steps: steps.toSpliced(at, count) };
    }
  }
  for (const [at, step] of steps.entries()) {
    if (step.hops !== Infinity) yield { setup, steps: steps.with(at, { ...step, hops: Infinity }) };
  }
}
