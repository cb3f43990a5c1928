/**
 * @module One party at work for a P-256 key. First it says R_i = k_i·G for each input; from 2t+1 such points follows R, and
 * so r. Then it gives w_i = λ_i·k_i + z_i and v_i = λ_i·(h + r·x_i) + z'_i: values of polynomials of degree 2t that give
 * the signature's s = v/w at 0, and nothing else to who lacks a subset key.
 *
 * Two answers by one nonce to different messages are two equations for the key. So nothing is drawn and nothing is kept:
 * all that the party says of an input follows from its secrets and from what the input's name covers.
 */
import { hash } from "node:crypto";
import { HsmError, RoundError } from "../../errors.js";
import { concatBytes, framedHash, numberToBytes } from "../math/bytes.js";
import { commonPoints, type Published, scaleOf } from "./common-points.js";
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
 * Raise the number with every change of what a party says in answer to a request: how a digest is truncated, numbers are
 * derived, encoded or computed. Else a node that is asked an old request again, after an upgrade, gives its nonce twice.
 */
const protocol = Buffer.from("thsm/v1 p256-prss 1");
const nameLength = 32;

/** Some neighbours among a request's inputs. */
interface Question {
  readonly messages: readonly Uint8Array[];
  readonly attempt: Attempt;
  /** The number of the first of them, from 0. */
  readonly first: number;
}

/** A question by its hashes: two that differ in anything have no name in common. */
interface NamedQuestion {
  /** Of the key, the request and its parties. */
  readonly context: Uint8Array;
  /** Of the inputs: all that a word or an answer depends on. */
  readonly names: readonly Uint8Array[];
  /** What numbers are drawn by. */
  readonly shortNames: readonly Uint8Array[];
}

export class P256Signer implements Signer {
  readonly #group: P256Group;
  readonly #share: P256Share;
  /** Why it says nothing any more. */
  #fault: HsmError | undefined;

  /** Takes over the share. @throws HsmError `ERR_INVALID_KEY_SHARE` unless it fits the record */
  constructor(group: P256Group, share: P256Share) {
    if (!fitsRecord(group, share)) throw damaged("does not match the key's public record");
    this.#group = group;
    this.#share = share;
  }

  /** A word is the input's name and R_i. Nothing is kept: the rest follows again. */
  open(messages: readonly Uint8Array[], attempt: Attempt, first: number): RoundOpening[] {
    const named = this.#name({ messages, attempt, first });
    const points = multiplesOfBase(this.#draw(named).map(({ nonce }) => nonce));
    return named.names.map((name, i) => ({
      word: concatBytes([name, points[i] ?? new Uint8Array()]),
      secret: new Uint8Array(),
    }));
  }

  /**
   * Takes words that are authentic: each said by that party, about this request. Some may be missing.
   * @throws RoundError when too few of them agree; HsmError `ERR_INVALID_KEY_SHARE` for a fault of this party. Then it
   * stops: one wrong answer gives the key to whoever has stolen another party.
   */
  sign(
    messages: readonly Uint8Array[],
    attempt: Attempt,
    rounds: readonly Round[],
    first: number,
  ): Uint8Array[] {
    const question = { messages, attempt, first };
    const named = this.#name(question);
    const nonces = this.#commonNonces(named, attempt.parties, rounds);
    const answers = this.#answers(question, this.#draw(named), nonces);
    // From the question on: with one bit of it wrong, this nonce would serve a message that nobody asked for.
    const again = this.#answers(question, this.#draw(this.#name(question)), nonces);
    const isSame = Buffer.compare(concatBytes(answers), concatBytes(again)) === 0;
    // Both rest on the same R, which would serve two as well.
    if (!isSame || !nonces.every(isOnCurve)) {
      throw this.#stop(damaged("gave different results when a computation was repeated"));
    }
    // Last, so that these are the very secrets that the answers were made with.
    if (!fitsRecord(this.#group, this.#share)) {
      throw this.#stop(damaged("no longer matches the key's public record"));
    }
    return answers;
  }

  erase(): void {
    this.#share.erase();
  }

  #name({ messages, attempt: { request, parties }, first }: Question): NamedQuestion {
    if (this.#fault !== undefined) throw this.#fault;
    requireParties(this.#group, this.#share.index, parties);
    // Each has one length from here on.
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
    // The number tells inputs of a request apart for certain, the hash different messages in one place.
    const shortNames = names.map((name, i) =>
      concatBytes([name.subarray(0, inputNameLength - 1), Uint8Array.of(first + i)]),
    );
    return { context, names, shortNames };
  }

  #draw({ context, shortNames }: NamedQuestion): RandomShares[] {
    const { subsetKeys, index } = this.#share;
    return randomShares(subsetKeys, index, context, shortNames);
  }

  #commonNonces(
    { names }: NamedQuestion,
    parties: readonly number[],
    rounds: readonly Round[],
  ): readonly Point[] {
    const published = parties.flatMap((party, at): Published[] => {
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
    { messages, attempt }: Question,
    random: readonly RandomShares[],
    nonces: readonly Point[],
  ): Uint8Array[] {
    const scale = BigInt(scaleOf(attempt.parties, this.#group.maxStolen));
    const { secret } = this.#share;
    return random.map(({ nonce, factor, masks }, i) => {
      const number = numberOfMessage(messages[i] ?? new Uint8Array());
      const r = (nonces[i]?.x ?? 0n) % curveOrder;
      // Nobody will ever see it: it is as unlikely as guessing the key.
      if (r === 0n)
        throw new HsmError(
          "ERR_INTERNAL",
          "the nonce for this request gives r = 0: send a new request",
        );
      const w = factor * ((scale * nonce) % curveOrder) + masks[0];
      // The key's share meets a number that nobody knows before it meets one that others choose.
      const v = factor * number + r * ((factor * secret) % curveOrder) + masks[1];
      return concatBytes([r, w, v].map((one) => numberToBytes(one % curveOrder, numberLength)));
    });
  }

  #stop(fault: HsmError): HsmError {
    this.#fault = fault;
    return fault;
  }
}

/** Undefined when there is no word, or one that is malformed or about something else. */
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
