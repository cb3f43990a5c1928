/**
 * @module Threshold ECDSA over P-256 behind the `Scheme` interface. It tolerates t compromised parties but
 * needs 2t+1 signers, because multiplying two shared values doubles the degree of the polynomial.
 */
import { HsmError } from "../../errors.js";
import { bytesToNumber, concatBytes, numberToBytes } from "../math/bytes.js";
import { hashLengths } from "../rsa/digest-info.js";
import { messageOfDigest, numberOfMessage, verifyNumbers } from "./ecdsa.js";
import { combineP256, judgeP256, type P256Answer, parseP256Answer } from "./answers.js";
import { dealP256Key, type DealtP256Key, recoverP256Key } from "./dealer.js";
import {
  fitsRecord,
  isP256GroupSound,
  maxP256Parties,
  maxCompromisedOf,
  type P256Group,
  parseP256Group,
  parseP256Share,
} from "./group.js";
import { numberLength, pointLength } from "./points.js";
import { P256Signer } from "./signer.js";
import type {
  Dealt,
  Judgement,
  PublicRecord,
  Scheme,
  SchemeName,
  Signer,
  SigningInput,
  ThresholdKey,
} from "../scheme.js";

const name: SchemeName = { algorithm: "p256", scheme: "prss" };
/** Bytes of the longest digest, SHA-512's. */
const longestDigest = 64;

export const prss: Scheme = {
  ...name,
  test: { encoding: "ecdsa", hash: "sha256" },
  maxParties: maxP256Parties,
  maxStolen: maxCompromisedOf,
  // An even threshold tolerates no more compromised parties than the odd one below it.
  thresholdFor: (requested) => Math.max(3, requested + ((requested + 1) % 2)),
  open({ threshold, parties, numbers }) {
    const { public: bytes } = numbers;
    const record = bytes instanceof Uint8Array ? bytes : new Uint8Array();
    return new P256Key(parseP256Group(record, threshold, parties));
  },
  async prepare(_size, onPart) {
    onPart();
    onPart();
    return await Promise.resolve((parties: number, threshold: number) =>
      sealable(dealP256Key({ parties, threshold })),
    );
  },
  /** 32 bytes, big-endian. */
  recover(key, secrets) {
    const { group } = p256KeyOf(key);
    const shares = secrets.map((secret) => parseP256Share(secret, group));
    try {
      return numberToBytes(recoverP256Key(group, shares), numberLength);
    } finally {
      for (const share of shares) share.erase();
    }
  },
  deal(whole, parties, threshold) {
    return sealable(dealP256Key({ parties, threshold, secret: bytesToNumber(whole) }));
  },
};

function sealable({ group, shares }: DealtP256Key): Dealt {
  return {
    record: new P256Key(group).record,
    secretOf(party) {
      const share = shares[party - 1];
      if (share === undefined) throw new RangeError(`no party ${party}`);
      // A copy, because the caller erases the result and may call again.
      return Uint8Array.from(share);
    },
  };
}

function p256KeyOf(key: ThresholdKey): P256Key {
  if (key instanceof P256Key) return key;
  throw new HsmError("ERR_UNSUPPORTED_MECHANISM", `expected a P-256 key, not ${key.algorithm}`);
}

/** Shares are bound to one request. Any k shares for that request combine, however many parties it asks. */
export class P256Key implements ThresholdKey {
  readonly algorithm: string = name.algorithm;
  readonly scheme: string = name.scheme;
  readonly group: P256Group;
  readonly threshold: number;
  readonly parties: number;
  readonly mixesAttempts: boolean = false;
  readonly anyQuorum: boolean = true;
  readonly needsRound: boolean = true;
  readonly price: ThresholdKey["price"] = { share: 0.05, proven: 0.05 };

  constructor(group: P256Group) {
    this.group = group;
    this.threshold = group.threshold;
    this.parties = group.parties;
  }

  /** As X9.62 writes it, uncompressed. */
  get point(): Uint8Array {
    return concatBytes([Uint8Array.of(4), this.group.bytes.subarray(0, pointLength)]);
  }

  get record(): PublicRecord {
    const { threshold, parties, bytes } = this.group;
    return { ...name, threshold, parties, numbers: { public: bytes } };
  }

  isSound(): boolean {
    return isP256GroupSound(this.group);
  }

  /** Accepts a digest of 1 to 64 bytes. If a hash is named, the length must match it. */
  encode({ encoding, hash, data, salt }: SigningInput): Uint8Array {
    if (encoding !== "ecdsa" || salt !== undefined) {
      throw new HsmError("ERR_UNSUPPORTED_MECHANISM", `unsupported encoding: ${encoding}`);
    }
    const named = Object.entries(hashLengths).find(([known]) => known === hash);
    if (hash !== undefined && named === undefined) {
      throw new HsmError("ERR_UNSUPPORTED_MECHANISM", `unsupported hash: ${hash}`);
    }
    const expected = named?.[1] ?? data.length;
    if (data.length === expected && data.length >= 1 && data.length <= longestDigest) {
      return messageOfDigest(data);
    }
    const wanted = named === undefined ? `1 to ${longestDigest}` : String(expected);
    const text = `expected a digest of ${wanted} bytes, got ${data.length}`;
    throw new HsmError("ERR_INVALID_ARGUMENT", text);
  }

  requireSignable(...messages: readonly Uint8Array[]): void {
    for (const message of messages) numberOfMessage(message);
  }

  verify(message: Uint8Array, signature: Uint8Array): boolean {
    const number = numberOfMessage(message);
    return verifyNumbers(this.group.publicKey, [{ number, signature }])[0] === true;
  }

  parseShare(party: number, bytes: Uint8Array): P256Answer {
    return parseP256Answer(this.group, party, bytes);
  }

  combineAll(
    messages: readonly Uint8Array[],
    shares: readonly (readonly P256Answer[])[],
  ): (Uint8Array | undefined)[] {
    return combineP256(this.group, messages, shares);
  }

  judge(message: Uint8Array, shares: readonly P256Answer[]): Judgement | undefined {
    return judgeP256(this.group, message, shares);
  }

  signer(secret: Uint8Array): Signer {
    return new P256Signer(this.group, parseP256Share(secret, this.group));
  }

  isShareOf(party: number, secret: Uint8Array): boolean {
    const share = parseP256Share(secret, this.group);
    try {
      return share.index === party && fitsRecord(this.group, share);
    } finally {
      share.erase();
    }
  }
}
