/** @module What a party needs of Shoup's RSA signatures, for generated and for imported keys. */
import { HsmError } from "../../base/errors.js";
import type {
  PublicRecord,
  Refresh,
  SchemeName,
  Signer,
  SigningInput,
  PartyKey,
  PartyScheme,
} from "../scheme.js";
import {
  encodings,
  hashes,
  type GroupKey,
  type Sharing,
  type ProofContext,
  type SignatureShare,
} from "../types.js";
import { encodeMessage } from "./emsa.js";
import { groupKeyBytes, parseGroupKey } from "./group-key.js";
import { parseKeyShare, verifyKeyShare } from "./key-share.js";
import { messageRepresentatives } from "./share.js";
import { secretLength } from "./sharing.js";
import { refreshOf } from "./refresh.js";
import { ShareSigner } from "./signer.js";
import { verifyGroupKey } from "./verify-group.js";
import { verifyShareProof } from "./proof.js";

export function schemeNameOf(sharing?: Sharing): SchemeName {
  return { algorithm: "rsa", scheme: sharing === undefined ? "shoup" : `shoup-${sharing}` };
}

export function shoupParty(sharing?: Sharing): PartyScheme & { readonly refresh: Refresh } {
  return {
    ...schemeNameOf(sharing),
    test: { encoding: "pkcs1v15", hash: "sha256" },
    open: (record) => new ShoupPartyKey(groupIn(record, sharing)),
    refresh: refreshOf(rsaKeyOf, recordOf),
  };
}

/** @throws HsmError `ERR_INVALID_MESSAGE` */
export function groupIn(
  { threshold, parties, numbers }: PublicRecord,
  sharing?: Sharing,
): GroupKey {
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
  return parseGroupKey(bytes, sharing);
}

export function recordOf(group: GroupKey): PublicRecord {
  const { threshold, parties, ...numbers } = groupKeyBytes(group);
  return { ...schemeNameOf(group.sharing), threshold, parties, numbers };
}

/** The numbers of a key of this scheme. @throws HsmError `ERR_UNSUPPORTED_MECHANISM` for any other key */
export function rsaKeyOf(key: PartyKey): GroupKey {
  if (key instanceof ShoupPartyKey) return key.group;
  throw new HsmError("ERR_UNSUPPORTED_MECHANISM", `expected an RSA key, not ${key.algorithm}`);
}

/** A share is a function of key, party and message: any k of them combine, whichever attempt they answer. */
export class ShoupPartyKey implements PartyKey {
  readonly algorithm: string;
  readonly scheme: string;
  readonly group: GroupKey;
  readonly threshold: number;
  readonly parties: number;
  readonly mixesAttempts: boolean = true;
  readonly anyQuorum: boolean = true;
  readonly needsRound: boolean = false;
  readonly price: { readonly share: number; readonly proven: number };

  constructor(group: GroupKey) {
    this.group = group;
    const { algorithm, scheme } = schemeNameOf(group.sharing);
    this.algorithm = algorithm;
    this.scheme = scheme;
    this.threshold = group.threshold;
    this.parties = group.parties;
    // Resharing lengthens the exponent.
    const growth = group.reshared === undefined ? 1 : secretLength(group) / group.modulusLength;
    // An exponentiation costs the cube of the modulus' length, and a proof four of them.
    const share = growth * (group.modulusBits / 2048) ** 3;
    this.price = { share, proven: 5 * share };
  }

  get record(): PublicRecord {
    return recordOf(this.group);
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

  verifyProof(
    message: Uint8Array,
    share: SignatureShare,
    proof: Uint8Array,
    context: ProofContext,
  ): boolean {
    return verifyShareProof(this.group, message, share, proof, context);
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
