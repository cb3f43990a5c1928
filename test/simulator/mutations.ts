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

const erasures = "node/keys/erasures.js";
const rule = "node/keys/erasure-rule.js";
const participant = "node/keys/joint-participant.js";
const keyLogSync: Edit = ["node/keys/custody.js", "await options.keyLog.sync()", ""];

function one(caughtBy: Mutation["caughtBy"], ...edit: Edit): Mutation {
  return { edits: [edit], caughtBy };
}

export const mutations: Readonly<Record<string, Mutation>> = {
  "sync in writeFileDurably": one(
    1,
    "identity/secret-file.js",
    "writeFile(bytes);\n        await file.sync()",
    "writeFile(bytes)",
  ),
  "keep an unrecorded share that was active": one(1, rule, "undefined && !wasActive", "undefined"),
  "proofs before erasure": one(1, rule, "isUnproven(dealing)", "false"),
  "validity of joint-ready": one(1, participant, "round.wronglyReady(joint)", "[]"),
  "dealer's own console approval": one(
    1,
    "node/keys/redeals.js",
    "dealers.includes(this.#options.node)",
    "false",
  ),
  "lacksShareOf before erasure": one(
    "new shares go missing",
    rule,
    "lacksShareOf(dealing)",
    "false",
  ),
  "key log sync before erasure": one("power cut at a destruction", ...keyLogSync),
  "isCurrent before erasure": one(
    "revival in flight",
    erasures,
    "? await isCurrent(this.#options)",
    "? true",
  ),
  "receiver recomputes the record": one(
    "wrong public key",
    participant,
    "!followsFrom(recorded, round.next(joint))",
    "false",
  ),
  "checkEndings in recovery": one(
    "padded key log",
    "keys/recovery.js",
    "...checkEndings(logged, logs, quorum)",
    "",
  ),
  "isCurrent reads to the end": one(
    "revival in flight",
    "node/keys/waits.js",
    "await catchUp()",
    "",
  ),
  "isCurrent compares the history": one(
    "false history under running nodes",
    "node/keys/waits.js",
    "await requireHistory()",
    "",
  ),
  // The key log refuses to sync while the history is in doubt, so either check stops this erasure.
  "no erasure while the history is in doubt": {
    edits: [["node/keys/waits.js", "return guard.isIntact", "return true"], keyLogSync],
    caughtBy: "false history at a restart",
  },
  "a false confirmation is no share": one(
    "forged confirmation, no spare share",
    "keys/settlement.js",
    "confirmed.has(parties.indexOf(node) + 1)",
    "false",
  ),
  "all parties confirm before erasure": one(
    1,
    rule,
    "dealing.confirmed.size < dealing.parties.length",
    "dealing.confirmed.size === 0",
  ),
  "a revival closes the deletion delay": one(1, rule, " || isClosed(id)", ""),
  "undestroyable keys wait for the administrator": one(1, rule, "isUndestroyable || ", ""),
  "deletion delay after a restore": one(1, rule, 'found = "restore"', 'return "handover"'),
  "fall back to the previous dealing": one(1, "keys/key-life.js", "fallBack(after)", "after"),
  "a successor has the same public key": one(1, "keys/settlement.js", "isSameKey && ", ""),
  "only the token's clients decide": one(
    1,
    "keys/key-life.js",
    "!members.mayUse(event.client, token)",
    "false",
  ),
  "a node's own settings limit a generation": one(
    1,
    "node/keys/admission.js",
    "generationFault(cluster.keys, threshold, custodians)",
    "undefined",
  ),
  "a node signs nothing that it has closed": one(
    1,
    "node/keys/guard-checks.js",
    " && !closed.includes(id)",
    "",
  ),
  "a guard limits the resharing": one(
    1,
    "node/keys/guard-checks.js",
    "changeViolation(guard, change)",
    "undefined",
  ),
};

export function mutationNamed(name: string): Mutation {
  const mutation = mutations[name];
  if (mutation === undefined) throw new Error(`mutations.ts has no mutation "${name}"`);
  return mutation;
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
