/** @module Shoup's RSA signatures behind the `Scheme` interface. */
import { HsmError } from "../../errors.js";
import { bytesToNumber, concatBytes, numberToBytes } from "../math/bytes.js";
import { combineAll, verifySignature } from "./combine.js";
import { dealKey, type DealtKey } from "./dealer.js";
import { encodeMessage } from "./emsa.js";
import { groupKeyBytes, parseGroupKey } from "./group-key.js";
import { parseKeyShare, serializeKeyShare, verifyKeyShare } from "./key-share.js";
import { generateSafePrime } from "./primes.js";
import { verifyShareProof } from "./proof.js";
import { findQuorum, type QuorumResult } from "./quorum.js";
import { recoverPrimes } from "./recover.js";
import type {
  Dealt,
  PublicRecord,
  Refresh,
  Scheme,
  SchemeName,
  Signer,
  SigningInput,
  ThresholdKey,
} from "../scheme.js";
import { messageRepresentatives, parseSignatureShare } from "./share.js";
import { provesByOthers, secretLength } from "./sharing.js";
import { refreshOf } from "./refresh.js";
import { ShareSigner } from "./signer.js";
import {
  encodings,
  hashes,
  type GroupKey,
  type ProofContext,
  type Sharing,
  type SignatureShare,
} from "../types.js";
import { verifyGroupKey } from "./verify-group.js";

export function schemeNameOf(sharing?: Sharing): SchemeName {
  return { algorithm: "rsa", scheme: sharing === undefined ? "shoup" : `shoup-${sharing}` };
}

/** The RSA schemes recover and deal synchronously. */
export interface RsaScheme extends Scheme {
  recover(key: ThresholdKey, secrets: readonly Uint8Array[]): Uint8Array;
  deal(whole: Uint8Array, parties: number, threshold: number): Dealt;
  readonly refresh: Refresh;
}

export const shoup: RsaScheme = {
  ...schemeNameOf(),
  test: { encoding: "pkcs1v15", hash: "sha256" },
  open: (record) => openShoupKey(record),
  async prepare(size, onPart) {
    const find = async (bits: number): Promise<bigint> => {
      const prime = await generateSafePrime(bits);
      onPart();
      return prime;
    };
    const [p, q] = await Promise.all([find(Math.ceil(size / 2)), find(Math.floor(size / 2))]);
    return (parties, threshold) => sealable(dealKey({ p, q, parties, threshold }));
  },
  recover(key, secrets) {
    const group = rsaKeyOf(key);
    const shares = secrets.map((secret) => parseKeyShare(secret, group));
    try {
      const { p, q } = recoverPrimes(group, shares);
      const length = Math.ceil(group.modulusLength / 2);
      return concatBytes([numberToBytes(p, length), numberToBytes(q, length)]);
    } finally {
      for (const share of shares) share.erase();
    }
  },
  refresh: refreshOf(rsaKeyOf, (group) => new ShoupKey(group).record),
  /** `whole`: both primes, each in half of the bytes. */
  deal(whole, parties, threshold) {
    const half = whole.length / 2;
    const [p, q] = [whole.subarray(0, half), whole.subarray(half)].map(bytesToNumber);
    return sealable(dealKey({ p: p ?? 0n, q: q ?? 0n, parties, threshold }));
  },
};

/** @throws HsmError `ERR_INVALID_MESSAGE` */
export function openShoupKey(
  { threshold, parties, numbers }: PublicRecord,
  sharing?: Sharing,
): ShoupKey {
  const { modulus, publicExponent, verificationBase, verificationKeys, verificationRoot } = numbers;
  const bytes = {
    modulus: bytesOrEmpty(modulus),
    publicExponent: bytesOrEmpty(publicExponent),
    threshold,
    parties,
    verificationBase: bytesOrEmpty(verificationBase),
    verificationKeys: verificationKeys instanceof Uint8Array ? [] : (verificationKeys ?? []),
    ...(verificationRoot === undefined ? {} : { verificationRoot: bytesOrEmpty(verificationRoot) }),
    ...(numbers["public"] === undefined ? {} : { public: bytesOrEmpty(numbers["public"]) }),
  };
  return new ShoupKey(parseGroupKey(bytes, sharing));
}

