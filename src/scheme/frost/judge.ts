/**
 * @module Finds invalid signature shares by verifying each against the commitments that it carries (RFC 9591,
 * section 5.4). A malformed commitment also invalidates a share, because no honest party signs with one.
 */
import { basePoint, groupOrder, type Points } from "./edwards.js";
import {
  bindingFactors,
  bindingOf,
  challenge,
  hidingOf,
  scalarOf,
  weight,
  type FrostGroup,
  type FrostShare,
} from "./attempt.js";
import { availablePoints } from "./arithmetic.js";

/** Derived from one list of commitments: each party's D_j + ρ_j·E_j, and their sum R. */
interface View {
  readonly parts: readonly Uint8Array[];
  readonly commitment: Uint8Array;
}

export function invalidShares(
  group: FrostGroup,
  message: Uint8Array,
  shares: readonly FrostShare[],
  points: Points = availablePoints(),
): FrostShare[] {
  // Unless a party misbehaves, all shares carry the same commitments.
  const views = new Map<string, View | undefined>();
  return shares.filter((share) => {
    const name = Buffer.concat(share.words).toString("base64url");
    if (!views.has(name)) views.set(name, deriveView(points, group, message, share));
    const view = views.get(name);
    return view === undefined || !isValidShare(points, group, message, share, view);
  });
}

/** Derives the view from a share's commitments. Undefined if one is invalid. */
function deriveView(
  points: Points,
  group: FrostGroup,
  message: Uint8Array,
  { signers, words }: FrostShare,
): View | undefined {
  const factors = bindingFactors(group, message, signers, words);
  const parts = words.flatMap((nonceCommitment, i) => {
    const hiding = hidingOf(nonceCommitment);
    const rest = points.multiply(scalarOf(factors[i] ?? 0n), bindingOf(nonceCommitment));
    return rest !== undefined && points.isGenerator(hiding) ? [points.add(hiding, rest)] : [];
  });
  const [first, ...others] = parts;
  if (first === undefined || parts.length < words.length) return undefined;
  return { parts, commitment: others.reduce((sum, one) => points.add(sum, one), first) };
}

/** z_i·B = D_i + ρ_i·E_i + λ_i·c·Y_i */
function isValidShare(
  points: Points,
  group: FrostGroup,
  message: Uint8Array,
  { index, commitment, response, signers }: FrostShare,
  view: View,
): boolean {
  const own = view.parts[signers.indexOf(index)];
  const key = group.verificationKeys[index - 1];
  if (own === undefined || key === undefined) return false;
  if (Buffer.compare(commitment, view.commitment) !== 0) return false;
  const factor = (challenge(group, commitment, message) * weight(signers, index)) % groupOrder;
  const given = points.multiply(scalarOf(response), basePoint);
  const rest = points.multiply(scalarOf(factor), key);
  if (given === undefined || rest === undefined) return false;
  return Buffer.compare(given, points.add(own, rest)) === 0;
}
