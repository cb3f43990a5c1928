/**
 * @module The rules for statements, vetoes and guards. They use no clock. They say what THSM_KEY shows; each node also
 * keeps its own guard on disk, because the broker can hide events.
 */
import { approvalNamespace, sshSigner, vetoNamespace } from "./ceremony/ssh-signature.js";
import { parseStatement, statementId } from "./ceremony/statement-text.js";
import {
  isSameKey,
  needsUpgrade,
  type Approver,
  type GuardStatement,
  type Statement,
} from "./ceremony/statement.js";
import { HsmError } from "../base/errors.js";
import type { KeyEvent, StepEvent } from "../streams/wire/keys.js";
import { wasActivated } from "./dealing.js";
import { endChanges } from "./epochs.js";
import { guardInForce, guardsOf, needsGuard, statementWith, vetoOf } from "./guard-record.js";
import { changesOnlyNodes, isOutdated, vetoDigest } from "./guard-succession.js";
import { changeViolation, findConfirmers, guardMismatch } from "./guard-terms.js";
import { dealingsOf, type KeyRecord, type Members, type EventOutcome } from "./key-record.js";
import { conflict, unauthorised } from "./refusal.js";
import {
  type GuardRecord,
  type StatementRecord,
  type StatementState,
  type VetoRecord,
} from "./statement-record.js";
import { survivorsFault } from "./survivors.js";

/** Any client can ask the administrators for a guard. It displaces only its own earlier requests. */
const maxRequestsPerClient = 4;
/** Every node stores each veto, and one approver can invent statements without end. */
const maxEarlyVetoes = 256;

/**
 * Applies a submitted statement or a veto. One that has lost a race, such as with a new guard, changes nothing and is not
 * misbehaviour.
 */
export function deliverStatement(
  members: Members,
  before: KeyRecord,
  event: StepEvent<"deliver">,
  hash: string,
): EventOutcome {
  try {
    const statement = parseStatement(event.text);
    const id = statementId(event.text);
    if (statement.keyId !== before.keyId) return conflict("the statement is for another key");
    if (!wasActivated(before.dealing.state)) return conflict(`the key is ${before.state}`);
    if (isOutdated(before, statement, event.type) || vetoOf(before, id)?.hash !== undefined)
      return before;
    return event.type === "statement-submitted"
      ? applySubmission(members, before, event, { id, statement, hash })
      : applyVeto(before, event, { id, statement, hash });
  } catch (error) {
    if (error instanceof HsmError) return conflict(error.message);
    throw error;
  }
}

type Delivered = Pick<StatementRecord, "id" | "statement" | "hash">;

function applySubmission(
  members: Members,
  before: KeyRecord,
  { text, approvals, client, time }: KeyEvent<"statement-submitted">,
  delivered: Delivered,
): EventOutcome {
  const { id, statement } = delivered;
  if (statementWith(before, id) !== undefined) return before;
  const present = guardInForce(before)?.statement;
  const signers = new Set(approvals.map((one) => sshSigner(text, one, approvalNamespace)));
  const isGuard = statement.action === "guard";
  const fault =
    whyOutsideGuard(present, statement) ??
    whyUnapproved(present, statement, signers) ??
    (isGuard ? guardMismatch(members, before, statement) : undefined);
  if (fault !== undefined) return conflict(fault);
  const approvers = [...(present?.approvers ?? [])];
  if (isGuard) approvers.push(...statement.approvers);
  const added: StatementRecord = {
    ...delivered,
    state: isGuard ? "pending" : "in-force",
    client,
    time,
    approvedBy: nameSigners(approvers, signers),
    confirmed: [],
    bound: [],
    ...(!isGuard && before.expectedSkrs?.includes(id) && { signedUntil: 0 }),
  };
  const statements = [...before.statements, added];
  const displaced = statements
    .filter(
      (one) =>
        one.client === client &&
        isForAdministrators(one.statement) &&
        ["pending", "rejected", "outdated"].includes(one.state),
    )
    .slice(0, -maxRequestsPerClient);
  return { ...before, statements: statements.filter((one) => !displaced.includes(one)) };
}

function isForAdministrators(statement: Statement): boolean {
  return statement.action === "guard" && statement.authority === "administrators";
}

function whyOutsideGuard(
  present: GuardStatement | undefined,
  statement: Statement,
): string | undefined {
  if (present === undefined)
    return isForAdministrators(statement)
      ? undefined
      : "the key has no guard: run thsm ceremony guard";
  if (statement.action === "guard") return undefined;
  const { cluster, zone, key, maxValidity } = present;
  if (statement.cluster !== cluster || statement.zone !== zone || !isSameKey(key, statement.key)) {
    return "its cluster, zone or key line differs from the guard's";
  }
  return statement.bundles.some(({ inception, expiration }) => expiration - inception > maxValidity)
    ? `a key set is valid for longer than the guard's max-validity of ${maxValidity} seconds`
    : undefined;
}

