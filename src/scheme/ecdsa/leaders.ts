/**
 * @module Subset keys without a dealer. Each is drawn by its leader: the first receiver that may hold it. The one key
 * that t compromised parties lack therefore comes from an honest party.
 */
import { joinSecrets } from "../../base/native/secrets.js";
import { hedgedRandom } from "../../base/native/hedged-random.js";
import type { JointSubsetKeys } from "../elliptic/joint.js";
import type { JointPlan } from "../joint.js";
import { erasedContribution, requireReceiver } from "../joint-plan.js";
import type { EcdsaCurve } from "./curves.js";
import { commitmentLength, excludedSets, maxCompromisedOf } from "./group.js";
import { arithmeticOf } from "./native.js";
import { commitmentLabel, subsetKeyLength } from "./subset-keys.js";

export function ledSubsetKeys(curve: EcdsaCurve): JointSubsetKeys {
  const commitmentTo = (key: Uint8Array): Uint8Array =>
    arithmeticOf(curve).macs(key, 1, commitmentLabel(curve));
  return {
    lead(plan, leader) {
      const random = hedgedRandom(Buffer.from(`subset keys ${leader}`));
      const keys = ledBy(plan, leader).map(() => random(subsetKeyLength));
      let isErased = false;
      return {
        commitments: keys.map(commitmentTo),
        pieceOf(party) {
          if (isErased) throw erasedContribution();
          requireReceiver(plan, party);
          return joinSecrets(heldBy(party, ledBy(plan, leader), keys));
        },
        erase() {
          isErased = true;
          for (const key of keys) key.fill(0);
        },
      };
    },
    isLead,
    recorded: (plan, led) => merge(listSets(plan), (leader, i) => led.get(leader)?.[i]),
    isPiece(plan, leader, party, commitments, piece) {
      const expected = heldBy(party, ledBy(plan, leader), commitments);
      return (
        isLead(plan, leader, commitments) &&
        piece.length === expected.length * subsetKeyLength &&
        expected.every((one, i) => Buffer.compare(commitmentTo(keyAt(piece, i)), one) === 0)
      );
    },
    received(plan, party, pieces) {
      const sets = listSets(plan).filter(({ excluded }) => !excluded.includes(party));
      return merge(sets, (leader, i) => keyAt(pieces.get(leader) ?? new Uint8Array(), i));
    },
  };
}

interface LedSet {
  readonly excluded: readonly number[];
  readonly leader: number;
}

/** The excluded sets with their leaders, in the record's order. There are more than t receivers, so every set has a leader. */
function listSets({ threshold, parties, receivers }: JointPlan): LedSet[] {
  return excludedSets(maxCompromisedOf(threshold), parties).map((excluded) => ({
    excluded,
    leader: receivers.find((one) => !excluded.includes(one)) ?? 0,
  }));
}

function ledBy(plan: JointPlan, party: number): LedSet[] {
  return listSets(plan).filter(({ leader }) => leader === party);
}

function isLead(plan: JointPlan, party: number, commitments: readonly Uint8Array[]): boolean {
  return (
    commitments.length === ledBy(plan, party).length &&
    commitments.every(({ length }) => length === commitmentLength)
  );
}

/** Selects the values whose set does not exclude the party. There is one value for each set. */
function heldBy(
  party: number,
  sets: readonly LedSet[],
  values: readonly Uint8Array[],
): Uint8Array[] {
  return values.filter((_, i) => sets[i]?.excluded.includes(party) === false);
}

/** For each set, the next value of its leader. */
function merge(
  sets: readonly LedSet[],
  valueOf: (leader: number, position: number) => Uint8Array | undefined,
): Uint8Array[] {
  const taken = new Map<number, number>();
  return sets.flatMap(({ leader }) => {
    const position = taken.get(leader) ?? 0;
    taken.set(leader, position + 1);
    return valueOf(leader, position) ?? [];
  });
}

function keyAt(piece: Uint8Array, position: number): Uint8Array {
  return piece.subarray(position * subsetKeyLength, (position + 1) * subsetKeyLength);
}
