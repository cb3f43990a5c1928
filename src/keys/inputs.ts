/** @module Encodes the inputs of a request. Nodes and auditors must derive the same bytes, even years apart. */
import { fromHex } from "../base/util/encoding.js";
import type { PartyKey } from "../scheme/index.js";
import type { SignRequest } from "../streams/wire/requests.js";

/** The fields of a request that determine what is signed. */
export type Terms = Pick<
  SignRequest,
  "key" | "epoch" | "dealing" | "algorithm" | "scheme" | "encoding" | "hash" | "inputs" | "salts"
>;

/**
 * Encodes one message per input. An input is a digest of the hash's length, or other data that the key's
 * policy allows.
 * @throws HsmError `ERR_INVALID_ARGUMENT`, `ERR_UNSUPPORTED_MECHANISM`, `ERR_INVALID_MESSAGE`
 */
export function encodedInputs(
  { encoding, hash, inputs, salts }: Pick<Terms, "encoding" | "hash" | "inputs" | "salts">,
  key: PartyKey,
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
