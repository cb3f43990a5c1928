/**
 * @module Reads along what nodes say with elliptic keys, as a broker can. A nonce that serves two messages gives the key
 * away, and so does an Ed25519 nonce that serves one message twice, with other nonces of others beside it.
 */
import { fromBase64url, toHex } from "../../src/base/util/encoding.js";
import type { Packet } from "../support/proxy.js";

interface Said {
  readonly node: string;
  readonly words?: readonly string[];
  readonly shares?: readonly string[];
}

/** Bytes of a word, and of a share of a P-256 key: the name of an input and a point; three numbers. */
const ofP256 = { word: 96, share: 96, name: 32, r: 32 } as const;
/** Bytes of a commitment to two nonces, which is the word, and of what stands before all words in a share. */
const ofEd25519 = { word: 64, head: 64 } as const;

export class NonceWatch {
  /** By nonce, as its node shows it: what was made with it. */
  readonly #served = new Map<string, Set<string>>();
  readonly #committed = new Set<string>();

  /** Nonces that signed something. */
  get count(): number {
    return this.#served.size;
  }

  get reused(): string[] {
    return [...this.#served].flatMap(([nonce, uses]) => (uses.size > 1 ? [nonce] : []));
  }

  readonly see = ({ way, subject, payload }: Packet): void => {
    const kind = subject.split(".")[2] ?? "";
    if (way !== "up" || !["round", "share"].includes(kind)) return;
    const { node, words = [], shares = [] } = JSON.parse(payload.toString("utf8")) as Said;
    for (const word of words.map(bytesOf)) {
      if (word.length === ofEd25519.word) this.#committed.add(`${node} ${toHex(word)}`);
      else this.#serve(node, word.subarray(ofP256.name), word.subarray(0, ofP256.name));
    }
    for (const share of shares.map(bytesOf)) {
      if (share.length === ofP256.share) {
        this.#serve(node, share.subarray(0, ofP256.r), share.subarray(ofP256.r));
        continue;
      }
      for (let at = ofEd25519.head; at < share.length; at += ofEd25519.word) {
        const word = share.subarray(at, at + ofEd25519.word);
        if (this.#committed.has(`${node} ${toHex(word)}`)) this.#serve(node, word, share);
      }
    }
  };

  #serve(node: string, nonce: Uint8Array, use: Uint8Array): void {
    const name = `${node} ${toHex(nonce)}`;
    this.#served.set(name, (this.#served.get(name) ?? new Set()).add(toHex(use)));
  }
}

function bytesOf(text: string): Uint8Array {
  return fromBase64url(text, "bytes");
}
