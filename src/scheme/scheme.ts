/**
 * @module What a threshold scheme is to nodes, clients and auditors. They ask a key what they want of it, in bytes, and
 * the key knows how its scheme does that: nobody above this folder reads its numbers.
 */
import type { QuorumResult } from "./rsa/quorum.js";
import type { ProofContext } from "./types.js";

/** How a key signs: the two names that its proposal and every request for it have. */
export interface SchemeName {
  readonly algorithm: string;
  readonly scheme: string;
}

/** A dealt key's public record in plain values, which may go to another thread. */
export interface PublicRecord extends SchemeName {
  /** k: how many parties' shares make a signature. */
  readonly threshold: number;
  /** n: how many parties have a share of the key. */
  readonly parties: number;
  /** By their names in the proposal; a list has one a party. */
  readonly numbers: Readonly<Record<string, Uint8Array | readonly Uint8Array[]>>;
}

/** One of a request's inputs. */
export interface SigningInput {
  readonly encoding: string;
  readonly hash?: string;
  readonly data: Uint8Array;
  readonly salt?: Uint8Array;
}

/** The request that a share answers. */
export interface Attempt {
  /** Hash of its message: no two requests have the same. */
  readonly request: string;
  /** Whom it asks, ascending. */
  readonly parties: readonly number[];
}

/**
 * With some schemes parties speak to each other before they sign. Each that is asked says one word an input, once it has
 * read the stored request, and signs when it has the words of all whom the request asks: a round. This is what a party
 * begins an input with.
 */
export interface RoundOpening {
  /** For the other parties. Public. */
  readonly word: Uint8Array;
  /** What the party needs again to sign, in shared memory: whoever keeps it overwrites it. Secret. */
  readonly secret: Uint8Array;
}

/** One input's round at its end, as a party knows it. */
export interface Round extends Pick<RoundOpening, "secret"> {
  /**
   * One of each party of the attempt, in its order; this party's own is among them. Empty for one that said nothing, where
   * any quorum will do.
   */
  readonly words: readonly Uint8Array[];
}

/** One party's answer to one input: well formed, and not yet proven right. */
export interface PartyShare {
  readonly index: number;
}

/** What shares tell. All lists are party indices, ascending. */
export interface Judgement extends Omit<QuorumResult, "signature"> {
  /** Undefined when no shares make one, though some are known to be wrong. */
  readonly signature: Uint8Array | undefined;
}

/** What everybody may know of a dealt key, and can do with it. Keep one object per dealing: what is computed for it is found by it. */
export interface ThresholdKey extends Omit<PublicRecord, "numbers"> {
  readonly record: PublicRecord;
  /**
   * May answers to several attempts be combined? If not, who is late, refuses or lies costs a new attempt from the start,
   * and a party gives other shares of the same inputs each time.
   */
  readonly mixesAttempts: boolean;
  /**
   * Do the answers of any k make a signature, however many parties the request asks? Else it asks k, and takes them all.
   * With more than k answers liars are found at once.
   */
  readonly anyQuorum: boolean;
  /** Do parties speak to each other before they sign (`Signer.open`)? */
  readonly needsRound: boolean;
  /** Processor time of one share, alone and with its proof: 1 is a share of an RSA key of 2048 bits. */
  readonly price: { readonly share: number; readonly proven: number };
  /**
   * An elliptic key's public key, as its standard writes it: 32 bytes of RFC 8032, or 65 of X9.62, uncompressed. An RSA
   * key's numbers stand in its record under their names.
   */
  readonly point?: Uint8Array;
  /**
   * False where somebody may know what the key was made of: there a share that does not go with other parties' makes its
   * party a suspect, and no culprit. Absent: true.
   */
  readonly provesByOthers?: boolean;

  /** Whether the shares of a dealing with this record can go together. Costs as much as many signatures: for a new key, once. */
  isSound(): boolean;
  /** What is signed of an input. @throws HsmError `ERR_UNSUPPORTED_MECHANISM`, `ERR_INVALID_ARGUMENT` */
  encode(input: SigningInput): Uint8Array;
  /**
   * Several together may cost little more than one.
   * @throws HsmError `ERR_INVALID_ARGUMENT` for a message that has no signature, or no right shares
   */
  requireSignable(...messages: readonly Uint8Array[]): void;
  /** Whether the signature is the message's. Takes any bytes. */
  verify(message: Uint8Array, signature: Uint8Array): boolean;

  /** @throws HsmError `ERR_INVALID_SIGNATURE_SHARE` for bytes that are no share */
  parseShare(party: number, bytes: Uint8Array, attempt: Attempt): PartyShare;
  /**
   * Whether `proof` shows that the share is right. Takes any bytes. Absent for a scheme without proofs: then nobody is asked
   * to explain a share, and none has to come with a proof.
   */
  verifyProof?(
    message: Uint8Array,
    share: PartyShare,
    proof: Uint8Array,
    context: ProofContext,
  ): boolean;
  /** For schemes whose shares carry the words that they rest on: these, in the attempt's order. Nodes then say who signed them. */
  wordsOf?(share: PartyShare): readonly Uint8Array[];
  /** For each message the signature that its k shares make, or undefined; cheaper than one after the other. */
  combineAll(
    messages: readonly Uint8Array[],
    shares: readonly (readonly PartyShare[])[],
  ): (Uint8Array | undefined)[];
  /** Of many shares those that make the signature, and who is to blame for the others. Undefined: it takes more to tell. */
  judge(message: Uint8Array, shares: readonly PartyShare[]): Judgement | undefined;

