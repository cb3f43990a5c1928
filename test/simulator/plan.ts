/** @module From a seed to a cluster and a list of steps. */
import type { Action, Actions } from "./action.js";
import { attacks } from "./attacks.js";
import { Dice } from "./dice.js";
import { families, hasSnapshots, isOf } from "./families.js";
import { brokerFaults, machineFaults } from "./faults.js";
import { jointAttacks } from "./joint-attacks.js";
import { jointOperations, longActions, operations, slowOperations } from "./operations.js";
import { latecomerActions } from "./latecomers.js";
import { protectionActions } from "./protections.js";
import { sessionActions } from "./sessions.js";
import type { Setup } from "./world.js";
import { rosterActions, tokenActions } from "./roster-actions.js";
import { lossPlanOf } from "./roster-losses.js";
import { guardActions } from "./guard-actions.js";

const general: Actions = {
  ...operations,
  ...tokenActions,
  ...slowOperations,
  ...machineFaults,
  ...brokerFaults,
  ...attacks,
};
const withJoint: Actions = { ...general, ...jointOperations, ...jointAttacks };
export const actions: Actions = {
  ...withJoint,
  ...sessionActions,
  ...longActions,
  ...rosterActions,
  ...guardActions,
  ...protectionActions,
  ...latecomerActions,
};

/** Actions that bear on each other, each list in its natural order. */
const topics: readonly (readonly string[])[] = [
  ["destroy", "keep", "administrator order"],
  ["destroy", "keep", "roll back"],
  ["let go", "keep", "hide the next decision"],
  ["refresh", "redeal", "restore", "hostile node report", "hostile redeal request"],
  ["refresh", "redeal", "stall at a write", "crash at a write", "cut a link"],
  ["redeal", "interrupt after a report", "hide the next decision"],
  ["refresh", "redeal", "roll back"],
  ["change the token's clients", "hostile decision", "hostile membership", "replay"],
  ["retry with the same key id", "proposal with a taken key id", "lose the store"],
  ["forged restore", "restore", "keep", "hostile node report"],
];

const jointTopics: typeof topics = [
  ["hostile participant", "redeal", "refresh", "hostile joint report"],
  ["hostile participant", "generate", "hostile generation", "hostile joint report"],
  ["hostile resharing", "hostile refresh", "redeal"],
  ["hostile refresh", "hostile resharing", "hostile joint report"],
  ["impersonate a holder", "refresh", "redeal"],
  ["refresh", "impersonate a holder", "redeal", "restore"],
  ["two histories", "redeal", "refresh", "roll back"],
  ["crash at a write", "generate", "hide the next decision", "interrupt after a report"],
  ["refresh", "forged restore", "redeal", "start or stop using dealers"],
];

const guardTopics: typeof topics = [
  ["ceremony", "veto", "roll back", "submit again"],
  ["ceremony", "crash at a write", "veto", "repair", "overwrite an event"],
  ["ceremony", "guard", "wait", "roll back", "guard", "wait"],
  ["recover the guard", "veto", "roll back", "wait", "submit again"],
  ["hostile statement", "destroy", "wait for a deadline", "keep"],
  ["move under a guard", "ceremony", "move under a guard", "hostile resharing"],
  ["refresh", "restore", "guard", "ceremony", "forged restore"],
  ["roll back", "hostile statement", "redeal", "destroy"],
  ["two histories", "guard", "veto", "move under a guard"],
];

const rosterTopics: typeof topics = [
  ["replace a node", "resharing beyond a replacement", "follow a replacement"],
  ["replace a node", "replace a node", "follow a replacement", "hostile roster"],
  ["crash at a write", "replace a node", "repair", "follow a replacement"],
  ["hostile decision", "change the token's clients", "hostile decision", "restart nodes"],
  ["let go", "keep", "change the token's clients", "lose the store"],
  ["destroy", "change the token's clients", "roll back", "hostile decision"],
  ["hostile roster", "rival proposals"],
  ["withhold", "rival proposals", "roll back", "rival proposals"],
];

const mixedTopics: typeof topics = [
  ["ceremony", "replace a node", "follow under a guard", "ceremony", "veto"],
  [
    "replace a node",
    "follow a replacement",
    "resharing beyond a replacement",
    "follow under a guard",
  ],
  ["replace a node", "follow under a guard", "replace a node", "follow under a guard"],
  ["replace a node", "crash at a write", "follow under a guard", "repair", "guard"],
  ["ceremony", "replace a node", "veto", "follow under a guard", "roll back", "submit again"],
  ["recover the guard", "replace a node", "wait", "follow under a guard", "hostile statement"],
  ["ceremony", "change the token's clients", "veto", "hostile roster", "lose the store"],
  ["two histories", "replace a node", "guard", "move under a guard"],
  ["replace a node", "restore", "guard", "ceremony"],
];

