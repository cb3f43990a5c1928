/**
 * @module The key life cycle as a pure state machine: a record and an event give the next record or a refusal.
 * Nodes, clients and auditors all apply these rules to the same events, so they agree on every key without
 * coordination. A reader may skip only events that no rule depends on, such as other parties' `ready`.
 */
import { settingsKey } from "../streams/wire/erasures.js";
import { neverEnds } from "../streams/wire/key-attributes.js";
import { isStep, type KeyEvent, type StepEvent } from "../streams/wire/keys.js";
import { omitUndefined } from "../base/util/defined-fields.js";
import { recordBackup } from "./backups.js";
import { advanceChange, requestChange } from "./change.js";
import { afterParty, newDealing, wasActivated, type PartyKeyEvent } from "./dealing.js";
import { destroy, pickLater, retain, revive } from "./destruction.js";
import { fallBack, mapDealings } from "./epochs.js";
import {
  dealingWith,
  hasJointReceipts,
  type KeyRecord,
  type Members,
  type EventOutcome,
} from "./key-record.js";
import { limitsFault } from "./limits.js";
import { policyFault } from "./policy.js";
import { isErasedKey, pruneRecord } from "./pruning.js";
import { conflict, isRefusal, unauthorised, unknownProposal } from "./refusal.js";
import { deliverStatement, enforceGuard, recordReceipt, recordSkr } from "./guard.js";
import { requiresGuard } from "./guard-record.js";

/** The key after an event whose sender is verified. `hash` is the hash of the event's message. */
export function advanceKey(
  members: Members,
  before: KeyRecord | undefined,
  event: KeyEvent,
  hash: string,
): EventOutcome {
  if (event.type === "proposed") {
    return before === undefined ? propose(members, event, hash) : conflict("the key id is taken");
  }
  if (before === undefined || event.type === "node-settings") return unknownProposal();
  if ("party" in event) return applyPartyEvent(members, before, event);
  if (event.type === "backed-up") return recordBackup(before, event);
  if (isStep(event, "retain")) return retain(before, event);
  if (isStep(event, "receipt")) return recordReceipt(members, before, event);
  if (!isStep(event, "destroy", "revive", "set-attribute", "deliver", "report-skr")) {
    const after = isStep(event, "request")
      ? requestChange(members, before, event, hash)
      : advanceChange(members, before, event, hash);
    return isRefusal(after) ? after : pruneRecord(before, enforceGuard(before, after, hash), event);
  }
  const { token } = before.proposal;
  if (event.proposal !== before.hash) return unknownProposal();
  if (!members.mayUse(event.client, token))
    return unauthorised(`${event.client} may not use token ${token}`);
  if (isStep(event, "deliver")) return deliverStatement(members, before, event, hash);
  // A member that has only the key's tombstone cannot recognise a repeated event.
  if (event.type === "skr-expected" && isErasedKey(before)) return before;
  if (isStep(event, "report-skr")) return recordSkr(before, event);
  if (event.type === "destroyed") return destroy(before, event, hash);
  return event.type === "revived" ? revive(before, event, hash) : setAttribute(before, event, hash);
}

function propose(members: Members, event: KeyEvent<"proposed">, hash: string): EventOutcome {
  if (event.key === settingsKey) return conflict("the key id is reserved");
  const parties = event.parties.length;
  const unknown = event.parties.find((node) => members.find("node", node) === undefined);
  if (unknown !== undefined) return conflict(`the cluster has no node ${unknown}`);
  if (event.verificationKeys !== undefined && event.verificationKeys.length !== parties) {
    return conflict("it does not have one verification key per party");
  }
  if (event.threshold > parties || event.minimum < event.threshold || event.minimum > parties) {
    return conflict("its threshold, minimum and number of parties are inconsistent");
  }
  const fault = policyFault(event.encodings, event.zone) ?? limitsFault(event);
  if (fault !== undefined) return conflict(fault);
  return newRecord(event, hash, members.mayUse(event.client, event.token));
}

