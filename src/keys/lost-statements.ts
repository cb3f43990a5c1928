/**
 * @module The statements and vetoes that a recovery cannot bring back. The rules judge a client's event only once, so
 * the copy of one that a gap has cancelled changes nothing. A new submission does, which is easier than a new store.
 */
import { guardsOf, signStatementsOf, statementWith, vetoOf } from "./guard-record.js";
import type { KeyRecord } from "./key-record.js";

/** What `wanted` has and `result` lacks, each with its remedy. The recovery refuses to lose a guard in force or a final veto. */
export function lostStatements(wanted: KeyRecord, result: KeyRecord): string[] {
  const approvals = signStatementsOf(wanted).flatMap(({ id, state }) => {
    const now = statementWith(result, id)?.state;
    if (state !== "in-force" || now === "in-force") return [];
    const remedy =
      now === undefined
        ? "if it is the zone's newest, repeat its thsm ceremony sign"
        : "its SKR stays valid, but further signatures need a new ceremony";
    return `the approvals of statement ${id}: ${remedy}`;
  });
  const guards = guardsOf(wanted)
    .filter(({ id, state }) => state === "pending" && statementWith(result, id) === undefined)
    .map(({ id }) => `the pending guard ${id}: submit it again only if you expect it`);
  const vetoes = wanted.vetoes
    .filter(({ guard, hash }) => hash === undefined && guard === result.guardId)
    .flatMap(({ id, vetoedBy }) =>
      vetoedBy
        .filter((name) => vetoOf(result, id)?.vetoedBy.includes(name) !== true)
        .map((name) => `${name}'s veto of statement ${id}: repeat thsm ceremony submit --veto`),
    );
  return [...approvals, ...guards, ...vetoes];
}
