/**
 * @module Shared types and constants, in the notation of Shoup, "Practical Threshold Signatures", EUROCRYPT
 * 2000, protocol 1. Numbers are `bigint` internally, and big-endian bytes as long as the modulus externally.
 */

/** The usual bits of N. Zone signing keys of 1024 bits exist. */
export const modulusSizes: readonly number[] = [1024, 2048, 3072, 4096];
export const minModulusBits = 1024;
export const maxModulusBits = 4096;

/** e of every generated key. The scheme requires a prime above n. */
export const publicExponent = 65537n;

/** Kinds of keys. Each has one scheme for new keys (`schemes.ts`), and may have others. */
export const keyAlgorithms = ["rsa", "ed25519", "p256", "p384"] as const;
export type KeyAlgorithm = (typeof keyAlgorithms)[number];

/**
 * How data becomes the signed message. For RSA, see RFC 8017 section 9. "decrypt" is a raw block that holds a
 * blinded ciphertext. "checkpoint" is "pkcs1v15" with SHA-256, over a checkpoint that the nodes have signed
 * themselves. Both have their own names so that policies and the audit log can distinguish them. "eddsa" takes
 * the whole message (RFC 8032). "ecdsa" takes a digest of any hash, named or not, and truncates it (RFC 6979
 * section 2.3.2).
 */
export const encodings = [
  "pkcs1v15",
  "pss",
  "pkcs1v15-opaque",
  "raw",
  "decrypt",
  "checkpoint",
  "eddsa",
  "ecdsa",
] as const;
export type Encoding = (typeof encodings)[number];

/** The encodings that each algorithm supports. */
export const encodingsOf: Readonly<Record<KeyAlgorithm, readonly Encoding[]>> = {
  rsa: ["pkcs1v15", "pss", "pkcs1v15-opaque", "raw", "decrypt", "checkpoint"],
  ed25519: ["eddsa"],
  p256: ["ecdsa"],
  p384: ["ecdsa"],
};

export const hashes = ["sha1", "sha224", "sha256", "sha384", "sha512"] as const;
export type Hash = (typeof hashes)[number];

/** Gives `length` uniformly random bytes in a buffer that the caller may overwrite. */
export type RandomSource = (length: number) => Uint8Array;

/** An RSA public key with numbers instead of bytes. Public. */
export interface RsaPublicKey {
  /** N, whose first byte is not zero. */
  readonly modulus: bigint;
  /** The length of N in bytes, and of every encoded value modulo N. */
  readonly modulusLength: number;
  readonly publicExponent: bigint;
}

/**
 * The public values of a dealt RSA key. Only the parser, the dealers and a refresh create one, and it is
 * frozen, so its ranges can be relied on. Keep one object per key: caches (OpenSSL contexts, quorum exponents)
 * are keyed by it.
 */
export interface GroupKey extends RsaPublicKey {
  readonly modulusBits: number;
  /** k: how many signature shares make a signature, n/2 < k <= n. */
  readonly threshold: number;
  /** n: how many key shares were dealt. */
  readonly parties: number;
  /** v, a random square modulo N. */
  readonly verificationBase: bigint;
  /** v_i = v^{s_i} mod N; party i is at index i-1. */
  readonly verificationKeys: readonly bigint[];
  /** How the parties share d. Absent: modulo m, as in the paper, which takes safe primes; else see `sharing.ts`. */
  readonly sharing?: Sharing;
  /** u, with v = u². Present once the shares have been refreshed (`rsa/refresh.ts`), which makes them longer. */
  readonly verificationRoot?: bigint;
  /** Present once the nodes have reshared the key (`rsa/reshared.ts`). Such a key has no `verificationRoot`. */
  readonly reshared?: {
    /** K: the shares interpolate to K·d. */
    readonly multiplier: bigint;
    /** L: every share is below it. */
    readonly limit: bigint;
    /** θ: bounds the sum of the dealers' constant terms, without their signs, in the last resharing. */
    readonly spread: bigint;
  };
}

export type Reshared = NonNullable<GroupKey["reshared"]>;

/** n!·d is shared over the integers: for imported keys, whose primes need not be safe. */
export type Sharing = "integers";

/** An RSA private key that was made elsewhere. Secret. */
export interface RsaPrivateKey {
  readonly p: bigint;
  readonly q: bigint;
  readonly publicExponent: bigint;
}

/** A `GroupKey` in bytes, as it travels in a key's `proposed` event. Public. */
export interface GroupKeyBytes {
  readonly modulus: Uint8Array;
  /** No leading zeros. */
  readonly publicExponent: Uint8Array;
  readonly threshold: number;
  readonly parties: number;
  readonly verificationBase: Uint8Array;
  readonly verificationKeys: readonly Uint8Array[];
  /** The square root of the verification base. Only a refreshed key has it. */
  readonly verificationRoot?: Uint8Array;
  /** K, L and θ, of reshared keys only. */
  readonly public?: Uint8Array;
}

/**
 * One party's answer to one encoded message, in range (`parseSignatureShare`), not yet proven right.
 * `value` is the smaller of ±x_i: 1 < value <= (N-1)/2. Public.
 */
export interface SignatureShare {
  readonly index: number;
  readonly value: bigint;
}

/** What a share proof is bound to beside the numbers. Public. */
export interface ProofContext {
  readonly keyId: string;
  /** 0 … 2^32-1. */
  readonly epoch: number;
}
