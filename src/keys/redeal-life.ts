/**
 * @module The rules for a redeal: who may request it, who must approve, when nodes may release their shares,
 * and when the new shares sign. A restore follows the same rules, with custodians in place of holders. No rule
 * depends on current token membership, so that a dealing stays valid after its client has left the token.
 */
import { custodianApprovalBytes, hasSigned } from "../identity/custodian.js";
import { isValidThreshold } from "../util/threshold.js";
import type { KeyEvent } from "../streams/keys.js";
import type {
  KeyRedealt,
  RedealApproved,
  RedealEnded,
  RedealEvent,
  RedealKnown,
  RedealReleased,
  RedealSeen,
  RedealtActivated,
  RedealVetoed,
  RedealVouched,
} from "../streams/redeals.js";
import type { KeyRefreshed } from "../streams/refreshes.js";
import { custodianSetFault, namedCustodianSet, isFinished } from "./backups.js";
import type {
  CustodianSet,
  KeyRecord,
  Members,
  RedealRecord,
  RedealRequest,
} from "./key-record.js";
import {
  ascending,
  newDealing,
  nodesWithShare,
  wasActivated,
  type DealingRecord,
} from "./dealing.js";
import { unknownProposal, conflict, unauthorised, type KeyRefusal } from "./refusal.js";

type RedealStep = Exclude<RedealEvent, { party: number }>;
type NodeRedealStep = RedealSeen | RedealApproved | RedealVetoed | RedealReleased;

export function isRedealStep(event: KeyEvent): event is RedealStep {
  return !("party" in event) && event.type.startsWith("redeal");
}

/** @see advanceKey */
export function advanceRedeal(
  members: Members,
  before: KeyRecord,
  event: RedealStep,
  hash: string,
): KeyRecord | KeyRefusal {
  if (isRedealRequest(event)) return propose(members, before, event, hash);
  if (event.type === "redealt") return deal(before, event, hash);
  if (event.type === "redealt-activated") return activate(before, event);
  const redeal = before.redeals.find((one) => one.hash === event.proposal);
  if (redeal === undefined) return unknownProposal();
  if (event.type === "redeal-vouched") return applyCustodianApproval(before, redeal, event);
  return "node" in event
    ? applyNodeEvent(before, redeal, event)
    : applyClientEvent(members, before, redeal, event);
}

function isRedealRequest(event: KeyEvent): event is RedealRequest {
  return event.type === "redeal-proposed" || event.type === "redeal-wished";
}

/** The dealing that a request starts from, whose holders must approve. */
export function baseOf({ dealing, others }: KeyRecord, { proposal }: RedealRequest): DealingRecord {
  return others.find(({ hash }) => hash === proposal) ?? dealing;
}

export function holderNames({ parties, holders }: DealingRecord): string[] {
  return holders.flatMap((party) => parties[party - 1] ?? []);
}

/**
 * The holders whose administrators are asked to approve. Nodes declared lost are excluded: otherwise an
 * attacker with a stolen node could keep its share valid by vetoing every redeal.
 */
export function askedHolders(record: KeyRecord, request: RedealRequest): string[] {
  const { lost = [] } = request;
  return holderNames(baseOf(record, request)).filter((node) => !lost.includes(node));
}

/** The longest lifetime of a redeal request, so that an approval does not stay usable indefinitely. */
export const maxRedealLifetimeMs: number = 30 * 86_400_000;

/** Whether the request can no longer be approved at time `now`. */
export function isExpired({ request }: Pick<RedealRecord, "request">, now: number): boolean {
  return now >= Date.parse(request.expires);
}

/** Whether the request or its dealing has expired, so that the redeal cannot finish. */
export function isOverdue(
  { others }: Pick<KeyRecord, "others">,
  redeal: RedealRecord,
  now: number,
): boolean {
  const { expires } = others.find(({ hash }) => hash === redeal.dealing)?.proposal ?? {};
  return isExpired(redeal, now) || (expires !== undefined && now >= Date.parse(expires));
}

