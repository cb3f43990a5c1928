/** @module `thsm cluster change` without approvals, on a development cluster: it rewrites all folders and returns. */
import { resolve } from "node:path";
import { isMemberRole, type PublicPart } from "../../deployment/public-part.js";
import { openWorkstation } from "../../deployment/workstation.js";
import { changeRoster, type RosterFlags, type RosterResult } from "../roster/change.js";
import { custodiansToPropose } from "../cluster/keys-plan.js";
import { changesRoster } from "../roster/proposal.js";
import { joinEverywhere } from "./files.js";

/** @throws HsmError as `changeRoster` */
export async function changeAtOnce(
  given: readonly PublicPart[],
  flags: RosterFlags,
): Promise<RosterResult> {
  const added = given.filter(({ role }) => isMemberRole(role));
  const custodianTerms = await custodiansToPropose(
    await openWorkstation(resolve(flags.dir)),
    flags,
  );
  const terms = changesRoster(added, { ...flags, custodianTerms }) && {
    byHand: true,
    quorum: flags.quorum ?? flags.threshold,
  };
  const result = await changeRoster(given, { ...flags, ...terms });
  const { dir } = result;
  await joinEverywhere(await openWorkstation(dir));
  const steps = [
    `All folders have the change. Restart the cluster: thsm dev down --dir ${dir} && thsm dev up --detach --dir ${dir}`,
    "If the nodes have changed, move the keys: thsm key redeal --all",
  ];
  return { ...result, code: undefined, steps };
}
