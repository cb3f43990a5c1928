/** @module From a seed to a cluster and a list of steps. */
import type { Actions } from "./action.js";
import { attacks } from "./attacks.js";
import { Dice } from "./dice.js";
import { brokerFaults, machineFaults } from "./faults.js";
import { operations } from "./operations.js";
import type { Setup } from "./world.js";

export const actions: Actions = { ...operations, ...machineFaults, ...brokerFaults, ...attacks };

export interface Step {
  readonly action: string;
  /** Seeds all choices of this step. */
  readonly salt: number;
  /** How many rounds of messages are delivered before the next step. A low number makes steps overlap. */
  readonly hops: number;
}

export interface Plan {
  readonly setup: Setup;
  readonly steps: readonly Step[];
}

export function planOf(seed: number): Plan {
  const dice = new Dice(seed);
  const [nodes, threshold] = dice.pick<[number, number]>([
    [3, 2],
    [3, 2],
    [3, 2],
    [4, 2],
    [5, 3],
  ]);
  const setup = {
    nodes,
    threshold,
    hostileNodes: dice.oneIn(nodes === 5 ? 4 : 2) ? 0 : threshold - 1,
    isBobStolen: dice.oneIn(nodes === 5 ? 2 : 4),
    destroyDelaySeconds: dice.pick([0, 80]),
  };
  // Swarm testing: a run that repeats a few kinds of actions finds more than one that mixes them all.
  const share = dice.pick([3, 4, 6]);
  const urn = Object.entries(actions)
    .filter(([name]) => dice.oneIn(name === "wait" || name === "repair" ? 1 : share))
    .flatMap(([name, { weight }]) => Array.from({ length: weight }, () => name));
  const stepOf = (action: string, overlaps: boolean): Step => ({
    action,
    salt: dice.below(2 ** 32),
    hops: overlaps ? dice.below(12) : Infinity,
  });
  const steps = Array.from({ length: 6 + dice.below(14) }, () =>
    stepOf(dice.pick(urn) ?? "wait", dice.oneIn(3)),
  );
  steps.splice(dice.oneIn(4) ? 1 : 0, 0, stepOf("generate", dice.oneIn(6)));
  return { setup, steps };
}