function propose(
  members: Members,
  before: KeyRecord,
  request: RedealRequest,
  hash: string,
): KeyRecord | KeyRefusal {
  const { state, dealing, others, redeals, backups } = before;
  if (redeals.some((one) => one.hash === hash)) return before;
  if (state !== "active") return conflict(`the key is ${state}`);
  const base = [dealing, ...others].find((one) => one.hash === request.proposal);
  if (base === undefined) return unknownProposal();
  const unknown = request.parties.find((node) => members.find("node", node) === undefined);
  if (unknown !== undefined) return conflict(`the cluster has no node ${unknown}`);
  const { threshold, parties, identities, lost = [] } = request;
  const isSharing = parties.length >= 2 && isValidThreshold(threshold, parties.length);
  if (!isSharing || identities.length !== parties.length) {
    return conflict("its threshold, parties and identities are inconsistent");
  }
  const sharing = [...base.parties, ...dealing.parties];
  const other = lost.find((node) => !sharing.includes(node) || parties.includes(node));
  if (other !== undefined)
    return conflict(
      `${other} cannot be declared lost: it holds no share, or it is one of the new holders`,
    );
  const { restores, guard } = custodyIn(request);
  const fault = guard && custodianSetFault(guard);
  if (fault !== undefined) return conflict(fault);
  // A backup whose dealing was never activated may be unapproved, or forged by a client.
  const backup = backups.find((one) => one.hash === restores && isFinished(before, one));
  if (
    restores !== undefined &&
    (backup === undefined || guard !== undefined || clientsIn(request) !== undefined)
  ) {
    return conflict(
      "it restores from an unknown backup, or changes the custodians or clients during a restore",
    );
  }
  const isWidening = guard !== undefined || clientsIn(request) !== undefined;
  const approvals = approvalsFor(base, dealing, threshold, isWidening);
  const redeal: RedealRecord = {
    hash,
    request,
    backup,
    needed: backup === undefined ? approvals : 0,
    seen: new Set(),
    approved: new Set(),
    released: new Set(),
    custodianApprovals: new Set(),
    dealing: undefined,
    // With two concurrent requests, the second may name a dealing that the first has replaced.
    end:
      base === dealing || (backup === undefined && canReplace(before, base, lost))
        ? undefined
        : supersededReason,
  };
  return { ...before, redeals: withoutOldRequests([...redeals, redeal], request.client) };
}

/** How many requests without any approval a key remembers for each client. */
const rememberedRequests = 16;

/**
 * Any client can publish requests without end, and each event on the key scans them. A client displaces only its own
 * requests, and never one that a holder or a custodian has approved.
 */
function withoutOldRequests(redeals: readonly RedealRecord[], client: string): RedealRecord[] {
  const unapproved = redeals.filter(
    ({ request, approved, custodianApprovals }) =>
      request.client === client && approved.size + custodianApprovals.size === 0,
  );
  const forgotten = unapproved.slice(0, -rememberedRequests);
  return redeals.filter((one) => !forgotten.includes(one));
}

const supersededReason = "another operation changed the key's shares first";

/** Whether an earlier dealing may be the base of a redeal: without the lost nodes it has a quorum, and the present one has none. */
export function canReplace(
  { dealing }: KeyRecord,
  earlier: DealingRecord,
  lost: readonly string[],
): boolean {
  return isUsable(earlier, lost) && !isUsable(dealing, lost);
}

/** Whether a dealing has signed, and has a quorum without these nodes. Its own `lost` does not count: a restore sets it without approval. */
export function isUsable(dealing: DealingRecord, lost: readonly string[]): boolean {
  return (
    wasActivated(dealing.state) && nodesWithShare({ ...dealing, lost }).length >= dealing.threshold
  );
}

/**
 * How many holders of `base` must approve. That is never less than the present threshold: fewer nodes than that may be
 * compromised, and they may be a quorum of an earlier dealing.
 */
export function approvalsFor(
  base: DealingRecord,
  present: DealingRecord,
  threshold: number,
  isWidening: boolean,
): number {
  const least = Math.max(base.threshold, present.threshold);
  return threshold < least || isWidening ? Math.max(least, base.holders.length) : least;
}

/** The clients that may sign after the redeal. Undefined if they stay the same. */
export function clientsIn(request: RedealRequest): string[] | undefined {
  return request.type === "redeal-wished" ? request.clients : undefined;
}

