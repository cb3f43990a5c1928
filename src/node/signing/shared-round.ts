/**
 * @module One round for all ECDSA parts of a request. Its messages have a value for each input of the request, so their
 * layout does not depend on what a node knows or refuses. Ed25519 parts have rounds of their own, because an answer
 * proves the round messages of one key.
 */
import { RoundError } from "../../base/errors.js";
import { toBase64url } from "../../base/util/encoding.js";
import { flattened } from "../../base/util/lists.js";
import type { RoundCall, RoundMessages, Rounds } from "./rounds.js";

/** The value for an input that the node does not sign in this round. */
const noWord = Uint8Array.of(0);
const noWordText = toBase64url(noWord);

/** A part's place in the round. The round begins when every part has called one of these. */
export interface RoundPlace extends Pick<Rounds, "exchange"> {
  /** The part does not need the round. It has no effect after `exchange`. */
  leave(): void;
}

export class SharedRound {
  readonly #rounds: Pick<Rounds, "exchange">;
  readonly #request: string;
  /** This node's values, by part. */
  readonly #words: (readonly Uint8Array[])[];
  readonly #awaited = new Set<number>();
  #begin: () => void = () => undefined;
  /** The nodes of the first part that needs the round, and its outcome. */
  #round: { readonly nodes: string; readonly messages: Promise<RoundMessages> } | undefined;

  /** `request` is the hash of the whole request, and `sizes` has the number of inputs of each part. */
  constructor(rounds: Pick<Rounds, "exchange">, request: string, sizes: readonly number[]) {
    this.#rounds = rounds;
    this.#request = request;
    this.#words = sizes.map((length) => Array.from({ length }, () => noWord));
  }

  /** Take the places of all parts before any is used. */
  place(part: number): RoundPlace {
    this.#awaited.add(part);
    return { exchange: (call) => this.#exchange(part, call), leave: () => this.#arrive(part) };
  }

  async #exchange(part: number, call: RoundCall): Promise<RoundMessages> {
    const nodes = [...call.nodes].join();
    this.#round ??= { nodes, messages: this.#run(call) };
    if (nodes !== this.#round.nodes)
      throw new RoundError([], "the keys of this request have different nodes: request each alone");
    this.#words[part] = call.words;
    this.#arrive(part);
    const from = this.#words.slice(0, part).reduce((sum, { length }) => sum + length, 0);
    const messages = (await this.#round.messages).map((one) => {
      const words = one?.body.words.slice(from, from + call.words.length) ?? [];
      if (one === undefined || words.includes(noWordText)) return undefined;
      return { message: one.message, body: Object.assign({}, one.body, { words }) };
    });
    const missing = [...call.nodes].filter((_, at) => messages[at] === undefined);
    if (messages.length - missing.length >= call.enough) return messages;
    throw new RoundError(
      missing.map(([party]) => party),
      `this node received no round message for this key from ${missing.map(([, node]) => node).join(", ")}`,
    );
  }

  async #run(call: RoundCall): Promise<RoundMessages> {
    await new Promise<void>((resolve) => (this.#begin = resolve));
    const words = flattened(this.#words);
    return await this.#rounds.exchange({ ...call, request: this.#request, words });
  }

  #arrive(part: number): void {
    if (this.#awaited.delete(part) && this.#awaited.size === 0) this.#begin();
  }
}
