/** @module What `thsm node seal` may import from the node. */
export { checkListedShares } from "./check-files.js";
export { readNodeConfig } from "./config.js";
/* oxlint-disable no-restricted-imports -- The rest of the node must not reach its secret through these. */
export { Conversion } from "./vault/resealing.js";
export {
  credentialName,
  fetchSealingKey,
  hasCredential,
  keyFromProgram,
  type Seal,
} from "./vault/sealing-key.js";