/** The backup that a request restores from, and the custodian set that it names. */
export function custodyIn(request: RedealRequest): { restores?: string; guard?: CustodianSet } {
  if (request.type === "redeal-proposed") return {};
  const { restores } = request;
  const guard = namedCustodianSet(request);
  return {
    ...(restores === undefined ? {} : { restores }),
    ...(guard === undefined ? {} : { guard }),
  };
}

function applyCustodianApproval(
  before: KeyRecord,
  redeal: RedealRecord,
  { client, custodian, signature, time }: RedealVouched,
): KeyRecord | KeyRefusal {
  const { hash, request, backup, custodianApprovals, end } = redeal;
  if (client !== request.client)
    return unauthorised(`only ${request.client}, which requested the restore, may publish this`);
  const known = backup?.custodians.find(({ key }) => key === custodian);
  if (known === undefined) return conflict("it names no custodian of the backup");
  if (!hasSigned(known, custodianApprovalBytes(hash), signature))
    return conflict(`${known.name} has not signed this`);
  if (end !== undefined || isExpired(redeal, Date.parse(time))) return before;
  return withRedeal(before, redeal, {
    custodianApprovals: new Set([...custodianApprovals, custodian]),
  });
}

function applyNodeEvent(
  before: KeyRecord,
  redeal: RedealRecord,
  event: NodeRedealStep,
): KeyRecord | KeyRefusal {
  const { node, type } = event;
  const { request, needed, approved, released, seen, end } = redeal;
  const isHolder = askedHolders(before, request).includes(node);
  const isAsked = isHolder || (type === "redeal-seen" && request.parties.includes(node));
  if (!isAsked) return unauthorised(`${node} has no share of this key`);
  // A late event was in flight. It has no effect, and is not misbehaviour.
  if (end !== undefined || isExpired(redeal, Date.parse(event.time))) return before;
  if (type === "redeal-seen") return withRedeal(before, redeal, { seen: new Set([...seen, node]) });
  // The custodians could open the backup without the nodes, so nodes have no vote.
  if (redeal.backup !== undefined)
    return conflict("a restore is approved by custodians, not by nodes");
  if (type === "redeal-vetoed") {
    return finish(before, redeal, `the administrator of ${node} refused it`);
  }
  if (type === "redeal-approved") {
    return withRedeal(before, redeal, { approved: new Set([...approved, node]) });
  }
  if (!approved.has(node) || approved.size < needed) {
    return conflict("the node released its share before enough holders had approved");
  }
  return withRedeal(before, redeal, { released: new Set([...released, node]) });
}

function applyClientEvent(
  members: Members,
  before: KeyRecord,
  redeal: RedealRecord,
  event: RedealKnown | RedealEnded,
): KeyRecord | KeyRefusal {
  const { client } = event;
  const { request, seen, end } = redeal;
  if (end !== undefined) return before;
  if (event.type === "redeal-known") {
    return withRedeal(before, redeal, { seen: new Set([...seen, client]) });
  }
  const mayEnd =
    client === request.client ||
    (isOverdue(before, redeal, Date.parse(event.time)) &&
      members.mayUse(client, before.proposal.token));
  if (!mayEnd) {
    return unauthorised(
      `only ${request.client}, which requested the redeal, may cancel it before it expires`,
    );
  }
  const by = client === request.client ? "" : `client ${client}: `;
  return finish(before, redeal, `${by}${event.reason}`);
}