const protectionTopics: typeof topics = [
  ["drop a restriction", "wait", "drop a restriction"],
  ["refresh", "drop a restriction", "restore"],
];

const dealerTopics: typeof topics = [
  ["change the dealers", "generate", "restore", "redeal", "change the dealers", "restore"],
  ["change the dealers", "forged restore", "hostile redeal request", "restart nodes", "restore"],
  ["restore", "change the dealers", "roll back", "generate", "restore"],
  ["change the dealers", "lose the store", "retry with the same key id", "restore"],
];

const custodianTopics: typeof topics = [
  ["change the custodians", "generate", "change the custodians", "generate"],
  ["change the custodians", "replace a node", "restart nodes", "generate"],
];

const latecomerTopics: typeof topics = [
  ["miss a generation", "claim a share", "serve a latecomer", "claim a share"],
  ["miss a generation", "crash at a write", "serve a latecomer", "roll back", "serve a latecomer"],
  ["miss a generation", "replace a node", "serve a latecomer", "follow a replacement"],
];

const guardedLatecomer = ["miss a generation", "guard", "serve a latecomer", "claim a share"];

const exitTopics: typeof topics = [
  ["ceremony", "move under a guard", "veto", "submit again"],
  ["ceremony", "veto", "move under a guard", "roll back", "submit again"],
  ["ceremony", "move with other terms", "move under a guard"],
  ["unwanted guard", "submit again", "unwanted guard"],
  ["unwanted guard", "move under a guard", "roll back"],
];

export interface Step {
  readonly action: string;
  /** For a step that is none of `actions`. */
  readonly run?: Action["run"];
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
  if (seed >= families.losses.first) return lossPlanOf(seed);
  const dice = new Dice(-seed);
  const plan = planOfFamily(seed, dice);
  const replacesNodes = isOf("installed", seed) || isOf("rosters", seed);
  // These steps come last and concern only some seeds, so the seeds that have found defects keep their plans.
  if (seed % 20 === 15) return withTopics(plan, 2, protectionTopics, dice);
  if (seed % 20 === 8 && replacesNodes) return withTopics(plan, 2, dealerTopics, dice);
  if (seed % 20 === 18 && replacesNodes) return withTopics(plan, 2, custodianTopics, dice);
  if (seed % 20 === 19 && replacesNodes)
    return withTopics(
      plan,
      2,
      plan.setup.hasGuards === true ? [...latecomerTopics, guardedLatecomer] : latecomerTopics,
      dice,
    );
  const hasExitTopics = plan.setup.hasGuards === true && [1, 6, 7].includes(seed % 10);
  return hasExitTopics ? withTopics(plan, 2, exitTopics, dice) : plan;
}

function planOfFamily(seed: number, dice: Dice): Plan {
  const plan = basicPlan(seed);
  if (seed >= families.installed.first) {
    const { setup, steps } = forReplacements(withGuards(plan, dice));
    return withTopics({ setup: { ...setup, checksState: true }, steps }, 2, mixedTopics, dice);
  }
  if (seed >= families.guards.first)
    return withTopics(withGuards(plan, dice), 2, guardTopics, dice);
  return seed >= families.rosters.first
    ? withTopics(forReplacements(plan), 1, rosterTopics, dice)
    : plan;
}

function forReplacements({ setup, steps }: Plan): Plan {
  // Copies of q identity keys are a quorum, so the attacker signs no roster with them.
  const areIdentitiesCopied = setup.hasGuards === true;
  const nodes = 2 * setup.threshold - 1;
  return { setup: { ...setup, nodes, usesDealers: false, areIdentitiesCopied }, steps };
}

function withGuards({ setup, steps }: Plan, dice: Dice): Plan {
  const opening = ["generate", "guard"].map((action) => ({
    action,
    salt: dice.below(2 ** 32),
    hops: Infinity,
  }));
  const rest = steps.filter(({ action }) => action !== "generate" && !(action in sessionActions));
  const all = [...opening, ...rest.slice(0, 6)];
  // A guard's threshold is a majority of its nodes.
  const nodes = 2 * setup.threshold - 1;
  return { setup: { ...setup, nodes, hasGuards: true, areIdentitiesCopied: true }, steps: all };
}

