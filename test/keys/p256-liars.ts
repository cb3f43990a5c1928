/** @module P-256 keys in nodes that lie. */
import { addScheme } from "../../src/scheme/index.js";
import type { EcdsaGroup } from "../../src/scheme/ecdsa/group.js";
import { multiplesOfBase } from "../../src/scheme/ecdsa/points.js";
import { EcdsaKey } from "../../src/scheme/ecdsa/prss.js";
import { prss } from "../support/ecdsa.js";
import type { RoundOpening, Signer, SignerOptions } from "../../src/scheme/scheme.js";
import { p256 } from "../../src/scheme/ecdsa/curves.js";

export type Lie = (signer: Signer) => Pick<Signer, "open"> | Pick<Signer, "sign">;

class LyingKey extends EcdsaKey {
  readonly #lie: Lie;

  constructor(group: EcdsaGroup, lie: Lie) {
    super(group);
    this.#lie = lie;
  }

  override signer(secret: Uint8Array, options?: SignerOptions): Signer {
    const signer = super.signer(secret, options);
    return {
      open: (...given) => signer.open?.(...given) ?? [],
      sign: (...given) => signer.sign(...given),
      erase: () => signer.erase(),
      ...this.#lie(signer),
    };
  }
}

export function lieWith(lie: Lie): void {
  addScheme({
    ...prss,
    open(record) {
      const honest = prss.open(record);
      return honest instanceof EcdsaKey ? new LyingKey(honest.group, lie) : honest;
    },
  });
}

/** Of another nonce. */
export function falseWord({ word, ...rest }: RoundOpening): RoundOpening {
  const [point = new Uint8Array()] = multiplesOfBase(p256, [5n]);
  return { ...rest, word: Buffer.concat([word.subarray(0, 32), point]) };
}

export function falseShare(share: Uint8Array): Uint8Array {
  return share.map((byte, i) => (i === share.length - 1 ? byte ^ 1 : byte));
}
