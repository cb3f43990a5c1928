/**
 * @module The refusal of a client that the roster does not list as a dealer. It applies to live requests only. The rules
 * of THSM_KEY never read the list, so it cannot invalidate a key that was dealt earlier.
 */
import { HsmError } from "../base/errors.js";
import type { Cluster } from "../identity/cluster.js";

type Dealers = Pick<Cluster, "dealers" | "mayDeal">;

/** Why the client may not deal. Undefined if it may. `action` completes "may not". */
export function whyUnlisted(cluster: Dealers, client: string, action: string): string | undefined {
  if (cluster.mayDeal(client)) return undefined;
  const hosts = cluster.dealers?.join(" or ");
  const remedy = hosts ? `do this on ${hosts}, or change the list` : "name a dealer";
  return `client ${client} is not listed as a dealer, so it may not ${action}: ${remedy} with thsm cluster change --dealers`;
}

/** @throws HsmError `ERR_REFUSED_BY_POLICY` */
export function requireDealer(cluster: Dealers, client: string, action: string): void {
  const reason = whyUnlisted(cluster, client, action);
  if (reason !== undefined) throw new HsmError("ERR_REFUSED_BY_POLICY", reason);
}
