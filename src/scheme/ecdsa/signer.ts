/**
 * @module An ECDSA signer. It first publishes R_i = k_i·G for each input; 2t+1 such points determine R, and so
 * r. It then outputs w_i = λ_i·k_i + z_i and v_i = λ_i·(h + r·x_i) + z'_i. These are shares of polynomials of
 * degree 2t that give s = v/w at 0, and reveal nothing else to an adversary who lacks one subset key.
 *
 * Using one nonce for two messages reveals the key. The signer is therefore deterministic and stateless: its
 * output depends only on its secrets and on the values hashed into the input's name.
 */
import { hash } from "node:crypto";
import { hasCode, HsmError, RoundError } from "../../base/errors.js";
import { defined, flattened } from "../../base/util/lists.js";
import { requireAddon } from "../elliptic/native.js";
import { concatBytes, framedHash, splitBytes } from "../math/bytes.js";
import type { Attempt, Round, RoundOpening, Signer, SignerOptions } from "../scheme.js";
import type { Derivation, SigningArithmetic } from "./arithmetic.js";
import { commonPoints, type PartyPoints, scaleOf } from "./common-points.js";
import { requireMessage } from "./curves.js";
import type { EcdsaGroup } from "./group.js";
import { nativeEcdsa } from "./native.js";
import { RoundTags } from "./round-tags.js";
import type { EcdsaShare } from "./share.js";
import { inputNameLength } from "./subset-keys.js";

/**
 * Increment this whenever a party's output for a request changes: digest truncation, derivation, encoding or
 * arithmetic. Otherwise an upgraded node that is sent an old request reuses its nonce.
 */
const protocolVersion = 1;
const nameLength = 32;
const noState = new Uint8Array();

/** A run of consecutive inputs of one request. */
interface InputBatch {
  readonly messages: readonly Uint8Array[];
  readonly attempt: Attempt;
  /** The index of the first input within the request, from 0. */
  readonly first: number;
}

/** The hashes that identify a batch. Inputs that differ in anything get different names. */
interface NamedBatch {
  /** One hash per input, covering everything that its round message and share depend on. */
  readonly names: readonly Uint8Array[];
  readonly derivation: Derivation;
}

export class EcdsaSigner implements Signer {
  readonly #group: EcdsaGroup;
  readonly #share: EcdsaShare;
  readonly #arithmetic: SigningArithmetic;
  readonly #hasTags: boolean;
  /** Once set, the signer refuses all further work. */
  #fault: HsmError | undefined;

  /** Takes over the share. @throws HsmError `ERR_INVALID_KEY_SHARE` unless it fits the record */
  constructor(group: EcdsaGroup, share: EcdsaShare, options: SignerOptions = { roundTags: true }) {
    if (!share.fitsRecord()) {
      share.erase();
      throw damaged("does not match the key's public record");
    }
    this.#arithmetic = requireAddon(nativeEcdsa(group.curve));
    this.#group = group;
    this.#share = share;
    this.#hasTags = options.roundTags;
  }

