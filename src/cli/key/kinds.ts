/**
 * The names of key algorithms on the command line, and the warning about P-256 keys.
 *
 * @module
 */
import { InvalidArgumentError } from "commander";
import type { KeyAlgorithm, KeyInfo } from "../../client/index.js";

/** Includes the DNSSEC mnemonics and numbers. Matching ignores case. */
const names: ReadonlyMap<string, KeyAlgorithm> = new Map([
  ...["rsa", "rsasha256", "rsasha512", "8", "10"].map((name) => [name, "rsa"] as const),
  ...["ed25519", "15"].map((name) => [name, "ed25519"] as const),
  ...["p256", "p-256", "ecdsap256sha256", "13"].map((name) => [name, "p256"] as const),
]);

const p256Advice =
  "The threshold protocol for P-256 is new and has had no external review. Use RSA or Ed25519 for a KSK.";

export function parseAlgorithm(text: string): KeyAlgorithm {
  const found = names.get(text.toLowerCase());
  if (found !== undefined) return found;
  throw new InvalidArgumentError("expected rsa, ed25519 (DNSSEC algorithm 15) or p256 (13)");
}

/** The key's type as `thsm key list` shows it. */
export function kindOf({ algorithm, modulusBits }: KeyInfo): string {
  return algorithm === "rsa" ? `rsa${modulusBits}` : algorithm;
}

/** Returns warnings on how many compromised nodes the P-256 keys among `keys` tolerate, if there are any. */
export function p256Warnings(
  keys: readonly Pick<KeyInfo, "algorithm" | "threshold" | "parties" | "mayBeStolen">[],
): string[] {
  const limits = keys
    .filter(({ algorithm }) => algorithm === "p256")
    .map(({ threshold, parties: { length }, mayBeStolen }) => {
      const signers = threshold === length ? `all ${length}` : `${threshold} of its ${length}`;
      const tolerated = `${mayBeStolen} compromised ${mayBeStolen === 1 ? "node" : "nodes"}`;
      return `A ${threshold}-of-${length} P-256 key needs ${signers} nodes to sign, and tolerates only ${tolerated}.`;
    });
  return limits.length === 0 ? [] : [...new Set(limits), p256Advice];
}
