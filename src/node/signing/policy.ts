/**
 * @module The checks that decide whether this node signs a request. They are pure functions of the request, the
 * key's record, the cluster and the clock, and throw the reason for a refusal.
 */
import { HsmError } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { limitsViolation, type LimitClock } from "../../keys/limits.js";
import { policyViolation, zoneViolation } from "../../keys/policy.js";
import type { SignRequest } from "../../streams/wire/requests.js";
import type { KeyEntry } from "../keys/key-directory.js";

const slowStorageMs = 10_000;

export interface Clock {
  readonly now: number;
  /** When the server stored the request, by its own clock. */
  readonly storedAt: number;
  readonly maxRequestLifetimeMs: number;
}

/**
 * Checks the request's expiry time.
 * @throws HsmError `ERR_EXPIRED`, also for one that expires too far ahead
 */
export function requireTimely({ expires }: SignRequest, clock: Clock): void {
  const { now, storedAt, maxRequestLifetimeMs } = clock;
  const left = Date.parse(expires) - now;
  // Written so that an invalid date (NaN) fails too.
  if (left > 0 && left <= maxRequestLifetimeMs) return;
  throw new HsmError(
    "ERR_EXPIRED",
    `the request expires at ${expires}, ${describe(left)} by this node's clock (allowed: up to ${seconds(maxRequestLifetimeMs)} ` +
      `in the future); ${guessClockFault(Date.parse(expires) - storedAt, storedAt - now, clock)}`,
  );
}

/** Uses the server's clock to guess whose clock is wrong. This affects only the error message. */
function guessClockFault(leftWhenStored: number, drift: number, clock: Clock): string {
  if (leftWhenStored > 0 && leftWhenStored <= clock.maxRequestLifetimeMs) {
    return (
      `it was valid when the NATS server stored it (${describe(drift)}), so delivery was slow ` +
      "or this node's clock is wrong"
    );
  }
  // A client sends its last attempt just before its deadline, and NATS may store that after an election.
  if (leftWhenStored <= 0 && leftWhenStored > -slowStorageMs)
    return "it expired just before the NATS server stored it, so the call ran out of time or the client's clock is behind";
  const otherwise =
    leftWhenStored > 0 ? ", or its timeout exceeds this node's maxRequestLifetimeMs" : "";
  return `it was already invalid when the NATS server stored it (${describe(drift)}), so the client's clock is wrong${otherwise}`;
}

/**
 * Checks that this client may sign these inputs with this key.
 * @throws HsmError `ERR_UNKNOWN_KEY`, `ERR_KEY_NOT_ACTIVE`, `ERR_UNSUPPORTED_MECHANISM`, `ERR_REFUSED_BY_POLICY`
 */
export function requireAllowed(request: SignRequest, key: KeyEntry, cluster: Cluster): void {
  const { proposal, dealing } = key.record;
  if (!cluster.mayUse(request.client, proposal.token)) {
    throw new HsmError("ERR_UNKNOWN_KEY", `${request.client} has no key ${request.key}`);
  }
  if (request.epoch !== dealing.epoch) {
    throw new HsmError("ERR_UNKNOWN_KEY", `key ${request.key} has no epoch ${request.epoch}`);
  }
  requireState(key, request.kind === "test" ? ["proposed", "active"] : ["active"]);
  // Until all receivers have accepted the same record, a dealer may have given them inconsistent shares.
  if (
    dealing.protocol === "joint" &&
    key.state === "proposed" &&
    dealing.accepted.size < proposal.minimum
  ) {
    throw new HsmError("ERR_KEY_NOT_ACTIVE", `not all nodes have accepted key ${request.key}`);
  }
  if (key.unsupported !== undefined)
    throw new HsmError("ERR_UNSUPPORTED_MECHANISM", key.unsupported);
  const violation = policyViolation(request, key.record) ?? zoneViolation(request, proposal);
  if (violation !== undefined) throw new HsmError("ERR_REFUSED_BY_POLICY", violation);
  // A redeal may have removed the client, and one node can keep the earlier shares from being erased.
  const { clients } = key.life.record.proposal;
  if (request.kind !== "test" && clients?.includes(request.client) === false) {
    throw new HsmError(
      "ERR_REFUSED_BY_POLICY",
      `client ${request.client} is not allowed to use this key`,
    );
  }
}

/** @throws HsmError `ERR_REFUSED_BY_POLICY` */
export function requireWithinLimits(request: SignRequest, key: KeyEntry, clock: LimitClock): void {
  const { limits } = key.record.proposal;
  const violation = limits && limitsViolation(request, limits, clock);
  if (violation !== undefined) throw new HsmError("ERR_REFUSED_BY_POLICY", violation);
}

/** @throws HsmError `ERR_KEY_NOT_ACTIVE` */
function requireState(key: KeyEntry, states: readonly string[]): void {
  if (!states.includes(key.state)) {
    throw new HsmError("ERR_KEY_NOT_ACTIVE", `key ${key.record.keyId} is ${key.state}`);
  }
}

function describe(ms: number): string {
  if (Number.isNaN(ms)) return "not a valid date";
  return `${seconds(Math.abs(ms))} in the ${ms < 0 ? "past" : "future"}`;
}

function seconds(ms: number): string {
  return `${Math.round(ms / 100) / 10} s`;
}