  /**
   * One party at work. `secret` is what the dealer has sealed to it, and stays the caller's to erase.
   * @throws HsmError `ERR_INVALID_KEY_SHARE` for what is no share of this key
   */
  signer(secret: Uint8Array): Signer | Promise<Signer>;
  /** Whether `secret` is that party's share of this very key. @throws as `signer` */
  isShareOf(party: number, secret: Uint8Array): boolean | Promise<boolean>;
}

/** Lives in a thread of its own, and keeps the secret there. */
export interface Signer {
  /**
   * Begins a round for each message, if the key needs one. `first`: the number of the first message among the request's
   * inputs, from 0; a request may be divided among threads. Called once for an input in this process's life.
   * @throws HsmError `ERR_INVALID_ARGUMENT`
   */
  open?(messages: readonly Uint8Array[], attempt: Attempt, first: number): RoundOpening[];
  /**
   * A share of each message, or of none. `rounds`: one a message, if the key needs them. `first`: as for `open`.
   * @throws HsmError `ERR_INVALID_ARGUMENT`, RoundError for words that no honest party says
   */
  sign(
    messages: readonly Uint8Array[],
    attempt: Attempt,
    rounds: readonly Round[],
    first: number,
  ): Uint8Array[];
  /** If the key's scheme has proofs. */
  prove?(message: Uint8Array, context: ProofContext, attempt: Attempt): Uint8Array;
  erase(): void;
}

/** A fresh key, as its dealer holds it. */
export interface Dealt {
  readonly record: PublicRecord;
  /** A party's secret in bytes, to be sealed and erased at once. */
  secretOf(party: number): Uint8Array;
}

/** What one of k dealers adds to all parties' shares: a random polynomial that is 0 at 0. */
export interface Contribution {
  /** To its coefficients. Public. */
  readonly commitments: readonly Uint8Array[];
  /** Its value at a party. Secret: to be sealed and erased at once. */
  pieceOf(party: number): Uint8Array;
  /** Forgets the polynomial. */
  erase(): void;
}

/**
 * Other shares of the same key, for the same parties, made by k of them: as long as one of these is honest, nobody learns
 * what he did not know. Who knows k shares of one dealing has the key; old ones and new ones do not go together.
 */
export interface Refresh {
  /** So often in a row: then the key has to be dealt anew. */
  readonly most: number;
  contribute(key: ThresholdKey): Contribution | Promise<Contribution>;
  /**
   * The public record of the next dealing, from what k dealers have committed to: the same for everybody.
   * @throws HsmError `ERR_INVALID_MESSAGE` for what commits to nothing, or would leave a party without a share
   */
  next(key: ThresholdKey, commitments: readonly (readonly Uint8Array[])[]): PublicRecord;
  /**
   * A party's next secret, from its present one and a piece of each dealer. Whether it is right, `isShareOf` of the next
   * key tells.
   * @throws HsmError `ERR_INVALID_KEY_SHARE` for a piece that is out of range
   */
  renew(
    key: ThresholdKey,
    secret: Uint8Array,
    pieces: readonly Uint8Array[],
  ): Uint8Array | Promise<Uint8Array>;
  /** Whether a party's piece is what its dealer has committed to. Takes any bytes. */
  isPiece(
    key: ThresholdKey,
    party: number,
    commitments: readonly Uint8Array[],
    piece: Uint8Array,
  ): boolean | Promise<boolean>;
}

export interface Scheme extends SchemeName {
  /** What a new key's test signature is made with, by its dealer: a SHA-256 digest, whether the hash is named or not. */
  readonly test: { readonly encoding: string; readonly hash?: string };
  /** How many parties may be stolen, and the key stays secret, where so many sign. Absent: one less than those. */
  maxStolen?(threshold: number): number;
  /** Most nodes that a key can be dealt to. Absent: as many as a cluster may have. */
  readonly maxParties?: number;
  /**
   * How many parties sign where at least `wished` of them are to. Absent: just so many. More than there are nodes: such a
   * cluster cannot have the key.
   */
  thresholdFor?(wished: number): number;
  /** @throws HsmError `ERR_INVALID_MESSAGE` for numbers that no dealing has */
  open(record: PublicRecord): ThresholdKey;
  /**
   * Finds what a key of this size is made of, which may take long. `onPart` hears of each of two halves. Runs in a process
   * that exits afterwards, and so does what is returned.
   * @throws HsmError `ERR_UNSUPPORTED_MECHANISM` where all keys come from elsewhere
   */
  prepare(size: number, onPart: () => void): Promise<(parties: number, threshold: number) => Dealt>;
  /**
   * The whole private key, out of the secrets of any k parties that `isShareOf` has found right; and a whole key, dealt: one
   * that was put together, or one from elsewhere. What stands between them are bytes that only this scheme reads. A
   * scheme has both or neither; without them its keys stay with the nodes that they were first dealt to.
   *
   * Both run in a process that exits afterwards. `whole` is the private key itself: the caller seals or erases it at once.
   * @throws HsmError `ERR_INVALID_KEY_SHARE` for secrets that do not make the key
   */
  recover?(key: ThresholdKey, secrets: readonly Uint8Array[]): Uint8Array | Promise<Uint8Array>;
  /** Absent for a scheme whose shares nobody can renew without the key: it is dealt anew. */
  readonly refresh?: Refresh;
  /** Whether a key that there is can be dealt to so many parties, of those that its scheme takes. Absent: always. */
  canDeal?(key: ThresholdKey, parties: number): boolean;
  /** @see recover. @throws RangeError for what is no whole key, or for a threshold that the scheme does not take */
  deal?(whole: Uint8Array, parties: number, threshold: number): Dealt | Promise<Dealt>;
}
