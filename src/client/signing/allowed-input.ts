/** @module Checks an input before it joins a batch. Nodes refuse a request as a whole, so it would fail the other calls too. */
import { HsmError } from "../../base/errors.js";
import type { KeyRecord } from "../../keys/key-record.js";
import { limitsViolation } from "../../keys/limits.js";
import { needsPreimage, zoneFault } from "../../keys/policy.js";
import type { SigningInput } from "../../scheme/index.js";
import { maxInputBytes } from "../../streams/wire/fields.js";
import { toHex } from "../../base/util/encoding.js";

/** The operation that a call needs from the nodes. */
export interface Task {
  readonly input: Pick<SigningInput, "encoding" | "hash" | "data">;
  readonly salt?: Uint8Array | undefined;
  readonly preimage?: Uint8Array | undefined;
  /** Converts the nodes' result into the caller's. */
  readonly finish?: (theirs: Uint8Array) => Uint8Array;
}

/** @throws HsmError `ERR_INVALID_ARGUMENT`, `ERR_REFUSED_BY_POLICY` */
export function requireAllowed(task: Task, record: KeyRecord): void {
  const { encoding, data } = task.input;
  const { length } = task.preimage ?? data;
  if (length === 0 && encoding !== "eddsa") {
    throw new HsmError("ERR_INVALID_ARGUMENT", "expected at least one byte to sign");
  }
  if (length > maxInputBytes) {
    const text = `expected at most ${maxInputBytes} bytes to sign, got ${length}`;
    throw new HsmError("ERR_INVALID_ARGUMENT", text);
  }
  const fault = zoneFault(data, record.proposal) ?? limitFault(task, record);
  if (fault !== undefined) throw new HsmError("ERR_REFUSED_BY_POLICY", fault);
}

function limitFault({ input, preimage }: Task, record: KeyRecord): string | undefined {
  if (preimage === undefined && needsPreimage(record)) {
    return (
      "the key has signing limits or a guard, so the nodes need the RRSIG data and not only its digest: pass it as" +
      " preimage, or use a mechanism that hashes"
    );
  }
  const { algorithm, limits } = record.proposal;
  if (limits === undefined) return undefined;
  const signed = { inputs: [toHex(input.data)], preimages: preimage ? [toHex(preimage)] : [] };
  // The whole tolerance is left for the difference between this clock and those of the nodes.
  const clock = { now: Date.now(), toleranceMs: 0 };
  return limitsViolation({ ...input, ...signed, kind: "sign", algorithm }, limits, clock);
}
