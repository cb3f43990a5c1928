/** @module All that the rest of the node may import from the vault. Nothing here returns a share, or a key that opens one. */
export { ParticipantError, type JointParticipant } from "./joint-participant.js";
export type { ShareIndex, StoredShare } from "./key-store.js";
export { NodeIdentity, type IdentityPlace } from "./node-identity.js";
export { requireArithmetic } from "./required-arithmetic.js";
export type { ShareBinding } from "./share-file.js";
export type { NewShare } from "./share.js";
export type { Signed } from "./signers.js";
export type { SigningKeys } from "./signing-keys.js";
export { SigningPool, type PoolKey, type ShareJob } from "./signing-pool.js";
export { Vault, type ShareReceiver } from "./vault.js";
