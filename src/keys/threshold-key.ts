/** @module Opens a recorded key for verifying and combining, which clients and auditors do, and nodes do not. */
import { openKey, type ThresholdKey } from "../scheme/index.js";
import type { Proposal } from "../streams/wire/key-event.js";
import { readPublicRecord } from "./group-key.js";

/** Cache the result. @throws as `openProposedKey` */
export function thresholdKeyOf(proposal: Proposal): ThresholdKey {
  return openKey(readPublicRecord(proposal));
}

const opened = new WeakMap<Proposal, ThresholdKey>();

/** As `thresholdKeyOf`, but the result lasts as long as the key's record stays unpacked. */
export function openCachedKey(proposal: Proposal): ThresholdKey {
  return opened.getOrInsertComputed(proposal, thresholdKeyOf);
}
