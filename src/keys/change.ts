/**
 * @module The one state machine for generation, redeal, restore and refresh, with or without a dealer. docs/reference/architecture.md has its diagram. A kind
 * of change decides who authorises it. A dealing stays valid after its client has left the token.
 */
import { isStep, kindOf, type KeyEvent, type StepEvent } from "../streams/wire/keys.js";
import { isBlank, newDealing, type Dealing, type DealingState } from "./dealing.js";
import {
  findDifference,
  newestDealing,
  nextEpoch,
  supersededReason,
  takeOver,
  updateChange,
} from "./epochs.js";
import { openJoint, recordedTerms, supportJoint } from "./joint.js";
import {
  dealingWith,
  redealsOf,
  type Change,
  type KeyRecord,
  type Members,
  type EventOutcome,
  type Support,
} from "./key-record.js";
import { findBase, openRedeal, supportRedeal } from "./redeal.js";
import { openRefresh, supportRefresh } from "./refresh.js";
import { conflict, unauthorised, unknownProposal } from "./refusal.js";

type OpenState = "requested" | "authorised" | "dealt" | "accepted";
type ChangeState = OpenState | Exclude<DealingState, "proposed">;

export function deriveChangeState(record: KeyRecord, change: Change): ChangeState {
  const last = dealingWith(record, change.dealing);
  // A resharing outlives its failed attempts.
  const dealing = change.end === undefined && last?.state === "abandoned" ? undefined : last;
  if (dealing === undefined && change.end !== undefined) return "abandoned";
  if (dealing === undefined) return isAuthorised(record, change) ? "authorised" : "requested";
  if (dealing.state !== "proposed") return dealing.state;
  return dealing.accepted.size < dealing.proposal.minimum ? "dealt" : "accepted";
}

function isAuthorised(record: KeyRecord, change: Change): boolean {
  if (change.kind === "joint") return change.transcript !== undefined;
  if (change.kind !== "redeal") return change.kind === "generation" || change.isDealt;
  const { backup, released, custodianApprovals, request } = change;
  if (request.type === "reshare-proposed") return change.approved.size >= change.needed;
  return backup === undefined
    ? released.size >= findBase(record, request).threshold
    : custodianApprovals.size >= backup.opening;
}

/** When a request or a dealing expires. Proposals of release 0.1.0 may have no `expires` field. */
export function expiryOf({ expires, time }: Pick<Change["request"], "expires" | "time">): number {
  return expires === undefined ? Date.parse(time) + 120_000 : Date.parse(expires);
}

/** Whether the request or its dealing has expired, so that the change cannot finish. */
export function isOverdue(record: KeyRecord, change: Change, now: number): boolean {
  const hasAttempts = change.kind === "redeal" && change.request.type === "reshare-proposed";
  const { expires } = hasAttempts ? {} : (dealingWith(record, change.dealing)?.proposal ?? {});
  return now >= expiryOf(change.request) || (expires !== undefined && now >= Date.parse(expires));
}

/** Opens the change that a client requests. */
export function requestChange(
  members: Members,
  before: KeyRecord,
  request: StepEvent<"request">,
  hash: string,
): EventOutcome {
  if (before.changes.some((one) => one.hash === hash)) return before;
  const generates = request.type === "joint-proposed" && isBlank(before.proposal);
  if (before.state !== "active" && !generates) return conflict(`the key is ${before.state}`);
  // A request for a forgotten dealing fails, but must have the same side effects as for readers that remember it.
  const gone = members.forgotten?.(request.proposal);
  const standIn = gone && { ...before.dealing, ...gone, state: "abandoned" as const };
  const base = dealingWith(before, request.proposal) ?? standIn;
  if (base === undefined) return unknownProposal();
  // With two concurrent requests, the second may name a dealing that the first has replaced.
  const end = base === before.dealing ? undefined : supersededReason;
  const start = { hash, dealing: undefined, end };
  if (request.type === "joint-proposed") return openJoint(before, base, { ...start, request });
  return request.type === "refresh-proposed"
    ? openRefresh(before, base, { ...start, request })
    : openRedeal(members, before, base, { ...start, request });
}

type ChangeEvent =
  | Support
  | StepEvent<"activate" | "cancel">
  | Exclude<Dealing, KeyEvent<"proposed">>;

