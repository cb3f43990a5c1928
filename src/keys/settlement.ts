/**
 * @module Verifies the confirmations and proofs of a dealing. If its public values are consistent and all its parties have proved
 * their shares, they know the key together, even if an attacker wrote the record.
 */
import { unlessRefused } from "../base/errors.js";
import { rsaKeyOf } from "../scheme/rsa/party.js";
import { derivedBase, descendsFrom } from "../scheme/rsa/integer-base.js";
import type { PartyKey } from "../scheme/index.js";
import { fromBase64url } from "../base/util/encoding.js";
import { jointSchemeOf } from "../scheme/party-schemes.js";
import {
  isConfirmable,
  needsResharing,
  receiverNames,
  wasActivated,
  type DealingRecord,
} from "./dealing.js";
import { dnskeyNameOf, isImportedProposal, openProposedKey } from "./group-key.js";
import { contextOf } from "./protocol-hash.js";

export const unprovenAdvice =
  "Do not erase them, because the nodes have not proved their new shares. Check that you ordered the change, and follow docs/keys/keys.md, “Older shares that remain”";

/** A cache of the parties with valid proofs. Each proof replaces the map of proofs, and no other event does. */
const verdicts = new WeakMap<DealingRecord["proofs"], readonly number[]>();

export function confirmationContext({ hash }: DealingRecord, party: number): Uint8Array {
  return contextOf("confirmed", hash, party);
}

/** The nodes that have not confirmed that their shares are on disk, or whose confirmations have invalid proofs. */
export function unconfirmedNodes(dealing: DealingRecord): string[] {
  if (!isConfirmable(dealing)) return [];
  // Rules depend on this list, so it must ignore `share-proved`, which earlier releases skip.
  const parties = needsResharing(dealing) ? listProvenParties(dealing) : [...dealing.confirmed];
  const nodes = parties.map((party) => dealing.parties[party - 1]);
  return receiverNames(dealing).filter((node) => !nodes.includes(node));
}

/**
 * The nodes whose confirmations have invalid proofs. A copied identity key can sign one, and the rules then refuse the
 * node's own report that it lacks the share. So these nodes may have none, although they count as holders.
 *
 * The rules cannot simply refuse such a confirmation. Release 0.3.0 counts it, and may have built later dealings on that.
 */
export function findFalselyConfirmed(dealing: DealingRecord): string[] {
  const { parties, confirmed } = dealing;
  return unconfirmedNodes(dealing).filter((node) => confirmed.has(parties.indexOf(node) + 1));
}

/** Whether the parties prove their shares with `share-proved`. */
export function provesSeparately(dealing: DealingRecord): boolean {
  if (!isConfirmable(dealing) || needsResharing(dealing)) return false;
  return jointSchemeOf(dealing.proposal) !== undefined;
}

/** Whether the dealing has a proof from each party once all have confirmed it. This verifies none of them. */
export function hasProofs(dealing: DealingRecord): boolean {
  const { proofs, parties } = dealing;
  return needsResharing(dealing) || (provesSeparately(dealing) && proofs.size === parties.length);
}

/** The nodes that have not proved their shares. */
export function unprovenNodes(dealing: DealingRecord): string[] {
  const proven = listProvenParties(dealing).map((party) => dealing.parties[party - 1]);
  return receiverNames(dealing).filter((node) => !proven.includes(node));
}

/** Whether a dealing that all its parties have confirmed really holds the key of `earlier`. */
export function isProvenSuccessor(dealing: DealingRecord, earlier: DealingRecord): boolean {
  // Without proofs, one false confirmation suffices: anyone can compute k−1 shares that match a public key.
  if (!hasProofs(dealing)) return false;
  const isSameKey = dnskeyNameOf(dealing.proposal) === dnskeyNameOf(earlier.proposal);
  return isSameKey && hasBindingBase(dealing, earlier) && unprovenNodes(dealing).length === 0;
}

/**
 * Whether the dealing's proofs can show that it has the key of `earlier`. For an imported RSA key, its base must descend from
 * the derived one. Dealers up to release 0.5.0 chose a random base, so that of `earlier` counts too.
 */
export function hasBindingBase(
  { proposal, epoch }: DealingRecord,
  earlier: DealingRecord,
): boolean {
  if (proposal.algorithm !== "rsa" || !isImportedProposal(earlier.proposal)) return true;
  const check = (): boolean => {
    const group = rsaKeyOf(openProposedKey(proposal));
    const old = rsaKeyOf(openProposedKey(earlier.proposal));
    return (
      descendsFrom(group, old.verificationBase, epoch) ||
      descendsFrom(group, derivedBase(old.modulus), epoch)
    );
  };
  return unlessRefused(check) === true;
}

/** Whether `dealing` has replaced `earlier`, and no outstanding confirmation can prove it. The nodes then keep both. */
export function replacesWithoutProofs(dealing: DealingRecord, earlier: DealingRecord): boolean {
  if (!wasActivated(earlier.state) || earlier.epoch >= dealing.epoch) return false;
  const isAwaited = needsResharing(dealing) && unconfirmedNodes(dealing).length > 0;
  return !isAwaited && !isProvenSuccessor(dealing, earlier);
}

function listProvenParties(dealing: DealingRecord): readonly number[] {
  return verdicts.getOrInsertComputed(
    dealing.proofs,
    () => unlessRefused(() => verifyProofs(dealing)) ?? [],
  );
}

function verifyProofs(dealing: DealingRecord): number[] {
  const key = openProposedKey(dealing.proposal);
  if (!key.isSound()) return [];
  return [...dealing.proofs.keys()].filter((party) => hasProved(dealing, key, party));
}

/** Whether the party's proof is valid. `key` has the dealing's public values. */
export function hasProved(dealing: DealingRecord, key: PartyKey, party: number): boolean {
  const proof = fromBase64url(dealing.proofs.get(party) ?? "", "proof");
  return (
    jointSchemeOf(key)?.isShareProof(key, party, proof, confirmationContext(dealing, party)) ===
    true
  );
}
