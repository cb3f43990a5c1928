/** @module What a party needs of threshold ECDSA: checking its share, and signing. */
import { HsmError } from "../../base/errors.js";
import { concatBytes } from "../math/bytes.js";
import { hashLengths } from "../rsa/digest-info.js";
import type {
  PublicRecord,
  Signer,
  SignerOptions,
  SigningInput,
  ThresholdKey,
  PartyKey,
  PartyScheme,
} from "../scheme.js";
import { type EcdsaCurve, messageOfDigest, requireMessage } from "./curves.js";
import {
  isEcdsaGroupSound,
  maxEcdsaParties,
  maxCompromisedOf,
  type EcdsaGroup,
  parseEcdsaGroup,
} from "./group.js";
import { parseEcdsaShare } from "./share.js";
import { EcdsaSigner } from "./signer.js";

export const scheme = "prss";

/** Bytes of the longest digest, SHA-512's. */
const longestDigest = 64;

const digestLengths = new Map<string | undefined, number>(Object.entries(hashLengths));

export function prssPartyOn(curve: EcdsaCurve): PartyScheme {
  return {
    algorithm: curve.algorithm,
    scheme,
    test: { encoding: "ecdsa", hash: "sha256" },
    maxParties: maxEcdsaParties,
    maxStolen: maxCompromisedOf,
    // An even threshold tolerates no more compromised parties than the odd one below it.
    thresholdFor: (requested) => Math.max(3, requested + ((requested + 1) % 2)),
    open: (record) => new EcdsaPartyKey(groupIn(curve, record)),
  };
}

/** @throws HsmError `ERR_INVALID_MESSAGE` */
export function groupIn(
  curve: EcdsaCurve,
  { threshold, parties, numbers }: PublicRecord,
): EcdsaGroup {
  const { public: bytes } = numbers;
  const record = bytes instanceof Uint8Array ? bytes : new Uint8Array();
  return parseEcdsaGroup(curve, record, threshold, parties);
}

/** Shares are bound to one request. Any k shares for that request combine, however many parties it asks. */
export class EcdsaPartyKey implements PartyKey {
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

  signer(secret: Uint8Array, options: SignerOptions = { roundTags: false }): Signer {
    return new EcdsaSigner(this.group, parseEcdsaShare(secret, this.group), options);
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