function whyUnapproved(
  present: GuardStatement | undefined,
  statement: Statement,
  signers: ReadonlySet<string>,
): string | undefined {
  const { approvers = [], quorum = Infinity } = present ?? {};
  const approved = nameSigners(approvers, signers);
  if (!isForAdministrators(statement) && approved.length < quorum) {
    const others = approvers.filter(({ key }) => !signers.has(key)).map(({ name }) => name);
    return `it has ${approved.length} of ${quorum} required approvals: ask ${others.join(" or ")}`;
  }
  if (statement.action !== "guard") return undefined;
  // This proves that each new approver can use their key, before the KSK depends on it.
  const missing = statement.approvers
    .filter(({ key }) => !signers.has(key) && !approvers.some((one) => one.key === key))
    .map(({ name }) => name);
  return missing.length === 0
    ? undefined
    : `every new approver must approve it: ask ${missing.join(" and ")}`;
}

function nameSigners(approvers: readonly Approver[], signers: ReadonlySet<string>): string[] {
  return [...new Set(approvers.filter(({ key }) => signers.has(key)).map(({ name }) => name))];
}

function applyVeto(
  before: KeyRecord,
  event: KeyEvent<"statement-vetoed">,
  { id, statement, hash }: Delivered,
): EventOutcome {
  const { approvers = [], quorum = Infinity } = guardInForce(before)?.statement ?? {};
  const [name] = nameSigners(
    approvers,
    new Set([sshSigner(event.text, event.veto, vetoNamespace)]),
  );
  if (name === undefined)
    return conflict("the veto is not signed by a present approver of the key");
  const { vetoedBy: earlier = [] } = vetoOf(before, id) ?? {};
  if (earlier.includes(name)) return before;
  const isNew = needsUpgrade(statement);
  const own = before.vetoes.filter(
    (one) =>
      one.guard === statement.guard && one.vetoedBy.includes(name) && one.needsUpgrade === isNew,
  );
  if (own.length >= maxEarlyVetoes && statementWith(before, id) === undefined) {
    return conflict(
      `${name} has vetoed ${maxEarlyVetoes} statements, and can now veto only submitted ones`,
    );
  }
  const vetoedBy = [...earlier, name];
  // Recovery is the way past one approver who vetoes everything.
  const isFinal = !isForAdministrators(statement) || vetoedBy.length >= quorum;
  const after = putVeto(before, {
    id,
    guard: statement.guard,
    needsUpgrade: isNew,
    vetoedBy,
    hash: isFinal ? hash : undefined,
    closed: [],
  });
  return isFinal ? updateStatement(after, id, { state: "vetoed" }) : after;
}

/** Several submissions for one key can be concurrent. */
const maxExpectedSkrs = 16;

/** Records a client's report on an SKR. Only `thsm status` uses it. No rule may depend on it, because release 0.3.0 skips it. */
export function recordSkr(before: KeyRecord, event: StepEvent<"report-skr">): EventOutcome {
  if (event.type === "skr-expected")
    return {
      ...before,
      expectedSkrs: [...(before.expectedSkrs ?? []), event.statement].slice(-maxExpectedSkrs),
    };
  const known = statementWith(before, event.statement);
  if (known?.statement.action !== "sign") return conflict("no such statement approves signatures");
  return updateStatement(before, known.id, {
    signedUntil: Math.max(known.signedUntil ?? 0, event.signedUntil),
  });
}