export function newRecord(
  event: KeyEvent<"proposed">,
  hash: string,
  isAuthorised: boolean,
): KeyRecord {
  const dealing = newDealing(event, hash);
  return {
    keyId: event.key,
    hash,
    createdAt: event.time,
    proposal: event,
    isAuthorised,
    state: "proposed",
    label: event.label,
    id: event.id,
    publicNames: {},
    isPublicRemoved: false,
    owner: undefined,
    wasBound: false,
    letGo: new Set(),
    ends: undefined,
    isUndestroyable: requiresGuard(dealing),
    lastDecision: hash,
    keptAt: undefined,
    destructions: [],
    destroyer: undefined,
    retentions: [],
    dealing,
    others: [],
    claimedEpoch: 0,
    changes: [{ kind: "generation", hash, request: event, dealing: hash, end: undefined }],
    followers: new Set(),
    backups: [],
    guardId: hash,
    wasGuarded: false,
    statements: [],
    vetoes: [],
  };
}

function applyPartyEvent(members: Members, before: KeyRecord, event: PartyKeyEvent): EventOutcome {
  const dealing = dealingWith(before, event.proposal);
  if (dealing === undefined) return unknownProposal();
  // Earlier releases skip this event, so they would disagree on whether the party has withdrawn.
  if (event.type === "joint-erased" && !hasJointReceipts(before, dealing)) {
    return conflict("the key has had no joint dealing");
  }
  // NATS has shown the node another history, in which a refresh gave it a share that is as good as the erased one.
  const holds = event.type === "joint-erased" && wasActivated(dealing.state) ? event.holds : [];
  if (holds.some((one) => (dealingWith(before, one) ?? members.forgotten?.(one)) === undefined)) {
    return conflict("the node still holds a share of a dealing that the stream does not show");
  }
  const key = {
    isDestroyed: before.state === "destroyed",
    wasDestroyed: before.destroyer !== undefined,
  };
  const next = afterParty(dealing, key, event);
  if (isRefusal(next)) return next;
  if (next === dealing) return before;
  // Once all parties have confirmed the new dealing, earlier ones are no longer needed.
  const isSettled = next.state === "active" && next.confirmed.size === next.parties.length;
  const after = mapDealings(before, (one) => {
    if (one === dealing) return next;
    const isPast = isSettled && one.epoch < next.epoch && one.state === "active";
    return isPast ? { ...one, state: "retired", retiredBy: next.kind } : one;
  });
  return fallBack(after);
}

/** These events change neither whether the key signs nor which nodes hold it. */
function setAttribute(
  before: KeyRecord,
  event: StepEvent<"set-attribute">,
  hash: string,
): EventOutcome {
  const { label, id, publicNames, owner, letGo, ends, state, keptAt, proposal } = before;
  // The proposer sets attributes that must hold from the start before it activates the key.
  const isEarly = state === "proposed" && event.client === proposal.client;
  const mayBeEarly = ["public-relabelled", "bound", "undestroyable"].includes(event.type);
  if (state !== "active" && !(isEarly && mayBeEarly)) return conflict(`the key is ${state}`);
  switch (event.type) {
    case "relabelled":
      return { ...before, label: event.label ?? label, id: event.id ?? id };
    case "public-relabelled": {
      const names = omitUndefined({ label: event.label, id: event.id });
      return { ...before, publicNames: { ...publicNames, ...names } };
    }
    case "public-removed":
      return before.isPublicRemoved ? before : { ...before, isPublicRemoved: true };
    case "undestroyable":
      if (state !== "proposed") return conflict(`the key is ${state}`);
      return { ...before, isUndestroyable: true };
    case "bound": {
      // An active key that others may rely on must not become a session key.
      if (state === "active" && owner !== event.owner)
        return conflict("the key does not belong to that PKCS#11 session");
      const decided = { ...before, lastDecision: hash };
      if (event.ends === neverEnds) return { ...decided, owner: undefined, ends: undefined };
      return { ...decided, owner: event.owner, ends: event.ends, wasBound: true };
    }
    case "let-go": {
      if (owner !== undefined) return conflict("the key is a session key");
      if (pickLater(keptAt, event.time) !== event.time) return before;
      // A later `let-go` does not postpone the deletion.
      const isFirst = ends === undefined || event.ends < ends;
      const all = new Set([...letGo, event.client]);
      return { ...before, letGo: all, ends: isFirst ? event.ends : ends, lastDecision: hash };
    }
    case "kept": {
      // NATS may deliver the `let-go` that this event cancels after it.
      const kept = { ...before, keptAt: pickLater(keptAt, event.time) };
      if (letGo.size === 0) return kept;
      return { ...kept, letGo: new Set(), ends: undefined, lastDecision: hash };
    }
  }
}
