/** @module The rules on restores and their rehearsals. */
import { redealsOf } from "../../../keys/key-record.js";
import { isExpired } from "../../../keys/redeal.js";
import { isRehearsal } from "../../../keys/rehearsal.js";
import { dayMs } from "../../../base/util/durations.js";
import { groupKeys, keysText } from "../../../base/util/key-groups.js";
import type { View } from "../view.js";
import { listActive, type Findings, type Rule } from "./rule.js";

export const restoreRules: readonly Rule[] = [checkRestores, checkRehearsal];

/** One warning for each command, however many keys it has. */
function* checkRestores(view: View): Findings {
  const open = listActive(view).flatMap((record) =>
    redealsOf(record).flatMap((redeal) => {
      const { backup, request, end, custodianApprovals } = redeal;
      if (!backup || end !== undefined || isExpired(redeal, view.nowMs)) return [];
      return { record, request, approved: custodianApprovals.size, needed: backup.opening };
    }),
  );
  const commands = groupKeys(open, ({ request: { client, reason, parties } }) =>
    JSON.stringify([client, reason, parties]),
  );
  for (const [, restores] of commands) {
    const [{ request }] = restores;
    const keys = [...new Set(restores.map(({ record }) => record))];
    // The furthest one shows how close the client is to a key.
    const { approved, needed } = restores.reduce((a, b) => (b.approved > a.approved ? b : a));
    const what = isRehearsal(request)
      ? `rehearsing the restore of ${keysText(keys)}`
      : `restoring ${keysText(keys)} from a backup to ${request.parties.join(", ")}`;
    const text = `client ${request.client} is ${what}: ${approved} of ${needed} custodians have approved; the stated reason is: ${request.reason}`;
    yield { code: "restore-in-progress", text, keys: keys.map(({ keyId }) => keyId) };
  }
}

/** Custodians lose their key files and passphrases unnoticed. Only a rehearsal or a restore shows that they have not. */
function* checkRehearsal({ history, backups, nowMs }: View): Findings {
  const isOld = ({ time }: { time: string }): boolean => Date.parse(time) < nowMs - 365 * dayMs;
  const proofs = history.events.filter(({ kind }) => kind === "rehearsal" || kind === "restore");
  if (backups.length === 0 || !history.backups.values().some(isOld) || !proofs.every(isOld)) return;
  const text =
    "the custodians have opened no backup for a year, so their key files or passphrases may be lost. Rehearse with a throwaway key: see docs/keys/backup.md, “Check your backups”";
  yield { code: "rehearsal-due", text };
}
