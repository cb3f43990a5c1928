/** @module Chooses how `thsm cluster change` works: with approvals, or at once on a development cluster. */
import { readParts } from "../../deployment/public-part.js";
import { changeAtOnce } from "../dev/change.js";
import { isDevelopmentCluster } from "../dev/layout.js";
import { changeRoster, type RosterFlags, type RosterResult } from "../roster/change.js";

const withoutRehearsal = new Set([
  "--dir",
  "--retire",
  "--token",
  "--threshold",
  "--custodians",
  "--custodian-threshold",
  "--dealers",
  "--any-dealer",
  "--backup-copies",
  "--no-backup-copies",
  "--large-requests",
]);

/** `given` names the flags that the user typed. @throws HsmError as `changeRoster` */
export async function applyChange(
  files: readonly string[],
  flags: RosterFlags,
  given: readonly string[],
): Promise<RosterResult> {
  const isAtOnce =
    (given.every((one) => withoutRehearsal.has(one)) || flags.byHand === true) &&
    isDevelopmentCluster(flags.dir);
  const change = isAtOnce ? changeAtOnce : changeRoster;
  return await change(await readParts(files), flags);
}
