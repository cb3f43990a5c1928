/** @module What the commands on a stopped node may import from the node. */
export { checkListedShares, checkStateFiles } from "./check-files.js";
export { identityPlaceOf, readNodeConfig, type NodeConfig } from "./config.js";
export { requireArithmetic } from "./vault/index.js";
/* oxlint-disable no-restricted-imports -- The rest of the node must not reach its secret through these. */
export { asIdentityLoss } from "./vault/node-identity.js";
export { Conversion } from "./vault/resealing.js";
export {
  credentialName,
  fetchSealingKey,
  hasCredential,
  keyFromProgram,
  type Seal,
} from "./vault/sealing-key.js";