/** Applies a node's receipt for a guard or a veto. One for a statement that has ended, or was displaced, was in flight. */
export function recordReceipt(
  members: Members,
  before: KeyRecord,
  event: StepEvent<"receipt">,
): EventOutcome {
  const { type, node, statement: id, proposal } = event;
  if (type === "statement-closed") {
    const known = vetoOf(before, id);
    if (known?.hash !== proposal) return conflict("the statement is not vetoed");
    return known.closed.includes(node)
      ? before
      : putVeto(before, { ...known, closed: [...known.closed, node] });
  }
  const guard = guardsOf(before).find((one) => one.id === id && one.hash === proposal);
  if (type === "guard-bound") {
    if (guard?.state !== "in-force" && guard?.state !== "replaced")
      return conflict("the guard has not come into force");
    return guard.bound.includes(node)
      ? before
      : updateStatement(before, id, { bound: [...guard.bound, node] });
  }
  // Release 0.3.0 skips rejections, so confirmations must count in spite of them.
  const isOpen = guard?.state === "pending" || guard?.state === "rejected";
  if (!isOpen || (type !== "guard-rejected" && guard.confirmed.includes(node))) return before;
  const { nodes, needed } = findConfirmers(before, guard.statement);
  if (!nodes.includes(node))
    return dealingsOf(before).some(({ parties }) => parties.includes(node))
      ? before
      : unauthorised(`${node} has no share of this key`);
  if (type === "guard-rejected") {
    const rejected = [...new Set([...(guard.rejected ?? []), node])];
    // It takes k holders, so that compromised ones can neither end a guard nor silence the warnings about it.
    const isFinal = nodes.filter((one) => rejected.includes(one)).length >= needed;
    return updateStatement(before, id, { rejected, state: isFinal ? "rejected" : guard.state });
  }
  if (event.type === "guard-continued") {
    const { continued = [] } = guard;
    // The digest also differs if a veto has overtaken the event. The approvals then end, which is safe.
    const counts = changesOnlyNodes(before, guard.statement) && event.vetoes === vetoDigest(before);
    return counts && !continued.includes(node)
      ? updateStatement(before, id, { continued: [...continued, node] })
      : before;
  }
  return confirmGuard(members, before, guard, node);
}

/** Counts a holder's confirmation, and brings the guard into force once enough holders have confirmed it. */
function confirmGuard(
  members: Members,
  before: KeyRecord,
  guard: GuardRecord,
  node: string,
): KeyRecord {
  const { id, continued = [] } = guard;
  // The key may have moved, or got a backup, since the approvers read the statement.
  if (guardMismatch(members, before, guard.statement) !== undefined)
    return updateStatement(before, id, { state: "outdated" });
  const confirmed = [...guard.confirmed, node];
  if (!areEnoughHolders(before, guard.statement, confirmed)) {
    return updateStatement(before, id, { confirmed });
  }
  const keepsApprovals = areEnoughHolders(before, guard.statement, continued);
  const guarded = {
    ...withGuardId(before, id, keepsApprovals),
    wasGuarded: true,
    isUndestroyable: true,
  };
  return endChanges(
    updateStatement(guarded, id, { confirmed, keepsApprovals, state: "in-force" }),
    () => "the key got a new guard",
  );
}

/**
 * Whether these nodes can decide on the guard: k holders, or all the survivors that it lists. `guardMismatch` allows survivors
 * only under the approvers' authority, so a recovery always needs k holders.
 */
function areEnoughHolders(
  record: KeyRecord,
  guard: GuardStatement,
  by: readonly string[],
): boolean {
  const { nodes, needed } = findConfirmers(record, guard);
  const holders = nodes.filter((node) => by.includes(node));
  if (holders.length >= needed) return true;
  const { survivors = [], lost = [] } = guard.move ?? {};
  return (
    survivorsFault(record.dealing, survivors, lost) === undefined &&
    survivors.every((node) => holders.includes(node))
  );
}

/** Applies the guard to a step of a change, whose hash is `hash`. */
export function enforceGuard(before: KeyRecord, after: KeyRecord, hash: string): KeyRecord {
  const { dealing } = after;
  // The new holders have neither the guard nor its vetoes, and cannot trust the restoring client for them.
  if (dealing.isRestored && dealing.hash !== before.dealing.hash && needsGuard(after))
    return withGuardId(after, dealing.hash);
  return endChanges(after, (one) =>
    one.hash === hash ? changeViolation(guardInForce(after), one) : undefined,
  );
}

/** The state of a statement after the key has got another guard. */
const ends: Partial<Record<StatementState, StatementState>> = {
  pending: "outdated",
  rejected: "outdated",
  "in-force": "replaced",
};

function withGuardId(record: KeyRecord, guardId: string, keepsApprovals = false): KeyRecord {
  const statements = record.statements.map((one) =>
    keepsApprovals && one.statement.action === "sign"
      ? one
      : { ...one, state: ends[one.state] ?? one.state },
  );
  return { ...record, guardId, statements };
}

function updateStatement(
  record: KeyRecord,
  id: string,
  fields: Partial<StatementRecord>,
): KeyRecord {
  return {
    ...record,
    statements: record.statements.map((one) => (one.id === id ? { ...one, ...fields } : one)),
  };
}

function putVeto(record: KeyRecord, next: VetoRecord): KeyRecord {
  return { ...record, vetoes: [...record.vetoes.filter(({ id }) => id !== next.id), next] };
}
