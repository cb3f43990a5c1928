/** @module Why a key event changes nothing: one shape for all rules of a key's life. */
import type { HsmErrorCode } from "../errors.js";

export interface KeyRefusal {
  readonly code: Extract<HsmErrorCode, "ERR_UNKNOWN_KEY" | "ERR_UNKNOWN_SENDER" | "ERR_CONFLICT">;
  readonly reason: string;
}

export function isRefusal(outcome: object): outcome is KeyRefusal {
  return "code" in outcome;
}

/** Out of turn, or with what does not fit the record. */
export function conflict(reason: string): KeyRefusal {
  return { code: "ERR_CONFLICT", reason };
}

/** Not its sender's to say. */
export function stranger(reason: string): KeyRefusal {
  return { code: "ERR_UNKNOWN_SENDER", reason };
}

/** About something that is not on record. */
export function baseless(): KeyRefusal {
  return { code: "ERR_UNKNOWN_KEY", reason: "it refers to an unknown proposal" };
}
