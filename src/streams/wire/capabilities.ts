/**
 * @module What a dealing may name in `requires`. A node also announces this list beside its heartbeats, because a client of
 * release 0.6.0 waits for it.
 */

export const capabilities = [
  /** It reads requests on reusable subject slots. */
  "seats",
  /** It accepts an RSA modulus of any size from 1024 to 4096 bits. */
  "any-modulus-size",
  /** It accepts an empty Ed25519 message, and PSS salts of more than 64 bytes. */
  "any-length",
  /** It takes part in joint dealings, and erases a replaced share only after verifying the new holders' proofs. */
  "resharing",
  /** It never releases its share of such a key to a dealer. */
  "dealerless",
  /** It enforces the `limits` of a proposal. */
  "limits",
  /** It supports P-384. A name may have no digit. */
  "larger-curve",
  /** It signs with such a key only what the approvers of its guard have approved. */
  "guard",
  /** Marks a locked key that was restored as a new key, so that its guard does not say that it was born locked. */
  "restored",
  /** It answers a request that has parts for several keys. */
  "multi-key",
  /** It takes ECDSA nonce points only with a tag that proves their sender's share. */
  "round-tags",
  /** It accepts vetoes after a guarded key's move to nodes that the earlier threshold does not fit. */
  "guarded-resizing",
] as const;

/** Why this release must not take, use or erase a share of a dealing with these requirements. Undefined if it may. */
export function unmetRequirement(requires: readonly string[]): string | undefined {
  const unknown = requires.find((one) => !capabilities.some((known) => known === one));
  return (
    unknown &&
    `the key requires "${unknown}", which this node's release does not support: upgrade the node`
  );
}
