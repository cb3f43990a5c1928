/** @module The rules for a key's backups: which client may record one, and which custodians can open it. */
import { custodianSetFault } from "../identity/custodian.js";
import type { KeyBackedUp } from "../streams/wire/backups.js";
import type { RedealWished } from "../streams/wire/redeals.js";
import { isBlank, wasActivated } from "./dealing.js";
import {
  dealingWith,
  findJointBehind,
  redealsOf,
  type BackupRecord,
  type CustodianSet,
  type KeyRecord,
  type EventOutcome,
  type RedealRecord,
} from "./key-record.js";
import { unknownProposal, conflict, unauthorised } from "./refusal.js";

export { custodianSetFault };

/** The custodian set of a redeal request or a backup event. Undefined for a request without custodians. */
export function namedCustodianSet(
  named: Partial<Pick<RedealWished, "custodians" | "custodianKeys" | "opening">>,
): CustodianSet | undefined {
  const { custodians, custodianKeys = [], opening } = named;
  if (custodians === undefined || opening === undefined) return undefined;
  const length = Math.max(custodians.length, custodianKeys.length);
  return {
    custodians: Array.from({ length }, (_, i) => ({
      name: custodians[i] ?? "",
      key: custodianKeys[i] ?? "",
    })),
    opening,
  };
}

/** The inverse of `namedCustodianSet`. */
export function custodianSetFields({
  custodians,
  opening,
}: CustodianSet): Required<Pick<RedealWished, "custodians" | "custodianKeys" | "opening">> {
  return {
    custodians: custodians.map(({ name }) => name),
    custodianKeys: custodians.map(({ key }) => key),
    opening,
  };
}

/** @see advanceKey */
export function recordBackup(before: KeyRecord, event: KeyBackedUp): EventOutcome {
  const { backups } = before;
  const dealing = dealingWith(before, event.proposal);
  const custodianSet = namedCustodianSet(event);
  if (dealing === undefined || custodianSet === undefined) return unknownProposal();
  if (event.client !== dealing.proposal.client) {
    return unauthorised(
      `only ${dealing.proposal.client}, which dealt the key, may record its backup`,
    );
  }
  const fault = custodianSetFault(custodianSet);
  if (fault !== undefined) return conflict(fault);
  const known = backups.find((one) => one.dealing === dealing.hash);
  if (known !== undefined) {
    return known.hash === event.backup ? before : conflict("this dealing has another backup");
  }
  // A backup of an abandoned dealing is still recorded, because its file may exist and opens the key.
  if (wasActivated(dealing.state)) {
    return conflict("a backup must be recorded before its dealing is activated");
  }
  const redeal = redealsOf(before).find((one) => one.dealing === dealing.hash);
  const approved = findJointBehind(before, dealing)?.custodians ?? approvedCustodians(redeal);
  // The dealer of a new key has the key anyway.
  const mayChoose = dealing.protocol === "generation" && !isBlank(dealing.proposal);
  if (!mayChoose && serializeCustodianSet(approved) !== serializeCustodianSet(custodianSet)) {
    return conflict("the key's holders approved other custodians, or none");
  }
  const { backup: hash, time } = event;
  return {
    ...before,
    backups: [...backups, { ...custodianSet, hash, dealing: dealing.hash, time }],
  };
}

/** The custodian set that the holders approved and released their shares for. A request alone is not enough. */
function approvedCustodians(redeal: RedealRecord | undefined): CustodianSet | undefined {
  if (redeal?.request.type !== "redeal-wished" || redeal.approved.size < redeal.needed)
    return undefined;
  return redeal.released.size > 0 ? namedCustodianSet(redeal.request) : undefined;
}

/**
 * The newest backup whose dealing was activated, which implies that its file was written. Undefined if the key
 * has no such backup.
 */
export function presentBackup(record: KeyRecord): BackupRecord | undefined {
  return record.backups.findLast((one) => isFinished(record, one));
}

/** The backup of an Ed25519 key that only k nodes have generated needs the envelope of each. A redeal alone does not replace it. */
export function hasWeakBackup(record: KeyRecord): boolean {
  const hash = presentBackup(record)?.dealing;
  // An outline has no hashes, and does not stand for such a key.
  const dealing = hash ? dealingWith(record, hash) : undefined;
  if (record.proposal.algorithm !== "ed25519" || dealing?.protocol !== "joint") return false;
  const { everHolders, threshold, parties } = dealing;
  return everHolders.length <= threshold && threshold < parties.length;
}

/**
 * Chooses the record from which a backup file is restored. `records` are those that list the file's hash,
 * newest first. There can be several: a key restored under a new id lists its source, so does a failed attempt
 * at that, and any client can copy the hash into its own record. Neither of the last two may hide the file's
 * own key or make the file count as unused.
 */
export function recordOfBackup(
  records: readonly KeyRecord[],
  file: { readonly hash: string; readonly keyId: string },
  mayUse: (token: string) => boolean,
): KeyRecord | undefined {
  const finished = records.filter(
    (record) =>
      mayUse(record.proposal.token) &&
      record.backups.some((one) => one.hash === file.hash && isFinished(record, one)),
  );
  const active = finished.filter(({ state }) => state === "active");
  const isOwn = ({ keyId }: KeyRecord): boolean => keyId === file.keyId;
  // No node has to accept a proposal, so one that was never activated proves nothing.
  const own = records.find((one) => isOwn(one) && wasActivated(one.dealing.state));
  return active.find(isOwn) ?? active[0] ?? finished[0] ?? own;
}

export function isFinished(record: KeyRecord, { dealing }: BackupRecord): boolean {
  return wasActivated(dealingWith(record, dealing)?.state);
}

function serializeCustodianSet(custodianSet: CustodianSet | undefined): string {
  return JSON.stringify([
    custodianSet?.opening,
    custodianSet?.custodians.map(({ name, key }) => [name, key]),
  ]);
}
