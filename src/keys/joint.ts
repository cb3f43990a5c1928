/**
 * @module Who authorises a joint dealing: every receiver announces a one-time key, and then every dealer commits to its
 * sub-shares. A resharing also needs the approvals of a redeal. These rules check no arithmetic; `joint-round.ts` does.
 */
import type { JointRecorded } from "../streams/wire/joint.js";
import { ascending } from "../base/util/threshold.js";
import { custodianSetFault, namedCustodianSet } from "./backups.js";
import { isBlank, type DealingRecord } from "./dealing.js";
import { endChanges, updateChange } from "./epochs.js";
import {
  jointsOf,
  redealsOf,
  type JointRecord,
  type KeyRecord,
  type EventOutcome,
  type Support,
} from "./key-record.js";
import { hashOf } from "./protocol-hash.js";
import { readRequestOptions } from "./redeal.js";
import { conflict, isRefusal, unauthorised, unknownProposal, type KeyRefusal } from "./refusal.js";
import { requiringVersion, type Proposal } from "../streams/wire/key-event.js";
import { whyIncomplete } from "./refresh.js";
import type { Fields, Written } from "../streams/wire/written.js";

/** One approval covers this many attempts of a resharing. */
const maxAttempts = 16;

type Start = Pick<JointRecord, "hash" | "request" | "dealing" | "end">;
type Terms = Pick<JointRecord, "purpose" | "end"> & Partial<JointRecord>;

export function openJoints(record: KeyRecord): JointRecord[] {
  return jointsOf(record).filter(({ end }) => end === undefined);
}

export function listParticipants({ dealers, receivers }: JointRecord): string[] {
  return [...new Set([...receivers, ...dealers])];
}

export function openJoint(before: KeyRecord, base: DealingRecord, start: Start): EventOutcome {
  const { parties, threshold } = base;
  const { request } = start;
  const dealers = ascending(request.dealers).flatMap((party) => parties[party - 1] ?? []);
  if (dealers.length < request.dealers.length) return conflict("a dealer is no party of the key");
  const isNew = isBlank(base.proposal);
  const redeal = redealsOf(before).find(({ hash }) => hash === request.redeal);
  const count = (redeal && readRequestOptions(redeal.request).survivors?.length) ?? threshold;
  if (!isNew && (dealers.length !== count || request.custodians !== undefined)) {
    return conflict(`it must name ${count} dealers, and no custodians`);
  }
  const termsOf = isNew
    ? admitGeneration
    : request.redeal === undefined
      ? admitRefresh
      : admitResharing;
  const terms = termsOf(before, start, dealers);
  if (isRefusal(terms)) return terms;
  const progress = { seen: new Set<string>(), ready: new Map(), dealt: new Map() };
  const usual = { parties, threshold, dealers, receivers: parties, hasDealt: false };
  const joint: JointRecord = { ...start, ...progress, ...usual, ...terms, kind: "joint" };
  // A client's new attempt implies that the process behind its earlier one is gone.
  const after = endChanges(before, (one) =>
    one.kind === "joint" && one.purpose === joint.purpose && one.request.client === request.client
      ? "the same client started another attempt"
      : undefined,
  );
  return { ...after, changes: [...after.changes, joint] };
}

function admitGeneration(before: KeyRecord, start: Start, dealers: string[]): Terms | KeyRefusal {
  const { request } = start;
  const { client, minimum } = before.proposal;
  if (request.client !== client) return unauthorised(`only ${client} may generate this key`);
  if (jointsOf(before).length > 0 || request.redeal !== undefined || dealers.length < minimum) {
    return conflict(`a generation has one attempt, with at least ${minimum} nodes`);
  }
  const custodians = namedCustodianSet(request);
  const fault = custodians && custodianSetFault(custodians);
  if (fault !== undefined) return conflict(fault);
  const end = before.changes[0]?.end;
  return { purpose: "generation", parent: before.hash, receivers: dealers, custodians, end };
}

function admitRefresh({ dealing }: KeyRecord, { end }: Start): Terms {
  return { purpose: "refresh", end: end ?? whyIncomplete(dealing) };
}