  /** A round message is the input's name and R_i, and the first one has the tags. No state is kept: `sign` derives the nonce again. */
  open(messages: readonly Uint8Array[], attempt: Attempt, first: number): RoundOpening[] {
    const { names, derivation } = this.#name({ messages, attempt, first });
    const { pointLength } = this.#group.curve;
    const points = splitBytes(this.#arithmetic.commit(derivation), pointLength);
    const bytes = concatBytes(flattened(names.map((name, i) => [name, points[i] ?? noState])));
    const words = splitBytes(bytes, nameLength + pointLength);
    const sent = this.#tagsAmong(attempt.parties)?.attach(words) ?? words;
    return sent.map((word) => ({ word, secret: noState }));
  }

  /**
   * This party's own round messages must come from `open`. Those of the others may be missing. Without tags, the
   * caller must have authenticated them.
   * @throws RoundError if too few of them agree; HsmError `ERR_INVALID_KEY_SHARE` for a fault in this party.
   * The signer then stops for good, because one faulty share reveals the key to an attacker who controls
   * another party.
   */
  sign(
    messages: readonly Uint8Array[],
    attempt: Attempt,
    rounds: readonly Round[],
    first: number,
  ): Uint8Array[] {
    const batch = { messages, attempt, first };
    const named = this.#name(batch);
    const nonces = this.#commonNonces(named, attempt.parties, rounds);
    const answers = this.#answers(batch, named, nonces);
    // Recompute from the raw inputs: after a bit flip, this nonce would sign a message other than the
    // requested one.
    const again = this.#answers(batch, this.#name(batch), nonces);
    // Both computations use the same R, so each checks that it is on the curve. A corrupted R amounts to nonce reuse.
    if (answers === undefined || again === undefined || Buffer.compare(answers, again) !== 0) {
      throw this.#stop(damaged("gave different results when a computation was repeated"));
    }
    // Check last, to cover the secrets that were actually used.
    this.#requireIntact();
    const { numberLength } = this.#group.curve;
    const shares = splitBytes(answers, 3 * numberLength);
    if (shares.every((share) => share.subarray(0, numberLength).some(Boolean))) return shares;
    // As unlikely as guessing the key.
    throw new HsmError(
      "ERR_INTERNAL",
      "the nonce for this request gives r = 0: send a new request",
    );
  }

  erase(): void {
    this.#share.erase();
  }

  #name({ messages, attempt: { request, parties }, first }: InputBatch): NamedBatch {
    if (this.#fault !== undefined) throw this.#fault;
    const { curve } = this.#group;
    const { index: party, excluded, secrets } = this.#share;
    requireParties(this.#group, party, parties);
    if (first + messages.length > 256)
      throw new HsmError("ERR_INVALID_ARGUMENT", "an input's index must fit into one byte");
    // Ensures that all messages have the same length.
    for (const message of messages) requireMessage(curve, message);
    const context = framedHash([
      Buffer.from(`thsm/v1 ${curve.algorithm}-prss ${protocolVersion}`),
      this.#group.hash,
      Buffer.from(request),
      Buffer.from(parties),
    ]);
    const hashed = Buffer.concat([context], context.length + 1 + curve.numberLength);
    const shortNames = Buffer.allocUnsafe(messages.length * inputNameLength).fill(0);
    const names = Buffer.allocUnsafe(messages.length * nameLength).fill(0);
    for (const [i, message] of messages.entries()) {
      hashed[context.length] = first + i;
      hashed.set(message, context.length + 1);
      // A buffer for each digest would cost more than the hash.
      const name = hash("sha256", hashed, "binary");
      names.write(name, i * nameLength, "binary");
      // The index guarantees distinct names within a request. The hash separates different messages at one index.
      shortNames.write(name, i * inputNameLength, inputNameLength - 1, "binary");
      shortNames[(i + 1) * inputNameLength - 1] = first + i;
    }
    const { subsetKeys } = secrets;
    return {
      names: splitBytes(names, nameLength),
      derivation: { party, subsetKeys, excluded, context, names: shortNames },
    };
  }

  #commonNonces(
    { names }: NamedBatch,
    parties: readonly number[],
    rounds: readonly Round[],
  ): Uint8Array {
    const { curve, maxStolen } = this.#group;
    const published: PartyPoints[] = [];
    const tags = this.#tagsAmong(parties);
    for (const [at, party] of parties.entries()) {
      const heard = names.map((_, i) => rounds[i]?.words[at] ?? noState);
      const words = tags === undefined ? heard : tags.detach(party, heard);
      const points = defined(
        names.map((name, i) => readPoint(words?.[i], name, curve.pointLength)),
      );
      if (points.length === names.length) published.push({ party, points: Buffer.concat(points) });
    }
    let nonces;
    try {
      const scale = scaleOf(parties, maxStolen);
      nonces = commonPoints(curve, published, this.#share.index, maxStolen, scale);
    } catch (error) {
      const isFault = hasCode(error, "ERR_INVALID_KEY_SHARE");
      throw isFault ? this.#stop(error) : error;
    }
    if (nonces !== undefined) return Buffer.concat(nonces);
    // A damaged subset key makes the others' tags look invalid.
    this.#requireIntact();
    const others = parties.filter((party) => party !== this.#share.index);
    throw new RoundError(others, "the nodes' round messages for this request are inconsistent");
  }

  /** `r ‖ w_i ‖ v_i` for each input. */
  #answers(
    { messages, attempt }: InputBatch,
    { derivation }: NamedBatch,
    points: Uint8Array,
  ): Uint8Array | undefined {
    return this.#arithmetic.answer(derivation, {
      scalar: this.#share.secrets.scalar,
      scale: scaleOf(attempt.parties, this.#group.maxStolen),
      messages: Buffer.concat(messages),
      points,
    });
  }

  #tagsAmong(parties: readonly number[]): RoundTags | undefined {
    return this.#hasTags ? new RoundTags(this.#group.curve, this.#share, parties) : undefined;
  }

  #requireIntact(): void {
    if (this.#share.fitsRecord()) return;
    throw this.#stop(damaged("no longer matches the key's public record"));
  }

  #stop(fault: HsmError): HsmError {
    this.#fault = fault;
    return fault;
  }
}

/** R_i from a round message. Undefined if the message is missing, has the wrong length or is for another input. */
function readPoint(
  word: Uint8Array | undefined,
  name: Uint8Array,
  pointLength: number,
): Uint8Array | undefined {
  if (word?.length !== nameLength + pointLength) return undefined;
  if (Buffer.compare(word.subarray(0, nameLength), name) !== 0) return undefined;
  return word.subarray(nameLength);
}

function requireParties(group: EcdsaGroup, own: number, asked: readonly number[]): void {
  const isAscending = asked.every(
    (party, i) => Number.isInteger(party) && party > (asked[i - 1] ?? 0) && party <= group.parties,
  );
  if (isAscending && asked.length >= group.threshold && asked.includes(own)) return;
  const text = `expected at least ${group.threshold} parties of the key in ascending order, including this one`;
  throw new HsmError("ERR_INVALID_ARGUMENT", text);
}

function damaged(how: string): HsmError {
  return new HsmError("ERR_INVALID_KEY_SHARE", `this node's key share ${how}`);
}
