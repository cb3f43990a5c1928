/**
 * @module Safety checks whose removal the simulator must notice. `mutate.ts` removes them one at a time.
 * The patterns match the compiled code, and are short so that they survive changes around them.
 */

/** A file below dist/src/, text that occurs once in it, and its replacement. */
export type Edit = readonly [file: string, from: string, to: string];

export interface Mutation {
  /** More than one only where the checks mask each other. */
  readonly edits: readonly Edit[];
  /** The seed or scenario to try first. */
  readonly caughtBy: number | string;
}

const rule = "node/keys/erasure-rule.js";
const waits = "node/keys/waits.js";
const participant = "node/vault/joint-participant.js";
const guardRules = "keys/guard.js";
const guardChecks = "node/keys/guard-checks.js";
const verdict = "identity/approvals/verdict.js";
const verdicts = "console: hand-written verdicts";
const guardVerdicts = "console: hand-written verdicts on a guard";
const guardedMove = "console: move under a guard";
const proposalEnd = "console: end of a proposal";

function one(caughtBy: Mutation["caughtBy"], ...edit: Edit): Mutation {
  return { edits: [edit], caughtBy };
}

export const mutations: Readonly<Record<string, Mutation>> = {
  "sync in writeFileDurably": one(
    321,
    "identity/secret-file.js",
    "bytes));\n        await file.sync()",
    "bytes))",
  ),
  "round tags on the node's disk": one(
    "tags: a restore in an earlier history",
    "node/keys/dealings.js",
    "hadTags &&",
    "false &&",
  ),
  "inherited requirements": one(
    "tags: a client omits them",
    "keys/dealing.js",
    "...(base?.requires ?? []), ",
    "",
  ),
  "a backup in place of the spare share": one(
    "quorum: no backup",
    "client/keygen/minimum.js",
    "backup !== undefined &&",
    "true ||",
  ),
  "custodians: every node approves": one(
    "custodians: one node does not approve",
    "identity/roster.js",
    "next.change?.custodians === undefined",
    "true",
  ),
  "custodians: the roster replaces [keys]": one(
    "custodians: one node does not approve",
    "identity/cluster.js",
    "...this.roster?.custodians",
    "",
  ),
  "custodians: a reinstated node has not approved": one(
    "custodians: changed while a node is retired",
    "node/keys/admission.js",
    "hasMissedCustodians(cluster, own)",
    "false",
  ),
  "dealers: no one-time key for an unlisted client": one(
    "dealers: an unlisted client",
    "node/keys/dealings.js",
    "try {\n            this.#requireDealer(entry);",
    "try {",
  ),
  "dealers: no share from a former dealer": one(
    "dealers: removal during a dealing",
    "node/keys/dealings.js",
    "this.#requireDealer(entry);\n            await this.#requireSecret();",
    "await this.#requireSecret();",
  ),
  "dealers: no release to an unlisted client": one(
    "dealers: an unlisted client",
    "node/keys/redeals.js",
    "whyUnlisted(cluster,",
    "void (cluster,",
  ),
  "dealers: an empty list allows no client": one(
    "dealers: the last one is retired",
    "identity/roster.js",
    "this.dealers = dealers &&",
    "this.dealers = !dealers?.length ? undefined :",
  ),
  "wait for absent nodes": one(
    "quorum: a node returns during the wait",
    "client/keygen/node-choice.js",
    "().length >= this.#minimum",
    "().length >= this.#fewest",
  ),
  "no working node is left out of a quorum's key": one(
    "quorum: a false complaint",
    "client/keygen/node-choice.js",
    "(areOthersOut ?",
    "(true ?",
  ),
  "a quorum does without a node that refuses": one(
    "quorum: a node refuses to join",
    "client/changes/disputes.js",
    "isEarly === true",
    "false",
  ),
  "a quorum does without a node that keeps failing": one(
    "quorum: a node keeps failing after it has joined",
    "client/changes/disputes.js",
    "this.#excused.has(node)",
    "false",
  ),
  "one complaint makes no node absent": one(
    "quorum: a node keeps accusing all others",
    "client/changes/disputes.js",
    "opponents.size >= this.#quorum",
    "opponents.size >= 1",
  ),
  "a replacement gives a quorum's key no newcomers": one(
    "quorum: no shares through a replacement",
    "keys/replacement.js",
    "!hasSeveralNewcomers(cluster, record) &&",
    "",
  ),
  "only one latecomer gets a share without approvals": {
    edits: [
      ["keys/replacement.js", "!hasSeveralNewcomers(cluster, record) &&", ""],
      ["keys/replacement.js", "if (hasSeveralNewcomers(cluster, record))", "if (false)"],
    ],
    caughtBy: "latecomer: two nodes",
  },
  "a locked key serves no latecomer": one(
    "latecomer: a locked key",
    "keys/replacement.js",
    "!needsGuard(record) &&",
    "",
  ),
  "a node with a guard serves no latecomer": {
    edits: [
      [guardChecks, "lockedReason : this.disagreement(record)", "lockedReason : undefined"],
      [guardChecks, "changeViolation(guard, change)", "undefined"],
    ],
    caughtBy: "latecomer: a hidden guard",
  },
  "a holder is no latecomer": one(
    "latecomer: an impostor gets one share, and no second",
    "keys/replacement.js",
    "repairedHolders(record.dealing, request.absent).length === 0 &&",
    "",
  ),
  "a node remembers who missed a dealer's key": one(
    "latecomer: a hidden acceptance",
    "node/keys/active-dealings.js",
    "else if (isNewlyActive)",
    "else",
  ),
  "a late acceptance ends an absence": one(
    "latecomer: a hidden late acceptance",
    "node/keys/active-dealings.js",
    "await active.remove(nameAbsence(dealing, node))",
    "",
  ),
  "a node serves a latecomer once": one(
    "latecomer: a hidden move",
    "node/keys/active-dealings.js",
    "!hasMoved &&",
    "",
  ),
  "keep an unrecorded share": one(
    "salvaged shares: files lost, store lost",
    "node/keys/erasures.js",
    "if (left.length <",
    "for (const one of left) await this.#eraseFile(one); if (left.length <",
  ),
  "only a share on record as unused is erased at once": one(
    "salvaged shares: files lost, store reverted",
    rule,
    "if (isUnused)",
    "if (true)",
  ),
  "a node's own receipt closes the deletion delay": one(
    "lost order to keep a share",
    "node/keys/erasures.js",
    ' || directory.hasPublished("closed", id)',
    "",
  ),
  "all parties confirm before erasure": {
    edits: [
      [rule, "< dealing.parties.length", "=== 0"],
      ["keys/settlement.js", " && unprovenNodes(dealing).length === 0", ""],
    ],
    caughtBy: "proofs: a missing confirmation",
  },
  "proofs before erasure": one(1_000_079, rule, "isUnproven(dealing)", "false"),
  "a successor without proofs erases nothing": one(
    "proofs: k−1 forged shares, and no last proof",
    "keys/settlement.js",
    "if (!hasProofs(dealing))\n        return false;",
    "if (!hasProofs(dealing)) return true;",
  ),
  "a dealer's holders need valid proofs": one(
    "proofs: k−1 forged shares, and a false last proof",
    "keys/settlement.js",
    " && unprovenNodes(dealing).length === 0",
    " && unconfirmedNodes(dealing).length === 0",
  ),
  "a receipt lists the shares that never signed": one(
    "receipts: a lost joint refresh",
    "node/keys/erasure-receipts.js",
    ".slice(0, maxListedDealings)",
    ".filter((hash) => active.has(hash))",
  ),
  "a receipt without a list waits for unrecorded shares": one(
    "receipts: a lost redeal by a dealer",
    "node/keys/erasure-receipts.js",
    "!listsShares && isHiding",
    "false",
  ),
  "a successor has the same public key": one(1_000_079, "keys/settlement.js", "isSameKey && ", ""),
  "a key's state stays until its last share is erased": one(
    4_000_002,
    "node/keys/erasures.js",
    "if (store.hasShareOf(key))\n            return;",
    "",
  ),
  "lacksShareOf before erasure": one(
    "new shares go missing",
    rule,
    "lacksShareOf(dealing)",
    "false",
  ),
  "key log sync before erasure": one(
    "power cut at a destruction",
    "node/keys/custody.js",
    "await options.keyLog.sync()",
    "",
  ),
  "isCurrent before erasure": one(
    "revival behind an outage",
    "node/keys/erasures.js",
    "? await isCurrent(this.#options)",
    "? true",
  ),
  "isCurrent reads to the end": one("late revival", waits, "await catchUp()", ""),
  "isCurrent compares the history": one(
    "destruction in a false history",
    waits,
    "await requireHistory()",
    "",
  ),
  "isCurrent requires an intact history": one(
    "destruction in a false history",
    waits,
    "return historyCheck.isIntact",
    "return true",
  ),
  "a node that has lost state erases nothing": one(
    "lost record of activity",
    "node/keys/custody.js",
    " && inventory.refusal === undefined",
    "",
  ),
  "a confirmation counts every share as active": one(
    "lost record of activity",
    "node/keys/state-confirmation.js",
    "? store.shares",
    "? []",
  ),
  "accepting a history discards the snapshot": one(
    "snapshot of a false history",
    "node/storage/history-check.js",
    "await rm(join(dataDir, nodeSnapshotName), { force: true });",
    "",
  ),
  "only a tombstone replaces a key's events": one(
    "upgrade with a tombstone",
    "keys/key-tracker.js",
    "?.isTombstone === true",
    '?.summary.state === "destroyed"',
  ),
  "only a new node logs a stream before comparing it": one(
    "rollback: restart on a false history",
    "node/key-service.js",
    "() => isNew",
    "() => true",
  ),
  "a refused event is stored again": one(
    "rollback: confirmations before their key",
    "node/keys/key-directory.js",
    "this.#refused.has(hash)",
    "false",
  ),
  "a revival closes the deletion delay": one(40, rule, " || isClosed(id)", ""),
  "undestroyable keys wait for the administrator": one(
    "proofs: an undestroyable key is restored",
    rule,
    "isUndestroyable || ",
    "",
  ),
  "deletion delay after a restore": one(
    "proofs: a restore",
    rule,
    'found = "restore"',
    'return "handover"',
  ),
  "only the token's clients decide": one(
    12_998,
    "keys/key-life.js",
    "!members.mayUse(event.client, token)",
    "false",
  ),
  "fall back to the previous dealing": one(
    "erasure during a rollback",
    "keys/key-life.js",
    "fallBack(after)",
    "after",
  ),
  "fall back to the dealing before a forged restore": one(
    13_245,
    "keys/epochs.js",
    "return isKept ?",
    "return false ?",
  ),
  "a false confirmation is no share": one(
    "forged confirmation",
    "keys/settlement.js",
    "confirmed.has(parties.indexOf(node) + 1)",
    "false",
  ),
  "checkEndings in recovery": one(
    "padded key log",
    "keys/recovery.js",
    "...checkEndings(logged, logs, quorum)",
    "",
  ),
  "validity of joint-ready": one(1_000_193, participant, "round.wronglyReady(joint)", "[]"),
  "dealer's own console approval": one(
    1_000_137,
    "node/keys/redeals.js",
    "dealers.includes(this.#options.node)",
    "false",
  ),
  "a node's own settings limit a generation": one(
    1_000_078,
    "node/keys/admission.js",
    "generationFault(cluster.keys, threshold, custodians)",
    "undefined",
  ),
  // No share matches a wrong record of the scheme without arithmetic. joint-rules.test.ts tests the first check alone.
  "receiver recomputes the record, or checks its share against it": {
    edits: [
      [participant, "!followsFrom(recorded, round.next(joint))", "false"],
      ["node/vault/share.js", "await of.key().isShareOf(of.binding.party, share)", "true"],
    ],
    caughtBy: "wrong record",
  },
  "a node signs nothing that it has closed": one(
    3_000_002,
    guardChecks,
    " && !closed.includes(id)",
    "",
  ),
  "a restore keeps the lock of a guarded key": one(
    "rollback: restore after an erasure",
    guardChecks,
    "stored.needsGuard || stored.closed.includes(record.guardId)\n            ?",
    "false ?",
  ),
  "approvals outlive a move only with the attested vetoes": one(
    "veto hidden from a new holder",
    guardRules,
    " && event.vetoes === vetoDigest(before)",
    "",
  ),
  "approvals outlive only a change of nodes": one(
    3_000_031,
    "keys/guard-succession.js",
    "unlessRefused(() => formatStatement(moved)) === formatStatement(next)",
    "true",
  ),
  "hostile nodes cannot reject a guard alone": one(
    3_000_021,
    guardRules,
    "rejected.includes(one)).length >= needed",
    "true).length > 0",
  ),
  "exit: rejections end a guard": one(
    "rollback: gap before a pending guard",
    "node/keys/guards.js",
    "await this.#reportRejected(record)",
    "",
  ),
  "exit: a former holder can be declared lost": one(
    3_000_002,
    "keys/redeal.js",
    ", ...sharingNodes(before)",
    "",
  ),
  "exit: earlier holders confirm a guard after a failed handover": one(
    "failed handover of a guarded key",
    "keys/guard-terms.js",
    "earlier ?? record.dealing",
    "record.dealing",
  ),
  "protection: a dealing keeps the key's restrictions": one(
    15,
    "keys/epochs.js",
    "changed === undefined ?",
    "true ?",
  ),
  "protection: a restored key is locked": one(
    3_000_068,
    guardRules,
    "withGuardId(after, dealing.hash)",
    "withGuardId({ ...after, wasGuarded: false, dealing: { ...dealing, requires: [] } }, dealing.hash)",
  ),
  "protection: a recovery prefers the history with the guard": one(
    "rollback: one node remains",
    "keys/histories.js",
    "old.wasGuarded !== next.wasGuarded",
    "false",
  ),
  "protection: a recovery compares the guard": one(
    "rollback: gap before a guard",
    "keys/recovery.js",
    "record.guardId,",
    "",
  ),
  "console: a dealer must be allowed": one(verdicts, verdict, "!mayDeal.has(hash)", "false"),
  "console: a verdict has its kind": one(verdicts, verdict, "verdict.kind !== kind", "false"),
  "console: a code is that of the request": one(
    verdicts,
    verdict,
    "approves(kind, verdict.code, verdict.covers)",
    "true",
  ),
  "console: one approved request for a key": one(verdicts, verdict, "one !== first", "false"),
  "console: a guard's id has enough digits": one(
    guardVerdicts,
    verdict,
    "code.length >= leastGuardDigits",
    "true",
  ),
  "console: the approval of a guard expires": one(
    guardVerdicts,
    "node/keys/guards.js",
    "hasExpired(verdict, now)",
    "false",
  ),
  "console: only an approved guard covers its move": one(
    guardedMove,
    "node/keys/guards.js",
    ' && action === "approve" && time !== undefined',
    "",
  ),
  "console: a guard covers one move": one(guardedMove, guardChecks, "one === base", "true"),
  "console: a guard covers its move for a limited time": one(
    guardedMove,
    guardChecks,
    "this.#options.now() >= Number(expiry)",
    "false",
  ),
  "console: a guard covers no clients or custodians": one(
    guardedMove,
    "keys/guard-terms.js",
    "(custodians ?? clients) === undefined",
    "true",
  ),
  "console: a confirmed guard is stored however late": one(
    "console: late approval of a guard",
    "node/keys/guards.js",
    "!isSigned && ",
    "",
  ),
  "console: a rejection withdraws the move": one(
    "console: rejected move",
    "node/keys/redeals.js",
    "await guardChecks.withdrawMove(record, request)",
    "",
  ),
  "console: a proposal expires": one(
    proposalEnd,
    "keys/roster-tracker.js",
    "now >= proposedMs + requestLifetimeMs",
    "false",
  ),
  "console: hostile nodes cannot reject a proposal alone": one(
    proposalEnd,
    "keys/roster-tracker.js",
    " && !inForce.isApproved(inForce.preview(proposal), others)",
    "",
  ),
  // A node deals only while its own guard is the one that the rules apply.
  "the node or the rules limit a resharing to the guard's nodes": {
    edits: [
      [guardChecks, "changeViolation(guard, change)", "undefined"],
      ["keys/guard.js", "changeViolation(guardInForce(after), one)", "undefined"],
    ],
    caughtBy: 3_000_003,
  },
};

/** `NAME#2` is only the second edit of that mutation. */
export function mutationNamed(name: string): Mutation {
  const [whole = "", part] = name.split("#");
  const mutation = mutations[whole];
  if (mutation === undefined) throw new Error(`mutations.ts has no mutation "${whole}"`);
  if (part === undefined) return mutation;
  return { ...mutation, edits: mutation.edits.slice(Number(part) - 1, Number(part)) };
}

export function urlOf([file]: Edit): URL {
  return new URL(`../../src/${file}`, import.meta.url);
}

/** @throws unless the pattern occurs exactly once */
export function mutated(source: string, [file, from, to]: Edit): string {
  const parts = source.split(from);
  if (parts.length === 2) return parts.join(to);
  throw new Error(
    `${file} has ${JSON.stringify(from)} ${parts.length - 1} times: update mutations.ts`,
  );
}
