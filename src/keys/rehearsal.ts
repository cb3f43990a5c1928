/** @module Tells the request for a rehearsal from that for a restore. No replay rule may depend on this. Pure. */
import { cutReason } from "../streams/wire/fields.js";
import { presentBackup } from "./backups.js";
import { rehearsedReason } from "./exposure.js";
import { redealsOf, type KeyRecord } from "./key-record.js";

/**
 * The mark is the start of the request's reason, after any lock notice, because members refuse a request with a field that
 * they do not know. Stored rehearsals with the default reason have it too. It is only the requester's claim.
 */
const mark = "a rehearsal";
const marked = new RegExp(`^(locks [0-9a-f,]+; )?${mark}(: |$)`);

export function markRehearsal(reason: string): string {
  return reason === mark ? mark : cutReason(`${mark}: ${reason}`);
}

export function isRehearsal(request: {
  readonly reason: string;
  readonly restores?: string | undefined;
}): boolean {
  return request.restores !== undefined && marked.test(request.reason);
}

/** Whether the custodians have opened the key's present backup in a rehearsal. The hashes decide, because clocks differ. */
export function isRehearsed(record: KeyRecord): boolean {
  const { hash, opening = Infinity } = presentBackup(record) ?? {};
  return redealsOf(record).some(
    ({ backup, end, custodianApprovals }) =>
      backup?.hash === hash && end === rehearsedReason && custodianApprovals.size >= opening,
  );
}
