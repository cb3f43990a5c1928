/**
 * @module Are the shares that were combined on record? A node can send a right share to its client alone, past
 * the stream, and the audit would miss it. The client looks a moment later, off the way of the signature: for
 * every share while there are few, and for some of them, which nobody can foresee, when there are many.
 */
import { setTimeout as delay } from "node:timers/promises";
import { HsmError } from "../../errors.js";
import type { Cluster } from "../../identity/cluster.js";
import type { Logger } from "../../log.js";
import type { SignedMessage } from "../../streams/envelope.js";
import { readShare, verifySender } from "../../streams/open.js";
import type { StreamReader } from "../../streams/read.js";
import { streamNames } from "../../streams/subjects.js";
import type { Answer } from "../signing/collector.js";
import type { Seat } from "../signing/slots.js";
import type { BlameBook, Charge } from "./blame-book.js";
import { StoredShares, type UsedShare } from "./stored-shares.js";

/** A share that was used. */
interface Used extends UsedShare {
  readonly hash: string;
  /** Others have been on its subject before, or come there when nobody looks for this one. */
  readonly isAtSeat: boolean;
}

/** One that is looked for. */
interface Due extends Used {
  lookAtMs: number;
  tries: number;
  /** Since when it is known that the stream has stored a newer share. */
  overtakenMs?: number;
  /** When the stream stored the earlier answer of the node that is at its seat. */
  earlierMs?: number;
  isMissing: boolean;
  /** Its request's, which nobody takes again while it is looked for. */
  readonly seat?: Seat | undefined;
  /** What its node is charged with when it is missing; absent for one that another's absence made suspect. */
  readonly charge?: (seconds: number) => Charge;
}

const firstLookMs = 1000;
const sweepMs = 250;
/** A client that signs little sees too few newer shares. It waits this long after the first one, far longer than an outage may last. */
const quietMs = 300_000;
/** How long is looked for it. */
const giveUpMs = 600_000;
const mostAtOnce = 32;
/** How many shares are looked for on average. A node that does it often is seen within a second. */
const looksPerSecond = 16;
const secondMs = 1000;
/** Missing shares that are still looked for after their nodes were charged. */
const mostMissing = 64;
/**
 * How often a share and a newer one are asked for before a node is charged. Each time any server answers, and one that lags
 * behind the others knows neither.
 */
const confirmations = 12;
/** Shares that were not looked for and are remembered, of each node: one that is missing makes them suspect. */
const mostSpared = 256;
/** Subjects of which it is remembered what was there. */
const mostBefore = 4096;

export class StoredCheck {
  readonly #cluster: Cluster;
  readonly #reader: Pick<StreamReader, "lastEntry" | "isClosed">;
  readonly #book: Pick<BlameBook, "charge" | "withdraw">;
  readonly #log: Logger;
  readonly #now: () => number;
  readonly #due = new Set<Due>();
  readonly #timer: NodeJS.Timeout;
  #looking: Promise<void> | undefined;
  /** Shares that were used in this second, and in the one before. */
  #used = { count: 0, before: 0, untilMs: 0 };
  readonly #spared = new Map<string, Used[]>();
  /** By node: what it was charged with here. */
  readonly #charges = new Map<string, Charge>();
  readonly #stored = new StoredShares();
  /** By subject, the number of what was there when it was looked at last. */
  readonly #before = new Map<string, number>();
  /** Nodes of whom a share is missing that is not looked for any more. */
  readonly #owing = new Set<string>();

  constructor(
    cluster: Cluster,
    reader: Pick<StreamReader, "lastEntry" | "isClosed">,
    book: Pick<BlameBook, "charge" | "withdraw">,
    log: Logger,
    now: () => number = Date.now,
  ) {
    this.#cluster = cluster;
    this.#reader = reader;
    this.#book = book;
    this.#log = log;
    this.#now = now;
    this.#timer = setInterval(() => this.#sweep(), sweepMs);
    this.#timer.unref();
  }