/** Adapts a dealt RSA key to the scheme-independent interface. */
export function sealable({ group, shares }: DealtKey): Dealt {
  return {
    record: new ShoupKey(group).record,
    secretOf(party) {
      const share = shares[party - 1];
      if (share === undefined) throw new RangeError(`no party ${party}`);
      return serializeKeyShare(share, group);
    },
  };
}

/** The numbers of a key of this scheme. @throws HsmError `ERR_UNSUPPORTED_MECHANISM` for any other key */
export function rsaKeyOf(key: ThresholdKey): GroupKey {
  if (key instanceof ShoupKey) return key.group;
  throw new HsmError("ERR_UNSUPPORTED_MECHANISM", `expected an RSA key, not ${key.algorithm}`);
}

/** A share is a function of key, party and message: any k of them combine, whichever attempt they answer. */
export class ShoupKey implements ThresholdKey {
  readonly algorithm: string;
  readonly scheme: string;
  readonly group: GroupKey;
  readonly threshold: number;
  readonly parties: number;
  readonly mixesAttempts: boolean = true;
  readonly anyQuorum: boolean = true;
  readonly needsRound: boolean = false;
  readonly price: { readonly share: number; readonly proven: number };
  readonly provesByOthers: boolean;

  constructor(group: GroupKey) {
    this.group = group;
    const { algorithm, scheme } = schemeNameOf(group.sharing);
    this.algorithm = algorithm;
    this.scheme = scheme;
    this.provesByOthers = provesByOthers(group);
    this.threshold = group.threshold;
    this.parties = group.parties;
    // Resharing lengthens the exponent.
    const growth = group.reshared === undefined ? 1 : secretLength(group) / group.modulusLength;
    // An exponentiation costs the cube of the modulus' length, and a proof four of them.
    const share = growth * (group.modulusBits / 2048) ** 3;
    this.price = { share, proven: 5 * share };
  }

  get record(): PublicRecord {
    const { threshold, parties, ...numbers } = groupKeyBytes(this.group);
    return { ...schemeNameOf(this.group.sharing), threshold, parties, numbers };
  }

  isSound(): boolean {
    return verifyGroupKey(this.group);
  }

  encode({ encoding, hash, data, salt }: SigningInput): Uint8Array {
    return encodeMessage(this.group, {
      encoding: named(encodings, encoding, "encoding"),
      ...(hash === undefined ? {} : { hash: named(hashes, hash, "hash") }),
      data,
      ...(salt === undefined ? {} : { salt }),
    });
  }

  requireSignable(...messages: readonly Uint8Array[]): void {
    messageRepresentatives(this.group, messages);
  }

  verify(message: Uint8Array, signature: Uint8Array): boolean {
    return verifySignature(this.group, message, signature);
  }

  parseShare(party: number, bytes: Uint8Array): SignatureShare {
    return parseSignatureShare(this.group, party, bytes);
  }

  verifyProof(
    message: Uint8Array,
    share: SignatureShare,
    proof: Uint8Array,
    context: ProofContext,
  ): boolean {
    return verifyShareProof(this.group, message, share, proof, context);
  }

  combineAll(
    messages: readonly Uint8Array[],
    shares: readonly (readonly SignatureShare[])[],
  ): (Uint8Array | undefined)[] {
    return combineAll(this.group, messages, shares);
  }

  judge(message: Uint8Array, shares: readonly SignatureShare[]): QuorumResult | undefined {
    return findQuorum(this.group, message, shares);
  }

  signer(secret: Uint8Array): Signer {
    const share = parseKeyShare(secret, this.group);
    const signer = new ShareSigner(this.group, share);
    return {
      sign: (messages) => signer.signAll(messages),
      prove: (message, context) => signer.prove(message, context),
      erase() {
        signer.erase();
        share.erase();
      },
    };
  }

  isShareOf(party: number, secret: Uint8Array): boolean {
    const share = parseKeyShare(secret, this.group);
    try {
      return share.index === party && verifyKeyShare(this.group, share);
    } finally {
      share.erase();
    }
  }
}

function named<T extends string>(all: readonly T[], wanted: string, what: string): T {
  const known = all.find((text) => text === wanted);
  if (known !== undefined) return known;
  throw new HsmError("ERR_UNSUPPORTED_MECHANISM", `unsupported ${what}: ${wanted}`);
}

/** A missing field becomes empty, and then fails its range check. */
function bytesOrEmpty(number: PublicRecord["numbers"][string] | undefined): Uint8Array {
  return number instanceof Uint8Array ? number : new Uint8Array();
}
