/**
 * @module A second scheme, to show what one has to bring: everything is a hash, nothing is secret. As with ECDSA or FROST
 * a share belongs to the request that it answers. Importing it makes it known, here and in a process that is started
 * with `--import`.
 */
import { createHash, randomBytes } from "node:crypto";
import { InvalidSignatureShareError, HsmError } from "../../src/base/errors.js";
import {
  addScheme,
  type Attempt,
  type Judgement,
  type PartyShare,
  type PublicRecord,
  type Scheme,
  type Signer,
  type ThresholdKey,
} from "../../src/scheme/index.js";

const length = 32;
const name = { algorithm: "toy", scheme: "hashes" };

interface ToyShare extends PartyShare {
  readonly value: Uint8Array;
  readonly attempt: Attempt;
}

export const toy: Scheme = {
  ...name,
  test: { encoding: "digest", hash: "sha256" },
  open: (record) => new ToyKey(record),
  async prepare(_size, onPart) {
    onPart();
    onPart();
    return await Promise.resolve((parties: number, threshold: number) => {
      const all = randomBytes(length * parties);
      return {
        record: { ...name, threshold, parties, numbers: { public: all } },
        secretOf: (party) => Uint8Array.from(all.subarray(length * (party - 1), length * party)),
      };
    });
  },
};
addScheme(toy);

export class ToyKey implements ThresholdKey {
  readonly algorithm: string = name.algorithm;
  readonly scheme: string = name.scheme;
  readonly record: PublicRecord;
  readonly threshold: number;
  readonly parties: number;
  readonly mixesAttempts: boolean = false;
  readonly anyQuorum: boolean = false;
  readonly needsRound: boolean = false;
  readonly price: ThresholdKey["price"] = { share: 0.01, proven: 0.01 };
  readonly #secrets: Uint8Array;

  constructor(record: PublicRecord) {
    const { public: secrets } = record.numbers;
    if (!(secrets instanceof Uint8Array) || secrets.length !== length * record.parties) {
      throw new HsmError("ERR_INVALID_MESSAGE", "toy key: numbers out of range");
    }
    this.record = record;
    this.threshold = record.threshold;
    this.parties = record.parties;
    this.#secrets = secrets;
  }

  isSound(): boolean {
    return true;
  }

  encode({ encoding, data }: Parameters<ThresholdKey["encode"]>[0]): Uint8Array {
    if (encoding === "digest") return data;
    throw new HsmError("ERR_UNSUPPORTED_MECHANISM", `no such encoding: ${encoding}`);
  }

  requireSignable(): void {}

  /** Who signed, in answer to what, and a hash of their shares. */
  verify(message: Uint8Array, signature: Uint8Array): boolean {
    const [k, rest] = [this.threshold, Buffer.from(signature)];
    const parties = [...rest.subarray(0, k)];
    const attempt = { request: rest.subarray(k, k + length).toString("hex"), parties };
    const shares = parties.map((party) => shareOf(this.#secretOf(party), message, attempt));
    return Buffer.from(signatureOf(shares, attempt)).equals(rest);
  }

  parseShare(index: number, value: Uint8Array, attempt: Attempt): ToyShare {
    if (value.length === length) return { index, value, attempt };
    throw new InvalidSignatureShareError([index], "toy share is malformed");
  }

  verifyProof(message: Uint8Array, share: ToyShare): boolean {
    return this.#isRight(message, share);
  }

  combineAll(
    messages: readonly Uint8Array[],
    shares: readonly (readonly ToyShare[])[],
  ): (Uint8Array | undefined)[] {
    return messages.map((message, i) => this.judge(message, shares[i] ?? [])?.signature);
  }

  judge(message: Uint8Array, shares: readonly ToyShare[]): Judgement | undefined {
    const right = shares.filter((share) => this.#isRight(message, share));
    const culprits = shares.flatMap((share) => (right.includes(share) ? [] : [share.index]));
    const { attempt } = right[0] ?? {};
    const values = attempt?.parties.flatMap(
      (party) => right.find(({ index }) => index === party)?.value ?? [],
    );
    if (attempt === undefined || values?.length !== this.threshold) {
      const nothing = { signature: undefined, quorum: [], culprits, suspects: [] };
      return culprits.length === 0 ? undefined : nothing;
    }
    const signature = signatureOf(values, attempt);
    return { signature, quorum: [...attempt.parties], culprits, suspects: [] };
  }

  signer(secret: Uint8Array): Signer {
    const own = Uint8Array.from(secret);
    return {
      sign: (messages, attempt) => messages.map((message) => shareOf(own, message, attempt)),
      prove: (message, _context, attempt) => shareOf(own, message, attempt),
      erase: () => void own.fill(0),
    };
  }

  isShareOf(party: number, secret: Uint8Array): boolean {
    return Buffer.from(this.#secretOf(party)).equals(secret);
  }

  #isRight(message: Uint8Array, { index, value, attempt }: ToyShare): boolean {
    return Buffer.from(shareOf(this.#secretOf(index), message, attempt)).equals(value);
  }

  #secretOf(party: number): Uint8Array {
    return this.#secrets.subarray(length * (party - 1), length * party);
  }
}

function shareOf(secret: Uint8Array, message: Uint8Array, attempt: Attempt): Uint8Array {
  const { request, parties } = attempt;
  return hashOf(secret, Buffer.from(request, "hex"), Uint8Array.from(parties), message);
}

function signatureOf(shares: readonly Uint8Array[], { request, parties }: Attempt): Uint8Array {
  return Buffer.concat([Uint8Array.from(parties), Buffer.from(request, "hex"), hashOf(...shares)]);
}

function hashOf(...parts: readonly Uint8Array[]): Uint8Array {
  const hash = createHash("sha256");
  for (const part of parts) hash.update(part);
  return hash.digest();
}
