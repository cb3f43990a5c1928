/** @module The progress and the results of redeals, restores, refreshes and destructions. */
import type {
  KeyInfo,
  OpenReceipts,
  RedealProgress,
  RedealResult,
  RefreshProgress,
  RefreshResult,
  DestroyResult,
  RecordedBackup,
} from "../../../client/index.js";
import { unprovenAdvice } from "../../../keys/settlement.js";

/** `keys` are those that the nodes can reshare. A backup from the same resharing is no help, because it holds the new shares. */
export function resharingWarnings(
  keys: readonly Pick<KeyInfo, "label" | "algorithm" | "isImported" | "backup">[],
  usesDealer: boolean,
): string[] {
  if (usesDealer && keys.length > 0) {
    return [
      "warning: --dealer reconstructs the keys on this machine. The administrators must run thsm node approve --allow-dealer",
    ];
  }
  return keys
    .filter(
      ({ algorithm, isImported, backup }) =>
        algorithm === "rsa" && isImported === true && backup === undefined,
    )
    .map(
      ({ label }) =>
        `warning: the imported RSA key ${JSON.stringify(label)} has no backup. Someone who knows its primes and controls one node can make it unusable in a resharing. To avoid that, press Ctrl-C, and redeal it with --dealer and --custodians, which creates a backup`,
    );
}

export function describeRedealStep(
  { hash, step, nodes, total, open }: RedealProgress,
  name: string,
  isResharing: boolean,
): string {
  const who = nodes.join(", ");
  const texts = {
    proposed: `needs approval from ${total} of: ${open.join(", ")}\n  request ${hash}`,
    approved: `approved by ${who || "nobody yet"}, ${total} needed`,
    vouched: `${who} sent their parts, ${total} needed`,
    given: isResharing
      ? `${who} have dealt their sub-shares; no machine reconstructs the key`
      : `${who} released their shares`,
    dealt: "new shares dealt",
    accepted: `${nodes.length} of ${total} nodes have their new shares`,
    active: `the new shares are active on ${who}`,
  };
  return `key ${name}: ${texts[step]}`;
}

export function describeRedeal(
  { keyId, failure, formerly, isRehearsed, epoch, threshold, nodes, ...receipts }: RedealResult,
  name: string,
): string {
  const holders = `${threshold} of ${nodes.join(", ")}`;
  if (isRehearsed === true) {
    return failure === undefined
      ? `key ${name} can be restored; nothing was changed`
      : `key ${name} has NOT passed the rehearsal: ${failure}`;
  }
  if (formerly !== undefined) {
    return failure === undefined
      ? `key ${name} was restored as ${keyId}, with the same public key; it signs with ${holders}. It keeps its label and CKA_ID`
      : `key ${name} was not restored: ${failure}`;
  }
  if (failure !== undefined) {
    return `key ${name} was not redealt: ${failure}; it still signs with ${holders}`;
  }
  return `key ${name} now signs with ${holders} (epoch ${epoch}); ${describeReceipts(receipts)}`;
}

export function describeReceipts(receipts: OpenReceipts): string {
  const { unrecorded = [] } = receipts;
  const others = `shares of which THSM_KEY has no record remain on ${unrecorded.join(", ")}: see thsm status`;
  const parts = [describeRecorded(receipts) ?? [], unrecorded.length > 0 ? others : []].flat();
  return parts.join("; ") || "no older share is left of this key";
}

function describeRecorded(receipts: OpenReceipts): string | undefined {
  const { pending, unconfirmed, lost = [], canLostReconstruct, isUnproven } = receipts;
  if (lost.length === 0) return pending.length === 0 ? undefined : describePending(receipts);
  const others =
    pending.length === 0
      ? "the remaining nodes have erased their older shares"
      : describePending(receipts);
  const [risk, remedy] =
    canLostReconstruct === true
      ? ["TOGETHER THESE SHARES REVEAL THE KEY", ": wipe the disks, or roll the key"]
      : [
          "these shares are too few to reveal the key",
          ", but wipe the disks if you can, unless those nodes stay in the cluster",
        ];
  // Until the new dealing is settled, the key may still depend on the old shares.
  const keep = `. Keep the disks until every new share is ${isUnproven ? "proved" : "confirmed"}`;
  const advice = risk + (unconfirmed.length === 0 && !isUnproven ? remedy : keep);
  return `${others}; lost nodes never erased theirs (${lost.join(", ")}); ${advice}`;
}

