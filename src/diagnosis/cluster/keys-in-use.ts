/** @module The warning of `thsm status` on deleted keys that are still in use. Pure. */
import type { Cluster } from "../../identity/cluster.js";
import { dayMs } from "../../util/durations.js";
import type { StatusFinding } from "../findings.js";
import { KeyNames } from "../key-names.js";
import type { KeyOverview } from "./key-overview.js";
import type { Reports } from "./machines.js";

/** A cancellation by an earlier release is never confirmed, so the warning must end by itself. */
const cancelledMs = 7 * dayMs;

/** Keys that an application has deleted, although another client's signer needs them, or has used them since. */
export function findingsOfDeletions(
  cluster: Pick<Cluster, "mayUse">,
  { all, nowMs }: Reports,
  { summaries, times }: KeyOverview,
): StatusFinding[] {
  const names = KeyNames.of(all);
  return summaries.flatMap(({ keyId, id, label, state, token, letGo, ends }) => {
    const deleted = times.deleted.get(keyId);
    if (state !== "active" || deleted === undefined) return [];
    // An earlier report may predate the end of a rollover.
    const needed = names.get(
      id,
      (client) =>
        cluster.mayUse(client, token) &&
        !letGo.includes(client) &&
        all.some(({ name, zonesTime = "" }) => name === client && zonesTime > deleted),
    );
    const isCancelled = letGo.length === 0;
    if (isCancelled ? nowMs - Date.parse(deleted) > cancelledMs : needed === undefined) return [];
    const outcome = isCancelled
      ? "a signer still used it, so the deletion was cancelled"
      : `the signer on ${needed?.by} needs it, and loses it at ${ends}`;
    const text = `an application deleted key ${needed?.name ?? label} at ${deleted}, but ${outcome}. The deleting daemon has logged key-let-go. Find the cause, and run thsm key keep ${keyId}`;
    return { code: "key-destroyed", keys: [keyId], text };
  });
}