function admitResharing(
  before: KeyRecord,
  { request }: Start,
  dealers: string[],
): Terms | KeyRefusal {
  const redeal = redealsOf(before).find(({ hash }) => hash === request.redeal);
  if (redeal?.request.type !== "reshare-proposed") return unknownProposal();
  const { hash: parent, approved, needed, end } = redeal;
  const { client, proposal, parties, threshold } = redeal.request;
  if (request.client !== client) return unauthorised(`only ${client} may start this resharing`);
  const isApproved = approved.size >= needed && dealers.every((node) => approved.has(node));
  if (!isApproved || request.proposal !== proposal) {
    return conflict("the stream does not show that enough holders and all dealers approved it");
  }
  if (jointsOf(before).filter((one) => one.parent === parent).length >= maxAttempts) {
    return conflict(`an approval covers ${maxAttempts} attempts`);
  }
  const { custodians, clients } = readRequestOptions(redeal.request);
  const sharing = { parties, threshold, receivers: parties };
  return { purpose: "redeal", parent, ...sharing, custodians, clients, end };
}

export function supportJoint(
  before: KeyRecord,
  joint: JointRecord,
  event: Support,
  hash: string,
): EventOutcome {
  const { seen, ready, dealt, dealers, receivers } = joint;
  // A late event was in flight. It has no effect, and is not misbehaviour.
  const update = (fields: Partial<JointRecord>): KeyRecord =>
    joint.end === undefined ? updateChange(before, { ...joint, ...fields }) : before;
  if ("client" in event) return update({ seen: new Set(seen).add(event.client) });
  const { node } = event;
  const isEarly = receivers.includes(node) && !ready.has(node);
  const endedBy = (reason: string, blames: readonly string[] = []): KeyRecord =>
    update({ end: `${node}: ${reason}`, complaint: { node, blames, ...(isEarly && { isEarly }) } });
  if (event.type === "joint-refused" && listParticipants(joint).includes(node)) {
    return endedBy(event.reason, event.blames);
  }
  if (event.type === "joint-ready" && receivers.includes(node)) {
    if (!ready.has(node)) return update({ ready: new Map(ready).set(node, { event, hash }) });
    return ready.get(node)?.hash === hash ? before : endedBy("it announced two one-time keys");
  }
  if (event.type !== "joint-dealt" || !dealers.includes(node)) {
    return unauthorised(`${node} has no such part in this attempt`);
  }
  // Its sub-shares are on their way, even if the attempt has ended.
  if (joint.end !== undefined) return updateChange(before, { ...joint, hasDealt: true });
  if (dealt.get(node)?.hash === hash) return before;
  if (dealt.has(node)) return endedBy("it published two different commitments");
  if (event.view !== hashView(joint)) return endedBy("it dealt to other one-time keys");
  const all = new Map(dealt).set(node, { event, hash });
  const hashes = dealers.flatMap((one) => all.get(one)?.hash ?? []);
  const transcript = all.size < dealers.length ? undefined : hashOf("transcript", ...hashes);
  return update({ dealt: all, hasDealt: true, transcript });
}

/** Identifies the one-time keys of an open attempt. Undefined until all receivers are ready. */
export function hashView({ hash, ready, receivers }: JointRecord): string | undefined {
  const hashes = receivers.flatMap((node) => ready.get(node)?.hash ?? []);
  return hashes.length < receivers.length ? undefined : hashOf("view", hash, ...hashes);
}

/** The fields of `joint-recorded` that follow from the attempt without arithmetic. */
export function recordedTerms(
  { proposal }: KeyRecord,
  {
    purpose,
    request,
    transcript,
    parties,
    threshold,
    receivers,
    clients = proposal.clients,
  }: JointRecord,
): Fields<Proposal> & Written<Partial<Pick<JointRecorded, "purpose" | "transcript">>> {
  const guard = request.guard === undefined ? [] : ["guard"];
  const requires = [...new Set([...(proposal.requires ?? []), "resharing", ...guard])];
  const minimum = receivers.length;
  return {
    version: requiringVersion,
    requires,
    purpose,
    transcript,
    clients,
    parties,
    threshold,
    minimum,
  };
}
