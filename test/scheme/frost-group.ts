/** @module The points of an Ed25519 key's record, as one party at work knows them. */
import type { FrostGroup } from "../../src/scheme/frost/attempt.js";
import type { PublicRecord } from "../../src/scheme/index.js";

export function frostGroupOf({ threshold, parties, numbers }: PublicRecord): FrostGroup {
  const bytes = numbers["public"] as Uint8Array;
  const points = Array.from({ length: parties + 1 }, (_, i) => bytes.subarray(32 * i, 32 * i + 32));
  const [publicKey = bytes, ...verificationKeys] = points;
  return { publicKey, verificationKeys, threshold, parties };
}