function deal(before: KeyRecord, event: KeyRedealt, hash: string): KeyRecord | KeyRefusal {
  const redeal = before.redeals.find((one) => one.hash === event.redeal);
  if (redeal === undefined) return unknownProposal();
  const { request, released, backup, custodianApprovals, dealing, end } = redeal;
  if (event.client !== request.client)
    return unauthorised(`only ${request.client}, which requested the redeal, may deal the key`);
  // With two concurrent dealers, the second has not seen the first one's epoch.
  if (dealing === hash || event.epoch < firstFreeEpoch(before)) return before;
  const fault = differenceOf(before, request, event, clientsIn(request));
  if (fault !== undefined) return conflict(fault);
  const next = newDealing(event, hash, request.proposal, backup !== undefined);
  const isBacked =
    backup === undefined
      ? released.size >= baseOf(before, request).threshold
      : custodianApprovals.size >= backup.opening;
  if (end !== undefined && !isBacked) {
    // Any client can publish this without an approval, so it must not take the epoch of an approved dealing.
    if (dealing !== undefined || event.epoch !== nextEpoch(before)) return before;
    return withRedeal({ ...before, claimedEpoch: event.epoch }, redeal, { dealing: hash });
  }
  if (end !== undefined) {
    // The dealing was in flight when the request ended. Record it, so that its parties' events are legal.
    const others = [...before.others, { ...next, state: "abandoned" as const }];
    return dealing === undefined
      ? withRedeal({ ...before, others }, redeal, { dealing: hash })
      : before;
  }
  if (dealing !== undefined) return conflict("the request already has a dealing");
  if (!isBacked) {
    const givers =
      backup === undefined ? "holders released their shares" : "custodians released their parts";
    return conflict(`the stream does not show that enough ${givers}`);
  }
  return withRedeal({ ...before, others: [...before.others, next] }, redeal, { dealing: hash });
}

/** The epoch that a client gives the key's next dealing. Releases up to 0.2.0 accept no other. */
export function nextEpoch(record: KeyRecord): number {
  return Math.max(firstFreeEpoch(record), record.claimedEpoch + 1);
}

/** The lowest epoch that the key's next dealing may have. */
export function firstFreeEpoch({ dealing, others }: KeyRecord): number {
  return 1 + Math.max(...[dealing, ...others].map(({ epoch }) => epoch));
}

/**
 * Under 0.2.0, any client could use up an epoch, in more ways than `claimedEpoch` follows, and the next real dealing took the
 * epoch after it. So a dealing that the holders support may skip epochs. The limit keeps epochs within 32 bits.
 */
const highestSkippedEpoch = 1_000_000;

/** The fields that may differ between dealings. All others belong to the key and must not change. */
const ownFields: ReadonlySet<string> = new Set([
  "type",
  "redeal",
  "epoch",
  "client",
  "threshold",
  "parties",
  "minimum",
  "verificationBase",
  "verificationKeys",
  "verificationRoot",
  "public",
  "refresh",
  "time",
  "expires",
]);

/** Why the event is not the requested next dealing of this key, or undefined if it is. */
export function differenceOf(
  before: KeyRecord,
  request: Pick<DealingRecord, "threshold" | "parties">,
  event: KeyRedealt | KeyRefreshed,
  clients?: readonly string[],
): string | undefined {
  const { epoch, threshold, parties, minimum, verificationKeys } = event;
  const proposal =
    clients === undefined ? before.proposal : Object.assign({}, before.proposal, { clients });
  const next = nextEpoch(before);
  if (epoch > Math.max(next, highestSkippedEpoch)) return `its epoch is ${epoch}, and not ${next}`;
  if (threshold !== request.threshold || parties.join() !== request.parties.join()) {
    return "its holders approved other parties, or another threshold";
  }
  if (minimum !== parties.length) return "it does not require all parties to accept";
  if (verificationKeys !== undefined && verificationKeys.length !== parties.length) {
    return "it does not have one verification key per party";
  }
  const changed = Object.keys(event).find(
    (name) => !ownFields.has(name) && fieldText(event, name) !== fieldText(proposal, name),
  );
  return changed === undefined ? undefined : `it changes the key's ${changed}`;
}

function fieldText(of: object, name: string): string {
  return JSON.stringify([Reflect.get(of, name)]);
}

function activate(before: KeyRecord, event: RedealtActivated): KeyRecord | KeyRefusal {
  const next = before.others.find(({ hash }) => hash === event.proposal);
  const redeal = before.redeals.find(({ dealing }) => dealing === event.proposal);
  if (redeal === undefined) return unknownProposal();
  if (event.client !== redeal.request.client) {
    return unauthorised(
      `only ${redeal.request.client}, which dealt the key, may activate the dealing`,
    );
  }
  if (before.state !== "active" || next?.state !== "proposed") return before;
  if (next.accepted.size < next.parties.length) {
    return conflict("not all its parties have accepted their shares");
  }
  return takeOver(before, next, redeal.request.lost);
}

