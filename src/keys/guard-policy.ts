/** @module What a guarded key may sign. Nodes enforce it, and auditors check that they did. */
import { bundleTypes, findCoveringBundle } from "./ceremony/bundle.js";
import type { GuardStatement, SignStatement } from "./ceremony/statement.js";
import { rrsigHead } from "../dns/signed-data.js";
import { typeOf } from "../dns/names.js";
import { asBuffer } from "../base/util/encoding.js";
import { limitsViolation, decodePreimages, type LimitClock } from "./limits.js";

export const lockedReason = "the key is locked until it has a guard: run thsm ceremony guard";

/** Why the guard forbids the request, or undefined. `approved` are the statements in force under it. */
export function guardViolation(
  request: Parameters<typeof limitsViolation>[0],
  guard: GuardStatement | undefined,
  approved: readonly SignStatement[],
  clock: LimitClock,
): string | undefined {
  if (request.kind === "test") return undefined;
  if (guard === undefined) return lockedReason;
  const { zone, key, lookAhead } = guard;
  const limits = {
    zone,
    algorithm: key.algorithm,
    types: Object.values(bundleTypes),
    maxValidity: lookAhead,
  };
  const violation = limitsViolation(request, limits, clock);
  if (violation !== undefined) return violation;
  const unapproved = decodePreimages(request).find((data) =>
    approved.every((one) => findCoveringBundle(one, asBuffer(data)) === undefined),
  );
  return (
    unapproved &&
    `no statement in force approves this ${typeOf(rrsigHead(unapproved).type)} RRset with this TTL and validity period`
  );
}
