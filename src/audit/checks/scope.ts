/**
 * @module The scope of an audit. It limits what is reported and which signatures are verified. The source
 * determines what is read.
 */
import type { FindingFacts } from "./findings.js";
import type { Signing } from "./signing-record.js";

export interface AuditScope {
  /** Times by the senders' clocks, as `Date.parse` takes them, both included. */
  readonly sinceMs?: number;
  readonly untilMs?: number;
  /** A session's id. */
  readonly session?: string;
  /** A key's id. */
  readonly key?: string;
  /** The ids of several keys, such as those of a zone. */
  readonly keys?: ReadonlySet<string>;
  /** Request ids, including those of later attempts. Findings that name no request are still reported. */
  readonly requests?: ReadonlySet<string>;
}

/** Whether a finding or event is reported. It is, unless it is known to be out of scope. */
export function isInScope(
  scope: AuditScope | undefined,
  facts: Pick<FindingFacts, "key" | "session" | "rid" | "time">,
): boolean {
  if (scope === undefined) return true;
  if (isOther(scope.key, facts.key) || isOther(scope.session, facts.session)) return false;
  if (facts.key !== undefined && scope.keys?.has(facts.key) === false) return false;
  if (facts.rid !== undefined && scope.requests?.has(facts.rid) === false) return false;
  return facts.time === undefined || isWithin(scope, facts.time);
}

/** A node answers no request that expires further ahead than this (`maxRequestLifetimeMs`). */
export const longestRequestMs = 600_000;

/**
 * The time that a sender claims for an event, or the request's expiry if the two are far apart. Nodes have
 * checked the expiry. Otherwise a sender could hide an event from every time filter by misdating it.
 */
export function timeNear(
  { expires }: { readonly expires: string },
  claimed: string | undefined = expires,
): string {
  const isNear = Math.abs(Date.parse(claimed) - Date.parse(expires)) <= longestRequestMs;
  return isNear ? claimed : expires;
}

/** Whether a signing's signatures are to be verified. Its time is when it was closed, or expired. */
export function isSigningInScope(
  scope: AuditScope | undefined,
  { request, closing }: Signing,
): boolean {
  if (scope === undefined) return true;
  const { key, session, rid } = request;
  return isInScope(scope, { key, session, rid, time: timeNear(request, closing?.body.time) });
}

function isWithin({ sinceMs = -Infinity, untilMs = Infinity }: AuditScope, time: string): boolean {
  const at = Date.parse(time);
  return sinceMs <= at && at <= untilMs;
}

function isOther(wanted: string | undefined, found: string | undefined): boolean {
  return wanted !== undefined && found !== undefined && wanted !== found;
}