function withTopics({ setup, steps }: Plan, from: number, choice: typeof topics, dice: Dice): Plan {
  const all = [...steps];
  let at = from;
  for (const action of dice.some(choice, 1 + dice.below(2)).flat()) {
    at += dice.pick([0, 0, 1, 2]);
    all.splice(at++, 0, {
      action,
      salt: dice.below(2 ** 32),
      hops: dice.oneIn(4) ? dice.below(12) : Infinity,
    });
  }
  return { setup, steps: all };
}

function basicPlan(seed: number): Plan {
  const dice = new Dice(seed);
  const [nodes, threshold] = dice.pick<[number, number]>([
    [3, 2],
    [3, 2],
    [3, 2],
    [4, 2],
    [5, 3],
  ]);
  const isJoint = seed >= families.joint.first;
  const setup: Setup = {
    nodes,
    threshold,
    hostileNodes: dice.oneIn(nodes === 5 ? 4 : 2) ? 0 : threshold - 1,
    isBobStolen: dice.oneIn(nodes === 5 || isJoint ? 2 : 4),
    destroyDelaySeconds: dice.pick([0, 80, 80]),
    usesDealers: !isJoint || dice.oneIn(4),
    areIdentitiesCopied: isJoint && dice.oneIn(2),
  };
  // Swarm testing: a run that repeats a few kinds of actions finds more than one that mixes them all.
  const chosen = dice
    .some(isJoint ? [...topics, ...jointTopics] : topics, dice.oneIn(4) ? 2 : 1)
    .flatMap((topic) => topic.filter(() => !dice.oneIn(8)));
  const names = [
    ...chosen,
    ...dice.some(Object.keys(machineFaults), dice.below(2)),
    ...dice.some(Object.keys(brokerFaults), dice.pick([0, 1, 1, 1, 2, 2])),
    ...dice.some(Object.keys(isJoint ? withJoint : general), dice.below(3)),
    "wait",
    "repair",
  ];
  const urn = [...new Set(names)].flatMap((name) =>
    Array.from({ length: actions[name]?.weight ?? 0 }, () => name),
  );
  const stepOf = (action: string, overlaps: boolean): Step => ({
    action,
    salt: dice.below(2 ** 32),
    hops: overlaps ? dice.below(12) : Infinity,
  });
  const steps = Array.from({ length: 5 + dice.below(10) }, () =>
    stepOf(dice.pick(urn) ?? "wait", dice.oneIn(3)),
  );
  steps.splice(dice.oneIn(4) ? 1 : 0, 0, stepOf("generate", dice.oneIn(6)));
  if (!dice.oneIn(3)) steps.push(stepOf("wait for a deadline", false));
  // Most actions apply only after certain others, so some runs begin with their topics in order.
  if (dice.oneIn(4)) steps.splice(1, 0, ...chosen.map((action) => stepOf(action, dice.oneIn(4))));
  // These choices come last and concern only every tenth seed, so the seeds that have found defects keep their plans.
  if (seed % 10 === 0) {
    const [generation = "", ...uses] = Object.keys(sessionActions);
    const at = steps.findIndex(({ action }) => action === "generate");
    const first = dice.pick(["copy while the session closes", ...uses]);
    steps.splice(at, 1, stepOf(generation, false));
    steps.splice(at + 1 + dice.below(2), 0, stepOf(first, dice.oneIn(3)));
    for (const action of uses) {
      steps.splice(at + 2 + dice.below(steps.length - at), 0, stepOf(action, dice.oneIn(3)));
    }
  }
  if (isJoint && setup.usesDealers === true)
    steps.splice(1 + dice.below(4), 0, stepOf("start or stop using dealers", dice.oneIn(3)));
  // Only a key that a client has dealt has a place for an inserted backup, so chance alone rarely gets this far.
  if (isJoint && setup.hostileNodes > 1 && setup.isBobStolen && dice.oneIn(2)) {
    const opening = ["generate", "start or stop using dealers", "refresh", "forged restore"].map(
      (action) => stepOf(action, false),
    );
    return { setup: { ...setup, usesDealers: true }, steps: [...opening, ...steps.slice(1)] };
  }
  if (seed % 50 === 2) {
    const at = 1 + dice.below(steps.length);
    steps.splice(at, 0, stepOf("refresh until old dealings are forgotten", false));
  }
  return { setup: hasSnapshots(seed) ? { ...setup, snapshotInterval: 4 } : setup, steps };
}
