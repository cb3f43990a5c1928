/**
 * @module What joint dealings add to `invariants.ts`. The attacker may also have copies of honest nodes' identity keys,
 * with which it signs approvals, one-time keys of holders, and confirmations.
 *
 * **No loss.** An honest node accepts only a dealing of the same key, whose requirements it knows. It confirms a joint
 * dealing only after all honest receivers have accepted it.
 *
 * **Secrecy.** An honest node seals no sub-share to a one-time key that the attacker has announced for an honest holder. It
 * deals in a resharing only if its own administrator and enough others have approved, and in a generation only if its
 * `[keys]` allows that. Its envelopes go only to the cluster's custodians, or to those that all holders have approved.
 */
import { nameOf, type Dealing } from "./ledger.js";
import { unknownFeature, type Body } from "./members.js";
import type { SimulatedNode } from "./node.js";
import { pointIn } from "./scheme.js";
import type { World } from "./world.js";

/** An honest node has signed an event on this dealing. */
export function checkJointReport(
  world: World,
  node: string,
  dealing: Dealing,
  { type }: Body,
): void {
  const { ledger, honest } = world;
  const { body, base, receivers } = dealing;
  const facts = ledger.of(node);
  if (type === "joint-accepted") {
    facts.accepted.add(dealing);
    if (!isSameKey(body, base?.body ?? body) || body.requires?.includes(unknownFeature) === true) {
      world.violate("no loss", `${node} accepts the wrong record ${nameOf(dealing)}`);
    }
  } else if (type === "joint-confirmed" && body.joint !== undefined) {
    const late = honest.find(
      ({ name }) => receivers.includes(name) && !ledger.of(name).accepted.has(dealing),
    );
    if (late !== undefined) {
      world.violate(
        "no loss",
        `${node} confirms ${nameOf(dealing)}, which ${late.name} has not accepted`,
      );
    }
  }
}

function isSameKey(next: Body, base: Body): boolean {
  const keepsRequirements = (base.requires ?? []).every((one) => next.requires?.includes(one));
  return (
    keepsRequirements &&
    next.token === base.token &&
    pointIn(next.public).equals(pointIn(base.public))
  );
}

/** An honest node has sent a sub-share. */
export function checkSubShare(
  world: World,
  { name, cluster }: SimulatedNode,
  { sealingKey }: Body,
): void {
  const { ledger } = world;
  const attempt = ledger.attempts.get(sealingKey);
  if (attempt === undefined) return;
  const blank = ledger.dealings.has(attempt.proposal)
    ? undefined
    : ledger.events.get(attempt.proposal);
  if (ledger.attackerKeys.has(sealingKey)) {
    world.violate("secrecy", `${name} seals an honest holder's sub-share to the attacker`);
  } else if (blank !== undefined && blank.threshold < cluster.keys.threshold) {
    world.violate("secrecy", `${name} generates a key that its [keys] does not allow`);
  } else if (attempt.redeal !== undefined) {
    if (hasApproved(world, name, attempt.redeal) && isApproved(world, attempt)) return;
    if (world.rosters.allowsSurvivors(name, attempt)) return;
    world.violate("secrecy", `${name} deals in a resharing without enough approvals`);
  }
}

/** An honest node has sent its share to custodians. */
export function checkEnvelope(world: World, { name }: SimulatedNode, { joint = "" }: Body): void {
  const attempt = world.ledger.events.get(joint);
  const keys = attempt?.custodianKeys;
  const isListed = keys && world.rosters.allowsCustodians(name, joint, keys);
  if (attempt !== undefined && (isListed ?? isApproved(world, attempt)))
    world.reach("envelope sent");
  else world.violate("secrecy", `${name} encrypts its share to custodians that nobody allowed`);
}

function hasApproved({ ledger, rosters, guards }: World, node: string, request: string): boolean {
  return (
    ledger.of(node).approved.has(request) ||
    [rosters, guards].some((one) => one?.covers(node, ledger.events.get(request)))
  );
}

function isApproved(world: World, { redeal = "", proposal }: Body): boolean {
  const { ledger, hostile } = world;
  const [request, base] = [ledger.events.get(redeal), ledger.dealings.get(proposal)];
  if (request?.proposal !== proposal || base === undefined) return false;
  const approvers = base.receivers.filter(
    (node) =>
      hostile.some(({ name }) => name === node) ||
      hasApproved(world, node, redeal) ||
      ledger.of(node).forgedApprovals.has(redeal),
  );
  const isUnanimous = base.receivers.every(
    (node) => approvers.includes(node) || ledger.of(node).reportedErased.has(base),
  );
  const needsAll = request.custodianKeys !== undefined || request.threshold < base.body.threshold;
  return approvers.length >= base.body.threshold && (isUnanimous || !needsAll);
}
