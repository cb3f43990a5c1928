/**
 * The names of key algorithms on the command line, and the warning about ECDSA keys.
 *
 * @module
 */
import { InvalidArgumentError } from "commander";
import { algorithmName } from "../../dns/names.js";
import { namedCurves } from "../../dns/ecdsa-curves.js";
import type { KeyAlgorithm, KeyInfo } from "../../client/index.js";

/** Includes the DNSSEC mnemonics and numbers. Matching ignores case. */
const names: ReadonlyMap<string, KeyAlgorithm> = new Map([
  ...["rsa", "rsasha256", "rsasha512", "8", "10"].map((name) => [name, "rsa"] as const),
  ...["ed25519", "15"].map((name) => [name, "ed25519"] as const),
  ...namedCurves.flatMap(({ algorithm, name, dnssec }) =>
    [algorithm, name, algorithmName(dnssec), `${dnssec}`].map(
      (one) => [one.toLowerCase(), algorithm] as const,
    ),
  ),
]);

export function parseAlgorithm(text: string): KeyAlgorithm {
  const found = names.get(text.toLowerCase());
  if (found !== undefined) return found;
  throw new InvalidArgumentError(
    "expected rsa, ed25519 (DNSSEC algorithm 15), p256 (13) or p384 (14)",
  );
}

/** The key's type as `thsm key list` shows it. */
export function kindOf({ algorithm, modulusBits }: KeyInfo): string {
  return algorithm === "rsa" ? `rsa${modulusBits}` : algorithm;
}

/** Returns warnings on how many compromised nodes the ECDSA keys among `keys` tolerate, if there are any. */
export function ecdsaWarnings(
  keys: readonly Pick<KeyInfo, "algorithm" | "threshold" | "parties" | "mayBeStolen">[],
): string[] {
  return namedCurves.flatMap((curve) => {
    const limits = keys
      .filter(({ algorithm }) => algorithm === curve.algorithm)
      .map(({ threshold, parties: { length }, mayBeStolen }) => {
        const signers = threshold === length ? `all ${length}` : `${threshold} of its ${length}`;
        const tolerated = `${mayBeStolen} compromised ${mayBeStolen === 1 ? "node" : "nodes"}`;
        return `A ${threshold}-of-${length} ${curve.name} key needs ${signers} nodes to sign, and tolerates only ${tolerated}.`;
      });
    const advice = `The threshold protocol for ${curve.name} is new and has had no external review. For a KSK, use 5 of 7 nodes, or 5 of 5 with a backup if the KSK is offline (docs/concepts.md#choosing-an-algorithm).`;
    return limits.length === 0 ? [] : [...new Set(limits), advice];
  });
}
