/** @module How many lost disks a new key survives, the warning if it survives none, and the accepted risks. Pure. */
import { toleratedCompromises } from "../../keys/group-key.js";
import { fewestSurvivors } from "../../keys/survivors.js";
import { schemeOfNew } from "../../scheme/schemes.js";
import type { KeyAlgorithm } from "../../scheme/types.js";
import type { Proposal } from "../../streams/wire/key-event.js";
import type { KeyInfo, RedealWish } from "../api.js";
import { usualThreshold } from "../../scheme/party-schemes.js";

export const riskPage = "docs/keys/keys.md, “Keys that one lost disk would destroy”";

/** `accepted` is the setting `acceptKeyLoss`. It may have the eight digits of an id that status shows. */
export function isLossAccepted(accepted: readonly string[], token: string, keyId = ""): boolean {
  return accepted.some((one) => one === token || (one.length >= 8 && keyId.startsWith(one)));
}

/** What a new key tolerates without a backup. Undefined if this many nodes cannot have such a key. */
export function toleranceOf(
  algorithm: KeyAlgorithm,
  wanted: number,
  nodes: number,
): { threshold: number; disksLost: number; nodesCompromised: number } | undefined {
  const scheme = schemeOfNew(algorithm);
  const threshold = scheme?.thresholdFor?.(wanted) ?? wanted;
  if (scheme === undefined || threshold > nodes || nodes > (scheme.maxParties ?? nodes))
    return undefined;
  const key = { algorithm, scheme: scheme.scheme, threshold };
  const needed = fewestSurvivors(key, nodes);
  return { threshold, disksLost: nodes - needed, nodesCompromised: toleratedCompromises(key) };
}

/** For a key without a backup that is about to get `holders` shares. Undefined if one of them is spare, or if the risk is accepted. */
export function lossWarning(
  { token, label, algorithm, scheme }: Pick<Proposal, "token" | "label" | "algorithm" | "scheme">,
  threshold: number,
  holders: number,
  accepted: readonly string[] = [],
): string | undefined {
  if (
    holders > fewestSurvivors({ algorithm, scheme, threshold }, holders) ||
    isLossAccepted(accepted, token)
  )
    return undefined;
  return `with ${holders} shares and no backup, key ${JSON.stringify(label)} is lost if one node loses its disk. Use more nodes, or back it up (${riskPage})`;
}

/** Undefined unless the redeal takes away the key's last spare share. */
export function spareWarning(
  key: Pick<KeyInfo, "label" | "algorithm" | "threshold" | "parties">,
  { nodes: { length }, threshold }: Omit<RedealWish, "keyId">,
): string | undefined {
  const next = threshold ?? usualThreshold(schemeOfNew(key.algorithm), key.threshold, length);
  if (next !== length || key.threshold === key.parties.length) return undefined;
  return `warning: key ${JSON.stringify(key.label)} goes from ${key.threshold} of ${key.parties.length} to ${next} of ${length}, and will have no spare share: one failed node stops its signing, and one lost disk may destroy it. To avoid that, press Ctrl-C, and choose more --nodes or a lower --threshold`;
}
