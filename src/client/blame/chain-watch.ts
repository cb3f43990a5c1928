/**
 * @module Checks the hash chains of the answers that this client receives. Two inconsistent answers with equal
 * or adjacent numbers prove that their node misbehaved.
 */
import type { SignedMessage } from "../../streams/wire/envelope.js";
import { chainVerdict } from "../../keys/evidence/evidence.js";
import { dropOldest } from "../../base/util/bounded-map.js";
import { defined } from "../../base/util/lists.js";
import type { Answer } from "../signing/collector.js";
import type { Charge } from "./blame-book.js";

interface ChainLink {
  readonly n: number;
  readonly prev: string;
  readonly hash: string;
  readonly message: SignedMessage;
}

/** How many messages are kept per node. */
const maxKept = 32;

export class ChainWatch {
  readonly #seen = new Map<string, Map<number, ChainLink>>();
  readonly #charge: (charge: Charge) => void;

  constructor(charge: (charge: Charge) => void) {
    this.#charge = charge;
  }

  see({ body: { node, n, prev, rid, key, party }, hash, message }: Answer): void {
    const seen = this.#seen.getOrInsertComputed(node, () => new Map());
    if (seen.get(n)?.hash === hash) return;
    const link: ChainLink = { n, prev, hash, message };
    const links = defined([seen.get(n - 1), seen.get(n), seen.get(n + 1)]);
    const verdict = chainVerdict([...links, link], node);
    if (verdict === undefined) {
      seen.set(n, link);
      dropOldest(seen, maxKept);
      return;
    }
    const { guilt: code, text, shown: evidence } = verdict;
    const messages = [...links, link].flatMap((one) =>
      evidence.includes(one.hash) ? [one.message] : [],
    );
    this.#charge({ node, verdict: "culprit", code, text, evidence, messages, rid, key, party });
  }
}
