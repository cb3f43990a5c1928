/**
 * @module The one rule on whether a key is safe in the cluster now, so that its copies outside may be destroyed. THSM_KEY's
 * record is not enough: the nodes and the keepers of its backup must confirm it at present. Pure.
 */
import { ownFaults, type KeyMargin, type Safety } from "../../client/keys/margins.js";
import { isSpread } from "./backup-copies.js";
import { oncePerView, type View } from "./view.js";

const causes: Readonly<Record<Exclude<Safety, "safe">, string>> = {
  deleted: "it is being deleted",
  "shares-unverified": "not all of its nodes confirm their shares",
  "no-backup": "it has no backup",
  "too-few-copies":
    "its backup is not known to be on two running machines, of which one is no node",
};

/** Why a key is not safe in the cluster. Undefined if it is. A key that status does not list is no longer active. */
export function explainDanger({ safety = "deleted" }: Pick<KeyMargin, "safety"> = {}):
  | string
  | undefined {
  return safety === "safe" ? undefined : `not safe in the cluster, because ${causes[safety]}`;
}

const listFacts = oncePerView(({ records, summaries, history, nodeReports }: View) => ({
  parties: new Map(records.map(({ keyId, dealing }) => [keyId, dealing.parties])),
  deleted: new Set([
    ...history.deleted.keys(),
    ...summaries.flatMap(({ keyId, ends }) => (ends === undefined ? [] : keyId)),
  ]),
  // A node checks its share files all the time, and its report lists those that fail. A fault of its other files can affect all.
  checking: new Set(
    [...nodeReports].flatMap(([node, report]) =>
      ownFaults(report).some(({ code }) => code === "node-files") ? [] : node,
    ),
  ),
}));

export function judgeSafety(margin: KeyMargin, view: View): Safety {
  const { keyId, usable, hasBackup, backupCopies = [] } = margin;
  const { parties, deleted, checking } = listFacts(view);
  if (deleted.has(keyId)) return "deleted";
  const isVerified = (node: string): boolean => usable.includes(node) && checking.has(node);
  if (parties.get(keyId)?.every(isVerified) !== true) return "shares-unverified";
  if (!hasBackup) return "no-backup";
  const running = backupCopies.filter(({ lastRead }) => lastRead === undefined);
  return isSpread(running, view) ? "safe" : "too-few-copies";
}
