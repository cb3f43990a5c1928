/**
 * @module Checks one hash chain: a node's across all streams, or a session's. Messages are numbered from 1 and
 * name their predecessor's hash. They may arrive in any order, because order across streams is untrusted. Each
 * message costs 4 bytes, to distinguish a fork from a repeat.
 */
import { chainStart, type StoredMessage } from "../../streams/wire/envelope.js";
import type { ChainLink, ChainOwner } from "./admit.js";
import type { FindingCode, Lack, Reporter } from "./findings.js";
import { HashTags } from "./marks.js";
import { Runs } from "./runs.js";

/** A range of consecutive chain numbers that starts at `first`. */
class Segment {
  readonly first: number;
  readonly prev: string;
  readonly message: Pick<StoredMessage, "stream" | "seq" | "time">;
  /** When its last message was stored. */
  lastTime = "";
  readonly #marks = new HashTags();
  #last = "";

  constructor(first: number, prev: string, message: Segment["message"]) {
    this.first = first;
    this.prev = prev;
    this.message = message;
  }

  /** The number that comes next. */
  get end(): number {
    return this.first + this.#marks.count;
  }

  get count(): number {
    return this.#marks.count;
  }

  /** Hash of the last message. */
  get last(): string {
    return this.#last;
  }

  isAt(n: number, hash: string): boolean {
    return this.#marks.isAt(n - this.first, hash);
  }

  append({ hash, time }: StoredMessage): void {
    this.#marks.append(hash);
    this.lastTime = time;
    this.#last = hash;
  }

  /** Appends the segment that begins where this one ends. */
  join(after: Segment): void {
    this.#marks.appendAll(after.#marks);
    this.#last = after.#last;
    this.lastTime = after.lastTime;
  }
}

/** Where a chain ends: the number and hash of its newest message. */
export interface ChainEnd {
  readonly n: number;
  readonly hash: string;
}

export class Chain {
  readonly #owner: ChainOwner;
  readonly #report: Reporter;
  /** They do not overlap. */
  readonly #runs = new Runs<Segment>();
  /** The highest chain number seen in each stream. */
  readonly #highest = new Map<string, number>();

  constructor(owner: ChainOwner, report: Reporter) {
    this.#owner = owner;
    this.#report = report;
  }

  /** Returns "repeat" if the chain already has this message, and "fork" if it has another with this number. */
  add(
    { n, prev }: Pick<ChainLink, "n" | "prev">,
    message: StoredMessage,
  ): "new" | "repeat" | "fork" {
    const { before, after } = this.#runs.around(n);
    if (before !== undefined && n < before.end) {
      if (before.isAt(n, message.hash)) return "repeat";
      this.#fork(n, message);
      return "fork";
    }
    if (n < 1) {
      this.#reportFinding(
        "AUDIT_CHAIN_BROKEN",
        message,
        `gave a message the chain number ${n}, but chain numbers start at 1`,
      );
      return "fork";
    }
    this.#insert({ before, after }, n, prev, message);
    const highest = this.#highest.get(message.stream) ?? 0;
    if (n < highest) {
      const what = `has its message ${n} stored after its message ${highest}`;
      this.#reportFinding("AUDIT_CHAIN_ORDER", message, what);
    } else this.#highest.set(message.stream, n);
    return "new";
  }

  /** Reports what is missing after message `from`. Undefined when nothing was added. `audited` is where an earlier audit left the chain. */
  finish(from: number = 0, audited?: ChainEnd): ChainEnd | undefined {
    let expected = 1;
    let newest: Segment | undefined;
    for (const run of this.#runs) {
      if (audited !== undefined && expected <= audited.n && audited.n < run.end) {
        const { n, hash } = audited;
        expected = n + 1;
        if (run.first === expected) this.#link(run.prev, hash, expected, run.message);
        else if (run.first <= n && !run.isAt(n, hash)) this.#fork(n, run.message);
      }
      if (run.first > Math.max(expected, from)) {
        const last = run.first - 1;
        const which =
          last === expected ? `message ${last} is` : `messages ${expected} to ${last} are`;
        const streams: Lack["streams"] =
          "node" in this.#owner.whose ? ["THSM_SHARE", "THSM_AUDIT"] : ["THSM_AUDIT"];
        this.#reportFinding(
          "AUDIT_CHAIN_GAP",
          run.message,
          `has a gap in its hash chain: ${which} missing`,
          { streams, since: newest?.lastTime, until: run.message.time },
        );
      }
      expected = run.end;
      newest = run;
    }
    if (newest === undefined) return undefined;
    return { n: newest.end - 1, hash: newest.last };
  }

  #insert(
    { before, after }: ReturnType<Runs<Segment>["around"]>,
    n: number,
    prev: string,
    message: StoredMessage,
  ): void {
    let run = before;
    if (n === 1) this.#link(prev, chainStart, n, message);
    if (run?.end === n) {
      this.#link(prev, run.last, n, message);
    } else {
      run = new Segment(n, prev, { stream: message.stream, seq: message.seq, time: message.time });
      this.#runs.insert(run);
    }
    run.append(message);
    if (after?.first !== run.end) return;
    this.#link(after.prev, message.hash, after.first, after.message);
    // Append only the shorter segment to the longer, which bounds the copying for any input order.
    if (after.count > run.count) return;
    this.#runs.remove(after);
    run.join(after);
  }

  #fork(n: number, message: Segment["message"]): void {
    const what = `signed two different messages with the chain number ${n}`;
    this.#reportFinding("AUDIT_CHAIN_FORK", message, what);
  }

  #link(prev: string, expected: string, n: number, message: Segment["message"]): void {
    if (prev === expected) return;
    this.#reportFinding(
      "AUDIT_CHAIN_BROKEN",
      message,
      `broke its hash chain: message ${n} does not link to the stored message ${n - 1}`,
    );
  }

  #reportFinding(
    code: Extract<FindingCode, `AUDIT_CHAIN_${string}`>,
    { stream, seq }: Segment["message"],
    what: string,
    lack?: Lack,
  ): void {
    // An admitted message always has a stream name.
    if (stream === "") throw new TypeError("message of no stream");
    const { whose, name } = this.#owner;
    this.#report({ code, stream, seq: [seq], ...whose, text: `${name} ${what}` }, lack);
  }
}
