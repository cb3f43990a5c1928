/** @module The rules on destroyed and deleted keys, and on the deletion delay. */
import { resultOf } from "../../../client/keys/destroy.js";
import { holderNames } from "../../../keys/dealing.js";
import type { KeyRecord } from "../../../keys/key-record.js";
import { dayMs, roundedSpan } from "../../../base/util/durations.js";
import { listText, titleOf } from "../../../base/util/key-groups.js";
import { KeyNames } from "../../key-names.js";
import { isRemoved } from "../../zone-causes.js";
import type { View } from "../view.js";
import { listActive, note, warnOfKeys, type Findings, type Rule } from "./rule.js";

export const deletionRules: readonly Rule[] = [
  checkEmptyTokens,
  checkDeletedKeys,
  noteDelays,
  noteRevivable,
];

const maxRevivable = 20;
/** A cancellation by an earlier release is never confirmed, so the warning must end by itself. */
const cancelledMs = 7 * dayMs;

export function canBeRevived(record: KeyRecord): boolean {
  // Most keys of an old cluster are erased, and those have no retentions.
  if (record.state !== "destroyed" || record.retentions.length === 0) return false;
  const { isRevivable, scheduled } = resultOf(record);
  // Without a reported delay, the nodes are erasing their shares right now.
  return isRevivable && scheduled.length > 0;
}

/** A client is told only of its own tokens. */
function checkEmptyTokens(view: View): Findings {
  const { cluster, role, name, records } = view;
  const empty = new Set(
    (role === "client" ? cluster.tokensOf(name) : cluster.tokens).map((one) => one.name),
  );
  for (const { proposal } of listActive(view)) empty.delete(proposal.token);
  return warnOfKeys(
    "key-destroyed",
    records.filter((one) => empty.has(one.proposal.token) && canBeRevived(one)),
    ({ keyId, proposal }) =>
      ` is destroyed, and token ${proposal.token} has no active key. If that was a mistake, run thsm key keep ${keyId}`,
  );
}

/** Keys that an application has deleted, although another client's signer needs them, or has used them since. */
function* checkDeletedKeys({ cluster, reports, summaries, history, nowMs }: View): Findings {
  const names = KeyNames.of(
    reports.map(({ name, zones }) => ({ name, zones: zones.filter((one) => !isRemoved(one)) })),
  );
  for (const { keyId, id, label, state, token, letGo, ends } of summaries) {
    const deleted = history.deleted.get(keyId);
    if (state !== "active" || deleted === undefined) continue;
    // An earlier report may predate the end of a rollover.
    const isUser = (client: string): boolean =>
      cluster.mayUse(client, token) &&
      !letGo.includes(client) &&
      reports.some(({ name, zonesTime = "" }) => name === client && zonesTime > deleted);
    const needed = names.get(id, isUser);
    const outcome =
      letGo.length === 0
        ? nowMs - Date.parse(deleted) <= cancelledMs &&
          "a signer still used it, so the deletion was cancelled"
        : needed && `the signer on ${needed.by} needs it, and loses it at ${ends}`;
    const text = `an application deleted key ${needed?.name ?? label} at ${deleted}, but ${outcome}. The deleting daemon has logged key-let-go. Find the cause, and run thsm key keep ${keyId}`;
    if (outcome) yield { code: "key-destroyed", keys: [keyId], text };
  }
}

function* noteDelays(view: View): Findings {
  const listDelays = ({ dealing }: KeyRecord): number[] =>
    holderNames(dealing)
      .map((node) => view.tracker?.settingsOf(node)?.destroyDelaySeconds ?? 0)
      .toSorted((a, b) => b - a);
  const active = listActive(view);
  // A development cluster has no delay on purpose.
  if (!view.cluster.isProduction && !active.some((key) => listDelays(key)[0])) return;
  const byDelay = Map.groupBy(active, (key) => listDelays(key)[key.dealing.threshold - 1] ?? 0);
  for (const [seconds, keys] of byDelay) {
    const which =
      byDelay.size === 1
        ? "a destroyed key"
        : `${listText(keys.map((key) => titleOf(key) ?? ""))}, if destroyed,`;
    yield note(
      seconds === 0
        ? `${which} cannot be revived: too few of its holders have a deletion delay`
        : `${which} can be revived for ${roundedSpan(seconds)}: enough of its holders keep their shares that long`,
    );
  }
}

function destroyedAt({ retentions }: KeyRecord): string {
  return retentions.at(-1)?.time ?? "";
}

function* noteRevivable({ records }: View): Findings {
  const destroyed = records
    .filter(canBeRevived)
    .toSorted((a, b) => destroyedAt(a).localeCompare(destroyedAt(b)));
  for (const record of destroyed.slice(-maxRevivable)) {
    const until = resultOf(record).revivableUntil ?? "the nodes' administrators erase its shares";
    yield note(
      `key ${titleOf(record)} is destroyed and can be revived until ${until}: thsm key keep ${record.keyId}`,
    );
  }
  const more = destroyed.length - maxRevivable;
  if (more > 0)
    yield note(
      `${more} keys that were destroyed earlier can be revived too: thsm key list --destroyed`,
    );
}
