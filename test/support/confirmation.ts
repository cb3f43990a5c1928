/** @module The proof in a node's confirmation, made from a share that the test knows. */
import type { DealingRecord } from "../../src/keys/dealing.js";
import { confirmationContext } from "../../src/keys/settlement.js";
import { jointSchemeOf } from "../../src/scheme/party-schemes.js";
import type { PartyKey } from "../../src/scheme/scheme.js";
import { toBase64url } from "../../src/base/util/encoding.js";

export async function confirmationProof(
  dealing: DealingRecord,
  key: PartyKey,
  party: number,
  share: Uint8Array,
): Promise<string> {
  return toBase64url(
    await jointSchemeOf(key)!.proveShare(key, share, confirmationContext(dealing, party)),
  );
}
