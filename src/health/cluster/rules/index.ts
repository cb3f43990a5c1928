/** @module Every rule of `thsm status`, in the order of its findings. */
import { archiveRules } from "./archives.js";
import { backupRules } from "./backups.js";
import { deletionRules } from "./deletions.js";
import { guardRules } from "./guards.js";
import { keyRules } from "./keys.js";
import { machineRules } from "./machines.js";
import { nodeRules } from "./nodes.js";
import { restoreRules } from "./restores.js";
import type { Rule } from "./rule.js";
import { serverRules } from "./servers.js";
import { shareRules } from "./shares.js";
import { streamRules } from "./streams.js";
import { zoneRules } from "./zones.js";

export const rules: readonly Rule[] = [
  ...zoneRules,
  ...serverRules,
  ...streamRules,
  ...archiveRules,
  ...nodeRules,
  ...shareRules,
  ...keyRules,
  ...guardRules,
  ...backupRules,
  ...restoreRules,
  ...deletionRules,
  ...machineRules,
];
