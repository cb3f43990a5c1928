/** @module What `thsm status` reports on keys that the nodes generate or reshare. Pure. */
import { unlessRefused } from "../../errors.js";
import { needsResharing, receiverNames, type DealingRecord } from "../../keys/dealing.js";
import { needsGuard } from "../../keys/guard-record.js";
import type { KeyRecord } from "../../keys/key-record.js";
import { unconfirmedNodes } from "../../keys/settlement.js";
import { findingsByKeys, type StatusFinding } from "../findings.js";
import { jointSchemeOf } from "../../scheme/party-schemes.js";
import { thresholdKeyOf } from "../../keys/threshold-key.js";

/** Proofs are slow to verify, so only those of the newest keys are: their DS records may not be published yet. */
const verifiedKeys = 8;
const fewResharings = 2;

/** Puts the records of the keys whose proofs are verified in place of their outlines. */
export function withNewestProofs(
  outlines: readonly KeyRecord[],
  recordOf: (keyId: string) => KeyRecord | undefined,
): KeyRecord[] {
  const newest = new Set(outlines.filter(isGenerated).slice(-verifiedKeys));
  return outlines.map((one) => (newest.has(one) ? recordOf(one.keyId) : undefined) ?? one);
}

function isJoint({ state, dealing }: KeyRecord): boolean {
  return state === "active" && needsResharing(dealing);
}

function isGenerated(record: KeyRecord): boolean {
  const { kind, protocol } = record.dealing;
  return isJoint(record) && kind === "generation" && protocol === "joint" && !record.owner;
}

export function findingsOfJointKeys(records: readonly KeyRecord[]): StatusFinding[] {
  const [joint, generated] = [records.filter(isJoint), records.filter(isGenerated)];
  const newest = new Set(generated.slice(-verifiedKeys));
  return [
    ...findingsByKeys("key-unconfirmed", generated, (record) => {
      const nodes = (newest.has(record) ? unconfirmedNodes : silentNodes)(record.dealing);
      if (nodes.length === 0) return undefined;
      return `: ${nodes.join(", ")} has not confirmed its share, so do not publish a DS record yet. Start that node. If it is running, see docs/keys/keys.md, “Replace a lost share”`;
    }),
    ...findingsByKeys("resharing-limit", joint, limitText),
  ];
}

function silentNodes(dealing: DealingRecord): string[] {
  const { confirmed, parties } = dealing;
  return receiverNames(dealing).filter((node) => !confirmed.has(parties.indexOf(node) + 1));
}

function limitText(record: KeyRecord): string | undefined {
  const { proposal } = record;
  // An RSA key has this field only after a resharing. Most keys can skip the slow computation.
  if (proposal.public === undefined) return undefined;
  const left = unlessRefused(() =>
    jointSchemeOf(proposal)?.resharingsLeft?.(thresholdKeyOf(proposal)),
  );
  if (left === undefined || left > fewResharings) return undefined;
  const text = `: the shares grow with each resharing, and allow ${left} more. Roll the key over`;
  return needsGuard(record)
    ? text
    : `${text}, or shorten them with thsm key redeal KEY --dealer, which reconstructs the key on that machine`;
}