/** Activates `next`, and ends all other open redeals and refreshes. */
export function takeOver(
  before: KeyRecord,
  next: DealingRecord,
  lost: readonly string[] = [],
): KeyRecord {
  const others = [...before.others, before.dealing].map((one): DealingRecord =>
    lost.length === 0 ? one : { ...one, lost: [...new Set([...one.lost, ...lost])] },
  );
  const dealing: DealingRecord = {
    ...next,
    state: "active",
    holders: ascending(next.accepted),
  };
  return { ...signingWith({ ...before, others }, dealing), isAuthorised: true };
}

/**
 * Reactivates the previous dealing when too few holders of the present one have their shares. That happens if
 * NATS hides an activation until nodes abandon the dealing. The previous shares still exist, because they are
 * erased only after all new ones are confirmed. A dealing retired by a restore also qualifies while k nodes
 * keep its shares, because the restore may be forged.
 */
export function fallBack(before: KeyRecord): KeyRecord {
  const last = before.others
    .map((one) => (one.state === "retired" ? reinstated(before, one) : one))
    .findLast(({ state, holders, threshold }) => state === "active" && holders.length >= threshold);
  if (last === undefined) return before;
  const { kind } = before.dealing;
  const gone: DealingRecord = { ...before.dealing, state: "retired", retiredBy: kind };
  return signingWith({ ...before, others: [...before.others, gone] }, last);
}

/** The retired dealing as it would sign again. It stays retired unless k of its holders have reported that they keep their shares. */
function reinstated(record: KeyRecord, dealing: DealingRecord): DealingRecord {
  const { retiredBy: _retiredBy, ...rest } = dealing;
  const { hash, parties, threshold, erased } = dealing;
  const causes = new Set([hash, record.destructions.at(-1)]);
  const holders = dealing.holders.filter((party) => !erased.has(party));
  const keeping = holders.filter((party) =>
    record.retentions.some(({ node, id }) => node === parties[party - 1] && causes.has(id)),
  );
  const isBeforeRestore = [record.dealing, ...record.others].some(
    ({ base, isRestored, state }) => base === hash && isRestored && wasActivated(state),
  );
  const isKept = isBeforeRestore && keeping.length >= threshold;
  return isKept ? { ...rest, state: "active", holders, lost: [] } : dealing;
}

/**
 * Makes `next` the signing dealing, and ends all open redeals and refreshes. `before.others` must hold all
 * other dealings.
 */
function signingWith(before: KeyRecord, next: DealingRecord): KeyRecord {
  const others = before.others
    .filter(({ hash }) => hash !== next.hash)
    .map((one): DealingRecord => (one.state === "proposed" ? { ...one, state: "abandoned" } : one));
  const ended = <T extends Pick<RedealRecord, "dealing" | "end">>(one: T): T =>
    one.end === undefined
      ? { ...one, end: one.dealing === next.hash ? "it is done" : supersededReason }
      : one;
  return {
    ...before,
    proposal: next.proposal,
    dealing: next,
    others: byEpoch(others),
    redeals: before.redeals.map(ended),
    refreshes: before.refreshes.map(ended),
  };
}

/** Ends a request and abandons its dealing. */
function finish(before: KeyRecord, redeal: RedealRecord, end: string): KeyRecord {
  const others = before.others.map((one): DealingRecord =>
    one.hash === redeal.dealing ? { ...one, state: "abandoned" } : one,
  );
  return withRedeal({ ...before, others }, redeal, { end });
}

function withRedeal(
  before: KeyRecord,
  redeal: RedealRecord,
  change: Partial<RedealRecord>,
): KeyRecord {
  const redeals = before.redeals.map((one) =>
    one.hash === redeal.hash ? { ...redeal, ...change } : one,
  );
  return { ...before, redeals };
}

function byEpoch(dealings: readonly DealingRecord[]): DealingRecord[] {
  return dealings.toSorted((one, other) => one.epoch - other.epoch);
}