function describePending({ pending, unconfirmed, retaining, isUnproven }: OpenReceipts): string {
  if (unconfirmed.length === 0 && isUnproven)
    return `older shares remain on ${pending.join(", ")}, and are still usable. ${unprovenAdvice}`;
  if (unconfirmed.length === 0 && retaining !== undefined)
    return `older shares are left on ${pending.join(", ")}: the administrators of ${retaining.join(", ")} must run thsm node erase`;
  return unconfirmed.length === 0
    ? `these nodes will erase their older shares when they are running: ${pending.join(", ")}. After a restore, they wait for their deletion delay, or for thsm node erase. If a running node keeps a share, thsm status shows why`
    : `older shares are kept until ${unconfirmed.join(", ")} has confirmed its new share: start or replace that node`;
}

export function describeRefreshStep({ step, nodes, total }: RefreshProgress, name: string): string {
  const who = nodes.join(", ");
  const texts = {
    ready: `${nodes.length} of ${total} nodes are ready`,
    dealt: `${who} have dealt their sub-shares`,
    accepted: `${nodes.length} of ${total} nodes have their new shares`,
    active: "the new shares are active",
  };
  return `key ${name}: ${texts[step]}`;
}

export function describeRefresh(
  { failure, epoch, ...receipts }: RefreshResult,
  name: string,
): string {
  if (failure !== undefined) {
    return `key ${name} was not refreshed: ${failure}; it still signs with its previous shares`;
  }
  return `key ${name} signs with new shares (epoch ${epoch}); ${describeReceipts(receipts)}`;
}

/** A key with a backup can be restored, and one that was restored as a new key may have left shares under its earlier id. */
export function describeDestruction(result: DestroyResult, hasBackup: boolean): string {
  const never = hasBackup ? "these shares can no longer sign" : "it can never sign again";
  const { keyId, erased, pending, lost, scheduled, mayBeStolen, beyondRecovery } = result;
  const ofLost =
    lost.length === 0 ? "" : `; the shares on lost nodes cannot be erased: ${lost.join(", ")}`;
  if (result.isRevivable && scheduled.length > 0) {
    const { revivableUntil: until } = result;
    const period =
      until === undefined ? "until their administrators erase them" : `at least until ${until}`;
    const nodes = scheduled.map(({ node }) => node).join(", ");
    return `${nodes} keep their shares${ofLost}. You can revive the key ${period} with: thsm key keep ${keyId}`;
  }
  if (pending.length === 0) {
    if (lost.length === 0) return `every node has erased its share: ${never}`;
    const outcome = beyondRecovery ? never : "anyone who obtains the lost shares can still sign";
    return `${outcome}: every other node has erased its share${ofLost}`;
  }
  const needed = erased.length + pending.length + lost.length - mayBeStolen;
  return beyondRecovery
    ? `${never}: ${erased.length} shares are erased; not yet erased on: ${pending.join(", ")}${ofLost}`
    : `${erased.length} shares are erased, and ${needed} erasures make the destruction final; not yet erased on: ${pending.join(", ")}${ofLost}`;
}

/** A key that was restored with `--as-new` shares its backup with the key that it replaced. */
export function warningsAfterDestruction(
  keyId: string,
  backups: readonly Pick<RecordedBackup, "keyId" | "publicKey">[],
): string[] {
  const own = backups.find((one) => one.keyId === keyId);
  if (own === undefined) return [];
  const twin = backups.find((one) => one.publicKey === own.publicKey && one.keyId !== keyId);
  return [
    "custodians can still restore this key: also destroy every copy of its backup",
    ...(twin === undefined
      ? []
      : [
          `key ${twin.keyId} is the same key pair: check with thsm status and thsm key list that its shares are erased too`,
        ]),
  ];
}
