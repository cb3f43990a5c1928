/**
 * @module Threshold ECDSA behind the `Scheme` interface. It tolerates t compromised parties but
 * needs 2t+1 signers, because multiplying two shared values doubles the degree of the polynomial.
 */
import { HsmError } from "../../errors.js";
import { bytesToNumber, concatBytes, numberToBytes } from "../math/bytes.js";
import { hashLengths } from "../rsa/digest-info.js";
import { type EcdsaCurve, messageOfDigest, requireMessage } from "./curves.js";
import { verifyMessage } from "./verify.js";
import {
  combineEcdsa,
  combineEcdsaInBackground,
  judgeEcdsa,
  type EcdsaAnswer,
  parseEcdsaAnswer,
} from "./answers.js";
import { dealEcdsaKey, type DealtEcdsaKey, recoverEcdsaKey } from "./dealer.js";
import {
  isEcdsaGroupSound,
  maxEcdsaParties,
  maxCompromisedOf,
  type EcdsaGroup,
  parseEcdsaGroup,
} from "./group.js";
import { parseEcdsaShare } from "./share.js";
import { EcdsaSigner } from "./signer.js";
import type {
  Dealt,
  Judgement,
  PublicRecord,
  Scheme,
  Signer,
  SigningInput,
  ThresholdKey,
} from "../scheme.js";

const scheme = "prss";
/** Bytes of the longest digest, SHA-512's. */
const longestDigest = 64;
const digestLengths = new Map<string | undefined, number>(Object.entries(hashLengths));

export function prssOn(curve: EcdsaCurve): Scheme {
  return {
    algorithm: curve.algorithm,
    scheme,
    test: { encoding: "ecdsa", hash: "sha256" },
    maxParties: maxEcdsaParties,
    maxStolen: maxCompromisedOf,
    // An even threshold tolerates no more compromised parties than the odd one below it.
    thresholdFor: (requested) => Math.max(3, requested + ((requested + 1) % 2)),
    open({ threshold, parties, numbers }) {
      const { public: bytes } = numbers;
      const record = bytes instanceof Uint8Array ? bytes : new Uint8Array();
      return new EcdsaKey(parseEcdsaGroup(curve, record, threshold, parties));
    },
    async prepare(_size, onPart) {
      onPart();
      onPart();
      return await Promise.resolve((parties: number, threshold: number) =>
        sealable(dealEcdsaKey(curve, { parties, threshold })),
      );
    },
    /** The private scalar, big-endian. */
    recover(key, secrets) {
      const { group } = ecdsaKeyOf(curve, key);
      const shares = secrets.map((secret) => parseEcdsaShare(secret, group));
      try {
        return numberToBytes(recoverEcdsaKey(group, shares), curve.numberLength);
      } finally {
        for (const share of shares) share.erase();
      }
    },
    deal(whole, parties, threshold) {
      return sealable(dealEcdsaKey(curve, { parties, threshold, secret: bytesToNumber(whole) }));
    },
  };
}

function sealable({ group, shares }: DealtEcdsaKey): Dealt {
  return {
    record: new EcdsaKey(group).record,
    secretOf(party) {
      const share = shares[party - 1];
      if (share === undefined) throw new RangeError(`no party ${party}`);
      // A copy, because the caller erases the result and may call again.
      return Uint8Array.from(share);
    },
  };
}

function ecdsaKeyOf(curve: EcdsaCurve, key: ThresholdKey): EcdsaKey {
  if (key instanceof EcdsaKey && key.group.curve === curve) return key;
  throw new HsmError(
    "ERR_UNSUPPORTED_MECHANISM",
    `expected a ${curve.name} key, not ${key.algorithm}`,
  );
}

/** Shares are bound to one request. Any k shares for that request combine, however many parties it asks. */
export class EcdsaKey implements ThresholdKey {
  readonly algorithm: string;
  readonly scheme: string = scheme;
  readonly group: EcdsaGroup;
  readonly threshold: number;
  readonly parties: number;
  readonly mixesAttempts: boolean = false;
  readonly anyQuorum: boolean = true;
  readonly needsRound: boolean = true;
  readonly price: ThresholdKey["price"];

  constructor(group: EcdsaGroup) {
    this.algorithm = group.curve.algorithm;
    // A larger key has more subset keys to draw from, and more points to interpolate.
    const share = group.curve.price + (group.maxStolen ** 2 - 1) * 0.03;
    this.price = { share, proven: share };
    this.group = group;
    this.threshold = group.threshold;
    this.parties = group.parties;
  }

  /** As X9.62 writes it, uncompressed. */
  get point(): Uint8Array {
    return concatBytes([Uint8Array.of(4), this.group.publicKey]);
  }

  get record(): PublicRecord {
    const { threshold, parties, bytes } = this.group;
    return { algorithm: this.algorithm, scheme, threshold, parties, numbers: { public: bytes } };
  }

  isSound(): boolean {
    return isEcdsaGroupSound(this.group);
  }

  /** Accepts a digest of 1 to 64 bytes. If a hash is named, the length must match it. */
  encode({ encoding, hash, data, salt }: SigningInput): Uint8Array {
    if (encoding !== "ecdsa" || salt !== undefined) {
      throw new HsmError("ERR_UNSUPPORTED_MECHANISM", `unsupported encoding: ${encoding}`);
    }
    const named = digestLengths.get(hash);
    if (hash !== undefined && named === undefined) {
      throw new HsmError("ERR_UNSUPPORTED_MECHANISM", `unsupported hash: ${hash}`);
    }
    const expected = named ?? data.length;
    if (data.length === expected && data.length >= 1 && data.length <= longestDigest) {
      return messageOfDigest(this.group.curve, data);
    }
    const wanted = named === undefined ? `1 to ${longestDigest}` : String(expected);
    const text = `expected a digest of ${wanted} bytes, got ${data.length}`;
    throw new HsmError("ERR_INVALID_ARGUMENT", text);
  }

  requireSignable(...messages: readonly Uint8Array[]): void {
    for (const message of messages) requireMessage(this.group.curve, message);
  }

  verify(message: Uint8Array, signature: Uint8Array): boolean {
    return verifyMessage(this.group.curve, this.group.publicKey, message, signature);
  }

  parseShare(party: number, bytes: Uint8Array): EcdsaAnswer {
    return parseEcdsaAnswer(this.group, party, bytes);
  }

  combineAll(
    messages: readonly Uint8Array[],
    shares: readonly (readonly EcdsaAnswer[])[],
  ): (Uint8Array | undefined)[] {
    return combineEcdsa(this.group, messages, shares);
  }

  combineInBackground(
    messages: readonly Uint8Array[],
    shares: readonly (readonly EcdsaAnswer[])[],
  ): Promise<(Uint8Array | undefined)[]> {
    return combineEcdsaInBackground(this.group, messages, shares);
  }

  judge(message: Uint8Array, shares: readonly EcdsaAnswer[]): Judgement | undefined {
    return judgeEcdsa(this.group, message, shares);
  }

  signer(secret: Uint8Array): Signer {
    return new EcdsaSigner(this.group, parseEcdsaShare(secret, this.group));
  }

  isShareOf(party: number, secret: Uint8Array): boolean {
    const share = parseEcdsaShare(secret, this.group);
    try {
      return share.index === party && share.fitsRecord();
    } finally {
      share.erase();
    }
  }
}