/** Applies an event to the change that it names: a node's support, or its requester's dealing, activation or cancellation. */
export function advanceChange(
  members: Members,
  before: KeyRecord,
  event: ChangeEvent,
  hash: string,
): EventOutcome {
  const change = before.changes.find((one) => one.kind === kindOf(event) && isNamed(one, event));
  if (change === undefined) return unknownProposal();
  const { kind, request, end } = change;
  if (isStep(event, "acknowledge", "authorise", "veto")) {
    if (kind === "redeal") return supportRedeal(before, change, event);
    if (kind === "joint") return supportJoint(before, change, event, hash);
    return kind === "refresh" ? supportRefresh(before, change, event) : unknownProposal();
  }
  // Several clients may cancel an expired redeal at once.
  if (event.type === "redeal-ended" && end !== undefined) return before;
  // If the requester is gone, another client may clean up. Nodes end an expired refresh or joint dealing themselves.
  const mayCleanUp = (): boolean =>
    (kind === "generation" || kind === "redeal") &&
    isOverdue(before, change, Date.parse(event.time)) &&
    members.mayUse(event.client, before.proposal.token);
  if (event.client !== request.client && !(isStep(event, "cancel") && mayCleanUp())) {
    return unauthorised(`only ${request.client}, which requested the ${kind}, may publish this`);
  }
  if (isStep(event, "deal")) return applyDealing(before, change, event, hash);
  if (end !== undefined) {
    // A late event on a later change was in flight, and is not misbehaviour.
    const isRepeat = isStep(event, "cancel") && before.state === "abandoned";
    return kind !== "generation" || isRepeat ? before : conflict(`the key is ${before.state}`);
  }
  if (isStep(event, "activate")) return activateDealing(before, change, event);
  const by = event.client === request.client ? "" : `client ${event.client}: `;
  return updateChange(before, { ...change, end: `${by}${event.reason}` });
}

/** Makes the change's dealing the one that signs, if enough parties have accepted it and its backup is recorded. */
function activateDealing(
  before: KeyRecord,
  change: Change,
  event: StepEvent<"activate">,
): EventOutcome {
  const next = dealingWith(before, change.dealing);
  // A new key's activation lists the parties that its dealer counted on.
  const listed = event.type === "activated" ? event.accepted : [...(next?.accepted ?? [])];
  const counted = listed.filter((party) => next?.accepted.has(party)).length;
  if (next === undefined || counted < Math.max(listed.length, next.proposal.minimum)) {
    return conflict("fewer parties accepted than the dealing requires");
  }
  if (next.protocol !== change.kind)
    return conflict(`${event.type} does not apply to this dealing`);
  const isBackedUp = before.backups.some(({ dealing }) => dealing === next.hash);
  if (change.kind === "joint" && change.custodians !== undefined && !isBackedUp) {
    return conflict("its backup is not recorded");
  }
  const redeal = redealsOf(before).find(({ dealing }) => dealing === next.hash);
  return takeOver(before, next, redeal?.request.lost);
}

/** Whether the event refers to this change. */
function isNamed({ hash, dealing, request }: Change, event: ChangeEvent): boolean {
  // Only a request with a dealer has a one-time key.
  if (event.type === "redealt") return event.redeal === hash && "sealingKey" in request;
  if (event.type === "joint-recorded") return event.joint === hash;
  if (event.type === "refreshed") return event.refresh === hash;
  return event.proposal === (isStep(event, "activate") ? dealing : hash);
}

/** Records the dealing of an authorised change, if it keeps the key and has the approved terms. */
function applyDealing(
  before: KeyRecord,
  change: Change,
  event: Dealing,
  hash: string,
): EventOutcome {
  const state = deriveChangeState(before, change);
  const hasAuthorisation = isAuthorised(before, change);
  if (state === "requested" || (!hasAuthorisation && change.kind !== "redeal")) {
    return conflict(`the stream does not show that the ${change.kind} is authorised`);
  }
  const newest = newestDealing(before);
  // With two concurrent dealers, the second has not seen the first one's epoch.
  const isFirst = isBlank(before.proposal);
  if (change.dealing === hash || (!isFirst && event.epoch <= newest.epoch)) return before;
  const fault = findDifference(before, deriveTerms(before, change), event);
  if (fault !== undefined) return conflict(fault);
  if (state === "dealt" || state === "accepted") return conflict("the request has a dealing");
  if (change.dealing !== undefined) return before;
  const dealt = { ...change, dealing: hash };
  if (!hasAuthorisation) {
    // Any client can publish this without an approval, so it must not take the epoch of an approved dealing.
    if (event.epoch !== nextEpoch(before)) return before;
    return updateChange({ ...before, claimedEpoch: event.epoch }, dealt);
  }
  const base = "proposal" in change.request ? change.request.proposal : undefined;
  const fresh = newDealing(event, hash, dealingWith(before, base));
  const { receivers = fresh.parties, parent } = change.kind === "joint" ? change : {};
  const next = {
    ...fresh,
    absent: fresh.parties.filter((node) => !receivers.includes(node)),
    refreshes: newest.refreshes + (fresh.kind === "refresh" ? 1 : 0),
    isRestored: change.kind === "redeal" && change.backup !== undefined,
  };
  const changes = before.changes.map((one) =>
    one.hash === parent && (isFirst || change.end === undefined) ? { ...one, dealing: hash } : one,
  );
  const dealings = isFirst
    ? { proposal: event, dealing: { ...next, base: undefined } }
    : { others: [...before.others, next] };
  // A dealing that was in flight when its change ended is recorded as abandoned, so that its parties' events are legal.
  return updateChange({ ...before, ...dealings, changes }, dealt);
}

/** The fields in which the change's dealing must differ from the present one. */
function deriveTerms(before: KeyRecord, change: Change): object {
  if (change.kind === "joint") return recordedTerms(before, change);
  const { request } = change;
  const { threshold, parties } = "parties" in request ? request : before.dealing;
  const clients = ("clients" in request ? request.clients : undefined) ?? before.proposal.clients;
  return { threshold, parties, minimum: parties.length, clients };
}
