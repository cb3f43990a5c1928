/**
 * @module Derives a custodian's two keys from one seed: a signing key for approvals, and a key that opens
 * encrypted parts.
 */
import { hkdfSync } from "node:crypto";
import { custodianApprovalBytes, type Custodian } from "../../identity/custodian.js";
import { fromBase64url, toBase64url } from "../../base/util/encoding.js";
import { IdentityKey, seedLength } from "../../identity/identity-key.js";
import { createRecipientKey, type RecipientKey } from "../../streams/wire/sealing.js";

export interface CustodianKey extends Custodian {
  /** Signs the approval of the restore request with this hash. Returns base64url. */
  signApproval(requestHash: string): string;
  /** Signs an answer, so that it cannot be changed in transit. Returns base64url. */
  sign(answer: Uint8Array): string;
  readonly decrypt: RecipientKey["decrypt"];
}

/** `seed`: 32 secret bytes, which the caller erases. */
export async function custodianOf(name: string, seed: Uint8Array): Promise<CustodianKey> {
  const [signingSeed, recipientSeed] = ["words", "parts"].map(
    (purpose) =>
      new Uint8Array(hkdfSync("sha256", seed, "", `thsm custodian v1 ${purpose}`, seedLength)),
  );
  if (signingSeed === undefined || recipientSeed === undefined) throw new TypeError("unreachable");
  const identity = new IdentityKey(signingSeed);
  const recipient = await createRecipientKey(recipientSeed);
  for (const secret of [signingSeed, recipientSeed]) secret.fill(0);
  const publicKeys = [identity.publicKey.text, recipient.publicKey].map((key) =>
    fromBase64url(key, "key"),
  );
  return {
    name,
    key: toBase64url(Buffer.concat(publicKeys)),
    signApproval: (requestHash) => toBase64url(identity.sign(custodianApprovalBytes(requestHash))),
    sign: (answer) => toBase64url(identity.sign(answer)),
    decrypt: (encrypted, info) => recipient.decrypt(encrypted, info),
  };
}
