/** @module Keys that one lost disk would destroy: the warning before such a key is made, and the accepted risks. Pure. */
import type { Cluster } from "../../identity/cluster.js";
import { fewestSurvivors } from "../../keys/survivors.js";
import type { Proposal } from "../../streams/key-event.js";

export const riskPage = "docs/keys.md, “Keys that one lost disk would destroy”";

/** `accepted` is the setting `acceptKeyLoss`. It may have the eight digits of an id that status shows. */
export function isLossAccepted(accepted: readonly string[], token: string, keyId = ""): boolean {
  return accepted.some((one) => one === token || (one.length >= 8 && keyId.startsWith(one)));
}

/** For a key without a backup that is about to get `holders` shares. Undefined if one of them is spare. */
export function lossWarning(
  { roster, keys }: Pick<Cluster, "roster" | "keys">,
  key: Pick<Proposal, "label" | "algorithm" | "scheme" | "threshold">,
  holders: number,
): string | undefined {
  if (holders > (roster && keys ? fewestSurvivors(key, holders) : key.threshold)) return undefined;
  return `with ${holders} shares and no backup, key ${JSON.stringify(key.label)} is lost if one node loses its disk. Use more nodes, or back it up (${riskPage})`;
}
