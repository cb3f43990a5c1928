/** @module P-256 keys in nodes that lie. */
import { addScheme } from "../../src/scheme/index.js";
import type { P256Group } from "../../src/scheme/p256/group.js";
import { multiplesOfBase } from "../../src/scheme/p256/points.js";
import { P256Key, prss } from "../../src/scheme/p256/prss.js";
import type { RoundOpening, Signer } from "../../src/scheme/scheme.js";

export type Lie = (signer: Signer) => Pick<Signer, "open"> | Pick<Signer, "sign">;

class LyingKey extends P256Key {
  readonly #lie: Lie;

  constructor(group: P256Group, lie: Lie) {
    super(group);
    this.#lie = lie;
  }

  override signer(secret: Uint8Array): Signer {
    const signer = super.signer(secret);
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
      return honest instanceof P256Key ? new LyingKey(honest.group, lie) : honest;
    },
  });
}

/** Of another nonce. */
export function falseWord({ word, ...rest }: RoundOpening): RoundOpening {
  const [point = new Uint8Array()] = multiplesOfBase([5n]);
  return { ...rest, word: Buffer.concat([word.subarray(0, 32), point]) };
}

export function falseShare(share: Uint8Array): Uint8Array {
  return share.map((byte, i) => (i === share.length - 1 ? byte ^ 1 : byte));
}
