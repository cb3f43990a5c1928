/**
 * @module A P-256 signer. It first publishes R_i = k_i·G for each input; 2t+1 such points determine R, and so
 * r. It then outputs w_i = λ_i·k_i + z_i and v_i = λ_i·(h + r·x_i) + z'_i. These are shares of polynomials of
 * degree 2t that give s = v/w at 0, and reveal nothing else to an adversary who lacks one subset key.
 *
 * Using one nonce for two messages reveals the key. The signer is therefore deterministic and stateless: its
 * output depends only on its secrets and on the values hashed into the input's name.
 */
import { hash } from "node:crypto";
import { HsmError, RoundError } from "../../errors.js";
import { concatBytes, framedHash, numberToBytes } from "../math/bytes.js";
import { commonPoints, type PartyPoints, scaleOf } from "./common-points.js";
import { numberOfMessage } from "./ecdsa.js";
import { fitsRecord, type P256Group, type P256Share } from "./group.js";
import {
  curveOrder,
  isOnCurve,
  multiplesOfBase,
  numberLength,
  parsePoint,
  type Point,
  pointLength,
} from "./points.js";
import type { Attempt, Round, RoundOpening, Signer } from "../scheme.js";
import { inputNameLength, type RandomShares, randomShares } from "./subset-keys.js";

/**
 * Increment this whenever a party's output for a request changes: digest truncation, derivation, encoding or
 * arithmetic. Otherwise an upgraded node that is sent an old request reuses its nonce.
 */
const protocol = Buffer.from("thsm/v1 p256-prss 1");
const nameLength = 32;

/** A run of consecutive inputs of one request. */
interface InputBatch {
  readonly messages: readonly Uint8Array[];
  readonly attempt: Attempt;
  /** The index of the first input within the request, from 0. */
  readonly first: number;
}

/** The hashes that identify a batch. Inputs that differ in anything get different names. */
interface NamedBatch {
  /** Hash of the protocol version, the key, the request and its parties. */
  readonly context: Uint8Array;
  /** One hash per input, covering everything that its round message and share depend on. */
  readonly names: readonly Uint8Array[];
  /** The PRF inputs from which the random shares are derived. */
  readonly shortNames: readonly Uint8Array[];
}

export class P256Signer implements Signer {
  readonly #group: P256Group;
  readonly #share: P256Share;
  /** Once set, the signer refuses all further work. */
  #fault: HsmError | undefined;

  /** Takes over the share. @throws HsmError `ERR_INVALID_KEY_SHARE` unless it fits the record */
  constructor(group: P256Group, share: P256Share) {
    if (!fitsRecord(group, share)) throw damaged("does not match the key's public record");
    this.#group = group;
    this.#share = share;
  }

  /** A round message is the input's name and R_i. No state is kept: `sign` derives the nonce again. */
  open(messages: readonly Uint8Array[], attempt: Attempt, first: number): RoundOpening[] {
    const named = this.#name({ messages, attempt, first });
    const points = multiplesOfBase(this.#draw(named).map(({ nonce }) => nonce));
    return named.names.map((name, i) => ({
      word: concatBytes([name, points[i] ?? new Uint8Array()]),
      secret: new Uint8Array(),
    }));
  }

  /**
   * The caller must have authenticated each round message as that party's, for this request. Some may be
   * missing.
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
    const answers = this.#answers(batch, this.#draw(named), nonces);
    // Recompute from the raw inputs: after a bit flip, this nonce would sign a message other than the
    // requested one.
    const again = this.#answers(batch, this.#draw(this.#name(batch)), nonces);
    const isSame = Buffer.compare(concatBytes(answers), concatBytes(again)) === 0;
    // Both computations use the same R, so check it separately. A corrupted R also amounts to nonce reuse.
    if (!isSame || !nonces.every(isOnCurve)) {
      throw this.#stop(damaged("gave different results when a computation was repeated"));
    }
    // Check last, to cover the secrets that were actually used.
    if (!fitsRecord(this.#group, this.#share)) {
      throw this.#stop(damaged("no longer matches the key's public record"));
    }
    return answers;
  }

  erase(): void {
    this.#share.erase();
  }

  #name({ messages, attempt: { request, parties }, first }: InputBatch): NamedBatch {
    if (this.#fault !== undefined) throw this.#fault;
    requireParties(this.#group, this.#share.index, parties);
    // Ensures that all messages have the same length.
    for (const message of messages) numberOfMessage(message);
    const context = framedHash([
      protocol,
      this.#group.hash,
      Buffer.from(request),
      Uint8Array.from(parties),
    ]);
    const names = messages.map((message, i) =>
      hash("sha256", concatBytes([context, Uint8Array.of(first + i), message]), "buffer"),
    );
    // The index guarantees distinct names within a request. The hash separates different messages at one
    // index.
    const shortNames = names.map((name, i) =>
      concatBytes([name.subarray(0, inputNameLength - 1), Uint8Array.of(first + i)]),
    );
    return { context, names, shortNames };
  }

  #draw({ context, shortNames }: NamedBatch): RandomShares[] {
    const { subsetKeys, index } = this.#share;
    return randomShares(subsetKeys, index, context, shortNames);
  }

  #commonNonces(
    { names }: NamedBatch,
    parties: readonly number[],
    rounds: readonly Round[],
  ): readonly Point[] {
    const published = parties.flatMap((party, at): PartyPoints[] => {
      const points = names.flatMap((name, i) => pointIn(rounds[i]?.words[at], name) ?? []);
      return points.length === names.length ? [{ party, points }] : [];
    });
    let nonces;
    try {
      const { maxStolen } = this.#group;
      const scale = scaleOf(parties, maxStolen);
      nonces = commonPoints(published, this.#share.index, maxStolen, scale);
    } catch (error) {
      throw error instanceof HsmError ? this.#stop(error) : error;
    }
    if (nonces !== undefined) return nonces;
    const others = parties.filter((party) => party !== this.#share.index);
    throw new RoundError(others, "the nodes' round messages for this request are inconsistent");
  }

  /** `r ‖ w_i ‖ v_i` for each input. */
  #answers(
    { messages, attempt }: InputBatch,
    random: readonly RandomShares[],
    nonces: readonly Point[],
  ): Uint8Array[] {
    const scale = BigInt(scaleOf(attempt.parties, this.#group.maxStolen));
    const { secret } = this.#share;
    return random.map(({ nonce, factor, masks }, i) => {
      const number = numberOfMessage(messages[i] ?? new Uint8Array());
      const r = (nonces[i]?.x ?? 0n) % curveOrder;
      // As unlikely as guessing the key.
      if (r === 0n)
        throw new HsmError(
          "ERR_INTERNAL",
          "the nonce for this request gives r = 0: send a new request",
        );
      const w = factor * ((scale * nonce) % curveOrder) + masks[0];
      // Multiply the key share by the secret factor first, so that it never meets an attacker-chosen operand
      // directly.
      const v = factor * number + r * ((factor * secret) % curveOrder) + masks[1];
      return concatBytes([r, w, v].map((one) => numberToBytes(one % curveOrder, numberLength)));
    });
  }

  #stop(fault: HsmError): HsmError {
    this.#fault = fault;
    return fault;
  }
}

/** Undefined if the round message is missing, malformed or for another input. */
function pointIn(word: Uint8Array | undefined, name: Uint8Array): Point | undefined {
  if (word?.length !== nameLength + pointLength) return undefined;
  if (Buffer.compare(word.subarray(0, nameLength), name) !== 0) return undefined;
  return parsePoint(word.subarray(nameLength));
}

function requireParties(group: P256Group, own: number, asked: readonly number[]): void {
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