  /** A share that was used, the request that it answers, and whose seat it has if not its own subject. */
  watch({ body, hash, message }: Answer, request: SignedMessage, seat?: Seat): void {
    const { node, rid, key, party, n, time } = body;
    const { subject } = message;
    const times = { signedMs: Date.parse(time), seenMs: this.#now() };
    const used = { node, subject, hash, n, ...times, isAtSeat: seat !== undefined };
    if (this.#isSpared(used.seenMs)) {
      this.#remember(used);
      return;
    }
    const charge = (seconds: number): Charge => ({
      node,
      verdict: "suspect",
      code: "not-stored",
      text: `node ${node} sent a share for request ${rid} that is still not in the audit log after ${seconds} s, although newer shares are`,
      evidence: [hash],
      messages: [request, message],
      rid,
      key,
      party,
    });
    seat?.hold();
    this.#lookLater({ ...used, seat, charge });
  }

  #lookLater(used: Pick<Due, keyof Used | "seat" | "charge">): void {
    this.#due.add({ ...used, lookAtMs: used.seenMs + firstLookMs, tries: 0, isMissing: false });
  }

  #remember(used: Used): void {
    const spared = this.#spared.get(used.node) ?? [];
    this.#spared.set(used.node, spared);
    spared.push(used);
    if (spared.length > mostSpared) spared.shift();
  }

  #isSpared(now: number): boolean {
    if (now >= this.#used.untilMs) {
      const isNext = now < this.#used.untilMs + secondMs;
      this.#used = { count: 0, before: isNext ? this.#used.count : 0, untilMs: now + secondMs };
    }
    this.#used.count += 1;
    return Math.random() * this.#used.before >= looksPerSecond;
  }

  /** Checks each undecided share once more, within the timeout. Closing the client does not shorten a node's grace period. */
  async settle(patienceMs: number): Promise<void> {
    const open = [...this.#due].filter(({ isMissing }) => !isMissing);
    if (open.length === 0 || patienceMs <= 0 || this.#reader.isClosed) return;
    const lookAtOpen = async (): Promise<void> => {
      await this.#looking;
      for (const due of open) due.lookAtMs = 0;
      await this.#look();
    };
    await Promise.race([lookAtOpen(), delay(patienceMs, undefined, { ref: false })]);
  }

  close(): void {
    clearInterval(this.#timer);
  }

  #sweep(): void {
    if (this.#due.size > 0) void this.#look();
  }

  #look(): Promise<void> {
    this.#looking ??= this.#lookAtDue().finally(() => {
      this.#looking = undefined;
    });
    return this.#looking;
  }

  async #lookAtDue(): Promise<void> {
    const now = this.#now();
    const due = [...this.#due].filter(({ lookAtMs }) => lookAtMs <= now);
    for (let i = 0; i < due.length; i += mostAtOnce) {
      await Promise.all(due.slice(i, i + mostAtOnce).map((one) => this.#lookFor(one)));
    }
    await Promise.all(due.filter((one) => this.#due.has(one)).map((one) => this.#judge(one)));
  }

  async #lookFor(due: Due): Promise<void> {
    const { node, subject, hash, isAtSeat } = due;
    due.tries += 1;
    due.lookAtMs = this.#now() + firstLookMs * 2 ** Math.min(due.tries, 6);
    try {
      const entry = await this.#reader.lastEntry(streamNames.shares, subject);
      if (entry === undefined) return;
      const wasThere = this.#wasThere(subject, entry.seq);
      if ("message" in entry && entry.message.hash === hash) {
        this.#stored.add(due, Date.parse(entry.message.time));
        this.#end(due);
        return;
      }
      // The next one has come to a seat that was not held for it: nobody can look behind it here.
      const isReserved = !isAtSeat || due.seat !== undefined;
      if (isAtSeat && "message" in entry && this.#isEarlierAnswer(entry.message, due)) {
        due.earlierMs = Date.parse(entry.message.time);
        return;
      }
      if (wasThere && isReserved) return;
      // Anybody may have put it there: it says nothing about the node. The audit looks behind it.
      if (isReserved)
        this.#log.warn(
          { event: "something-hides-a-share-on-its-stream", node, subject },
          "another message hides a signature share in THSM_SHARE",
        );
      this.#drop(due);
    } catch {
      // The broker does not answer: nothing was seen.
      due.tries -= 1;
    }
  }

  /** Whether the node signed this message before the share. Then the share has not been stored after it. */
  #isEarlierAnswer(message: SignedMessage, { n }: Used): boolean {
    try {
      const body = readShare(message);
      verifySender(this.#cluster, message, body, "node");
      return body.n < n;
    } catch (error) {
      if (error instanceof HsmError) return false;
      throw error;
    }
  }

  /** Whether this was the newest on the subject before: an answer to who had the seat then, not what is looked for. */
  #wasThere(subject: string, seq: number): boolean {
    const wasThere = this.#before.get(subject) === seq;
    this.#before.delete(subject);
    this.#before.set(subject, seq);
    const [oldest = subject] = this.#before.keys();
    if (this.#before.size > mostBefore) this.#before.delete(oldest);
    return wasThere;
  }

  /** Looks for it no more. */
  #drop(due: Due): void {
    if (due.isMissing) this.#owing.add(due.node);
    this.#end(due);
  }

  /** With the last share that is looked for, its node's charge is taken back. It stays while that cannot be said. */
  #end(due: Due): void {
    const { node, seat } = due;
    const charge = this.#charges.get(node);
    const isLast = [...this.#due].every((one) => one === due || one.node !== node);
    if (charge !== undefined && isLast && !this.#owing.has(node)) {
      const text = `the missing shares of node ${node} are now in the audit log`;
      if (!this.#book.withdraw({ ...charge, text, messages: [] })) return;
      this.#charges.delete(node);
    }
    if (this.#due.delete(due)) seat?.leave();
  }

  async #judge(due: Due): Promise<void> {
    const now = this.#now();
    const ageMs = now - due.seenMs;
    // A stream that takes no shares at all, because it is full or has no leader, is no node's fault.
    const newest = this.#stored.newerThan(due).at(-1);
    if (newest !== undefined && due.tries >= 2 && !due.isMissing) {
      due.overtakenMs ??= now;
      const isOverdue = this.#stored.isOverdue(due) || now - due.overtakenMs >= quietMs;
      if (isOverdue && this.#mayBeHidden(due)) this.#drop(due);
      else if (isOverdue && (await this.#isAbsent(due, newest))) this.#miss(due, ageMs);
    }
    if (ageMs > giveUpMs) this.#drop(due);
  }

  /** After an outage a node's tries arrive in any order: an earlier answer that was stored late may be on top of the share. */
  #mayBeHidden(due: Due): boolean {
    return due.earlierMs !== undefined && this.#stored.wasSignedBy(due, due.earlierMs);
  }

  /** Whether all servers that may answer have newer shares, and none has this one. */
  async #isAbsent({ subject }: Due, newer: UsedShare): Promise<boolean> {
    // What was there before is an answer to who had the seat then.
    const wanted = [subject, newer.subject].map((one) => this.#before.get(one) ?? 0);
    const lastOn = async (one: string): Promise<number> =>
      (await this.#reader.lastEntry(streamNames.shares, one))?.seq ?? 0;
    try {
      for (let i = 0; i < confirmations; i++) {
        const [last = 0, lastNewer = 0] = await Promise.all([subject, newer.subject].map(lastOn));
        const [before = 0, known = 0] = wanted;
        if (last > before || lastNewer < Math.max(1, known)) return false;
      }
      return true;
    } catch {
      // The broker does not answer: nothing was seen.
      return false;
    }
  }

  #miss(due: Due, ageMs: number): void {
    const { node } = due;
    due.isMissing = true;
    if (due.charge !== undefined) {
      const charge = due.charge(Math.round(ageMs / 1000));
      if (!this.#charges.has(node)) this.#charges.set(node, charge);
      this.#book.charge(charge);
    }
    if ([...this.#due].filter((one) => one.isMissing).length > mostMissing) this.#drop(due);
    // What nobody looked for may be missing too: the node is believed again only when that is there.
    for (const used of this.#spared.get(node) ?? []) this.#lookLater(used);
    this.#spared.delete(node);
  }
}
