/** @module The reasons for which the life-cycle rules refuse a key event. */
import type { HsmErrorCode } from "../base/errors.js";

export interface KeyRefusal {
  readonly code: Extract<HsmErrorCode, "ERR_UNKNOWN_KEY" | "ERR_UNKNOWN_SENDER" | "ERR_CONFLICT">;
  readonly reason: string;
}

export function isRefusal(outcome: object): outcome is KeyRefusal {
  return "code" in outcome;
}

/** The event is out of order, or contradicts the record. */
export function conflict(reason: string): KeyRefusal {
  return { code: "ERR_CONFLICT", reason };
}

/** The sender may not publish this event. */
export function unauthorised(reason: string): KeyRefusal {
  return { code: "ERR_UNKNOWN_SENDER", reason };
}

/** The event refers to something that is not recorded. */
export function unknownProposal(): KeyRefusal {
  return { code: "ERR_UNKNOWN_KEY", reason: "it refers to an unknown proposal" };
}
