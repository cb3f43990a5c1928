/** @module Applies the other signer's list of keys to this signer's database. */
import { HsmError } from "../base/errors.js";
import { has, signersOf, tagsOf } from "./fit.js";
import { isNewer, type ListedKey } from "./key-lists.js";
import type { Survey } from "./signer.js";
import { newestOf } from "./versions.js";

/** Returns whether the keys have changed. Knot then signs only what the change affects. @throws HsmError */
export async function follow(survey: Survey, zone: string): Promise<boolean> {
  const { state, copies, kasp, served, control } = survey;
  const [own, copy] = [state.lists.get(zone), copies.get(zone)];
  const { versions, isAnswered } = survey.published(zone);
  const [list, newest] = [
    copy !== undefined && isNewer(copy, own) ? copy : own,
    newestOf(versions),
  ];
  if (list === undefined || !isAnswered) return false;
  // A list is applied once, so that it does not undo the operator's repairs, and again if the database is lost.
  if (list === own && (served.has(zone) || newest === undefined)) return false;
  const present = await kasp.list(zone, own?.keys);
  const signers = newest === undefined ? [] : signersOf(newest);
  if (list === own && !signers.some((key) => has(own.keys, key) && !has(present, key)))
    return false;
  const needed = signers.filter((key) => has(present, key) && !has(list.keys, key));
  if (needed.length > 0) {
    const text = `the other signer's list was not applied, because it lacks key ${tagsOf(needed)}, which signs the published zone`;
    throw new HsmError("ERR_CONFLICT", text);
  }
  // The signing keys come last, because the check above takes them as the sign of a finished repair.
  const rankOf = ({ dnskey }: ListedKey): number => Number(signers.includes(dnskey));
  const ordered = list.keys.toSorted((one, other) => rankOf(one) - rankOf(other));
  const hasChanged = await kasp.replace(zone, present, ordered);
  // Also without a change, because an earlier process may have been killed here.
  if (served.has(zone)) await control.run("zone-keys-load", zone);
  else await load(survey, zone, present.length > 0);
  state.lists.set(zone, list);
  return hasChanged;
}

/** Knot may still be loading the zone. A new transfer makes it sign everything again, and empties the journal that an investigation needs. */
async function load({ control }: Survey, zone: string, hadKeys: boolean): Promise<void> {
  const retransfer = (): Promise<string> => control.run("zone-retransfer", zone);
  // A new database lacks the source's serial that belongs to the journal.
  if (!hadKeys) await retransfer();
  // This load follows a running one, and signs with the new keys. Knot before 3.4.8 refuses it for an expired zone.
  else await control.run("zone-reload", zone).catch(retransfer);
}
