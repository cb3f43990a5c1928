/** @module What exactly is signed when a request asks for it: the same for nodes, and for auditors years later. */
import { fromHex } from "../util/encoding.js";
import type { ThresholdKey } from "../scheme/index.js";
import type { SignRequest } from "../streams/requests.js";

/** What a request asks to be signed. */
export type Terms = Pick<
  SignRequest,
  "key" | "epoch" | "dealing" | "algorithm" | "scheme" | "encoding" | "hash" | "inputs" | "salts"
>;

/**
 * One message an input: built from a digest of the hash's length, or what the key's policy allows instead of one.
 * @throws HsmError `ERR_INVALID_ARGUMENT`, `ERR_UNSUPPORTED_MECHANISM`, `ERR_INVALID_MESSAGE`
 */
export function encodedInputs(
  { encoding, hash, inputs, salts }: Pick<Terms, "encoding" | "hash" | "inputs" | "salts">,
  key: ThresholdKey,
): Uint8Array[] {
  return inputs.map((input, index) => {
    const salt = salts?.[index];
    return key.encode({
      encoding,
      ...(hash === undefined ? {} : { hash }),
      data: fromHex(input, "input"),
      ...(salt === undefined ? {} : { salt: fromHex(salt, "salt") }),
    });
  });
}
