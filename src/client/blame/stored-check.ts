/**
 * @module Checks in the background that the shares used in signatures reach THSM_SHARE. A node could send a
 * valid share to the client alone, and so hide it from the audit. Under load, a random sample is checked.
 */
import { HsmError } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import type { Logger } from "../../base/log.js";
import type { SignedMessage } from "../../streams/wire/envelope.js";
import { readShares, verifySender } from "../../streams/wire/open.js";
import type { StreamReader } from "../../streams/access/read.js";
import { streamNames } from "../../streams/wire/subjects.js";
import { dropOldest } from "../../base/util/bounded-map.js";
import { waitAtMost } from "../../base/util/waiting.js";
import type { Answer } from "../signing/collector.js";
import type { Slot } from "../signing/slots.js";
import type { BlameBook, Charge } from "./blame-book.js";
import { StoredShares, type UsedShare } from "./stored-shares.js";

/** A share that was used. */
interface WatchedShare extends UsedShare {
  readonly hash: string;
  /** The subject is a reusable slot, so it may hold an earlier or a later answer. */
  readonly isInSlot: boolean;
  /** The subjects of all shares of the same signature. */
  readonly subjects: readonly string[];
}

/** A share that is being checked. */
interface PendingCheck extends WatchedShare {
  checkAtMs: number;
  tries: number;
  /** When a newer share was first seen on the stream. */
  overtakenMs?: number;
  /** When the stream stored the node's earlier answer that currently occupies the slot. */
  earlierMs?: number;
  isMissing: boolean;
  /** The request's slot, which is not reused during the check. */
  readonly slot?: Slot | undefined;
  /** The charge if the share is missing. Absent if it is checked only because another share was missing. */
  readonly charge?: (seconds: number) => Charge;
}

const firstCheckMs = 1000;
const sweepMs = 250;
/**
 * A client that signs rarely sees too few newer shares to decide. It waits this long after the first newer one,
 * which is far longer than a tolerated outage.
 */
const quietMs = 300_000;
/** The check of a share ends after this time. */
const giveUpMs = 600_000;
const maxConcurrent = 32;
/** The average sampling rate. A node that hides many shares is sampled within a second. */
const checksPerSecond = 16;
const secondMs = 1000;
/** How many missing shares are still watched after their nodes were charged. */
const maxMissing = 64;
/**
 * How often a share and a newer one are read before a node is charged. Any replica may answer a read, and a
 * lagging replica has neither.
 */
const confirmations = 12;
/** How many unsampled shares are kept per node. They are checked if one of the node's shares is missing. */
const maxUnsampled = 256;
/** For how many subjects the last sequence number is kept. */
const maxSubjects = 4096;

export class StoredCheck {
  readonly #cluster: Cluster;
  readonly #reader: Pick<StreamReader, "lastEntry" | "isClosed">;
  readonly #book: Pick<BlameBook, "charge" | "withdraw">;
  readonly #log: Logger;
  readonly #now: () => number;
  readonly #due = new Set<PendingCheck>();
  /** One message may have the shares for several keys. */
  readonly #watched = new WeakSet<SignedMessage>();
  /** It runs only while a check is due, so that it does not wake an idle process. */
  #timer: NodeJS.Timeout | undefined;
  #isClosed = false;
  #checking: Promise<void> | undefined;
  /** The number of shares used in this second and in the previous one. */
  #used = { count: 0, before: 0, untilMs: 0 };
  readonly #unsampled = new Map<string, WatchedShare[]>();
  /** The charge that this check has made against each node. */
  readonly #charges = new Map<string, Charge>();
  readonly #stored = new StoredShares();
  /** Subject → the sequence number of its last message at the previous read. */
  readonly #lastSeq = new Map<string, number>();
  /** Nodes with a missing share that is no longer watched. Their charge is not withdrawn. */
  readonly #unresolved = new Set<string>();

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
  }

  /** Registers a share that was used. `slot` is the slot of its request, and `subjects` are those of the quorum's shares. */
  watch(
    { body, hash, message }: Answer,
    request: SignedMessage,
    slot?: Slot,
    subjects: readonly string[] = [],
  ): void {
    if (this.#watched.has(message)) return;
    this.#watched.add(message);
    const { node, rid, key, party, n, time } = body;
    const { subject } = message;
    const times = { signedMs: Date.parse(time), seenMs: this.#now() };
    const used = { node, subject, hash, n, ...times, subjects, isInSlot: slot !== undefined };
    if (this.#isUnsampled(used.seenMs)) {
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
    slot?.hold();
    this.#schedule({ ...used, slot, charge });
  }

  #schedule(used: Pick<PendingCheck, keyof WatchedShare | "slot" | "charge">): void {
    this.#due.add({ ...used, checkAtMs: used.seenMs + firstCheckMs, tries: 0, isMissing: false });
    if (!this.#isClosed) this.#timer ??= setInterval(() => this.#sweep(), sweepMs).unref();
  }

  #remember(used: WatchedShare): void {
    const unsampled = this.#unsampled.getOrInsert(used.node, []);
    unsampled.push(used);
    if (unsampled.length > maxUnsampled) unsampled.shift();
  }

  #isUnsampled(now: number): boolean {
    if (now >= this.#used.untilMs) {
      const isNext = now < this.#used.untilMs + secondMs;
      this.#used = { count: 0, before: isNext ? this.#used.count : 0, untilMs: now + secondMs };
    }
    this.#used.count += 1;
    return Math.random() * this.#used.before >= checksPerSecond;
  }

  /**
   * Checks each undecided share one last time, within the timeout. Closing the client does not shorten a node's
   * grace period.
   */
  async settle(timeoutMs: number): Promise<void> {
    const open = [...this.#due].filter(({ isMissing }) => !isMissing);
    if (open.length === 0 || timeoutMs <= 0 || this.#reader.isClosed) return;
    const checkOpen = async (): Promise<void> => {
      await this.#checking;
      for (const due of open) due.checkAtMs = 0;
      await this.#check();
    };
    await waitAtMost(timeoutMs, checkOpen());
  }

  close(): void {
    this.#isClosed = true;
    clearInterval(this.#timer);
  }

  #sweep(): void {
    if (this.#due.size > 0) return void this.#check();
    clearInterval(this.#timer);
    this.#timer = undefined;
  }

  #check(): Promise<void> {
    this.#checking ??= this.#checkDue().finally(() => {
      this.#checking = undefined;
    });
    return this.#checking;
  }

  async #checkDue(): Promise<void> {
    const now = this.#now();
    const due = [...this.#due].filter(({ checkAtMs }) => checkAtMs <= now);
    for (let i = 0; i < due.length; i += maxConcurrent) {
      await Promise.all(due.slice(i, i + maxConcurrent).map((one) => this.#checkOne(one)));
    }
    await Promise.all(due.filter((one) => this.#due.has(one)).map((one) => this.#judge(one)));
  }

  async #checkOne(due: PendingCheck): Promise<void> {
    const { node, subject, hash, isInSlot } = due;
    due.tries += 1;
    due.checkAtMs = this.#now() + firstCheckMs * 2 ** Math.min(due.tries, 6);
    try {
      const entry = await this.#reader.lastEntry(streamNames.shares, subject);
      if (entry === undefined) return;
      const wasThere = this.#wasThere(subject, entry.seq);
      if ("message" in entry && entry.message.hash === hash) {
        this.#stored.add(due, Date.parse(entry.message.time));
        this.#end(due);
        return;
      }
      // If the slot was not reserved, a later answer may cover the share. A client can read only the last
      // message.
      const isReserved = !isInSlot || due.slot !== undefined;
      if (isInSlot && "message" in entry && this.#isEarlierAnswer(entry.message, due)) {
        due.earlierMs = Date.parse(entry.message.time);
        return;
      }
      if (wasThere && isReserved) return;
      // Anyone may have published this message, so it is no evidence against the node. The audit reads past it.
      if (isReserved)
        this.#log.warn(
          { event: "something-hides-a-share-on-its-stream", node, subject },
          "another message hides a signature share in THSM_SHARE",
        );
      this.#drop(due);
    } catch {
      // NATS did not answer, so the try does not count.
      due.tries -= 1;
    }
  }

  /** Whether the node signed this message before the share. Then the share has not been stored after it. */
  #isEarlierAnswer(message: SignedMessage, { n }: WatchedShare): boolean {
    try {
      const [body] = readShares(message);
      verifySender(this.#cluster, message, body, "node");
      return body.n < n;
    } catch (error) {
      if (error instanceof HsmError) return false;
      throw error;
    }
  }

  /**
   * Whether the subject's last message is unchanged since the previous read. It then answers an earlier
   * request.
   */
  #wasThere(subject: string, seq: number): boolean {
    const wasThere = this.#lastSeq.get(subject) === seq;
    this.#lastSeq.delete(subject);
    this.#lastSeq.set(subject, seq);
    dropOldest(this.#lastSeq, maxSubjects);
    return wasThere;
  }

  /** Stops watching a share that was not found. */
  #drop(due: PendingCheck): void {
    if (due.isMissing) this.#unresolved.add(due.node);
    this.#end(due);
  }

  /**
   * Ends a check. When a node's last check ends, its charge is withdrawn. The check stays open while the
   * withdrawal is not yet possible.
   */
  #end(due: PendingCheck): void {
    const { node, slot } = due;
    const charge = this.#charges.get(node);
    const isLast = [...this.#due].every((one) => one === due || one.node !== node);
    if (charge !== undefined && isLast && !this.#unresolved.has(node)) {
      const text = `the missing shares of node ${node} are now in the audit log`;
      if (!this.#book.withdraw({ ...charge, text, messages: [] })) return;
      this.#charges.delete(node);
    }
    if (this.#due.delete(due)) slot?.leave();
  }

  async #judge(due: PendingCheck): Promise<void> {
    const now = this.#now();
    const ageMs = now - due.seenMs;
    // If the stream stores no shares at all, because it is full or has no leader, the node is not at fault.
    const newest = this.#stored.newerThan(due).at(-1);
    if (newest !== undefined && due.tries >= 2 && !due.isMissing) {
      due.overtakenMs ??= now;
      const isOverdue = this.#stored.isOverdue(due) || now - due.overtakenMs >= quietMs;
      if (isOverdue && this.#mayBeHidden(due)) this.#drop(due);
      else if (isOverdue && (await this.#isAbsent(due, newest))) this.#miss(due, ageMs);
    }
    if (ageMs > giveUpMs) this.#drop(due);
  }

  /** After an outage, a node's retries arrive in any order. An earlier answer may then cover the share. */
  #mayBeHidden(due: PendingCheck): boolean {
    return due.earlierMs !== undefined && this.#stored.wasSignedBy(due, due.earlierMs);
  }

  /** Whether repeated reads all find the newer share, but not this one, and eviction does not explain that. */
  async #isAbsent({ subject, subjects }: PendingCheck, newer: UsedShare): Promise<boolean> {
    // A message that was already on the subject answers an earlier request in the same slot.
    const wanted = [subject, newer.subject].map((one) => this.#lastSeq.get(one) ?? 0);
    const lastOn = async (one: string): Promise<number> =>
      (await this.#reader.lastEntry(streamNames.shares, one))?.seq ?? 0;
    try {
      for (let i = 0; i < confirmations; i++) {
        const [last = 0, lastNewer = 0] = await Promise.all([subject, newer.subject].map(lastOn));
        const [before = 0, known = 0] = wanted;
        if (last > before || lastNewer < Math.max(1, known)) return false;
      }
      // A client cannot ask where the stream begins. Eviction removes the shares of one signature together.
      const siblings = subjects.filter((one) => one !== subject);
      return siblings.length === 0 || (await Promise.all(siblings.map(lastOn))).some(Boolean);
    } catch {
      // NATS did not answer, which proves nothing.
      return false;
    }
  }

  #miss(due: PendingCheck, ageMs: number): void {
    const { node } = due;
    due.isMissing = true;
    if (due.charge !== undefined) {
      const charge = due.charge(Math.round(ageMs / 1000));
      this.#charges.getOrInsert(node, charge);
      this.#book.charge(charge);
    }
    if ([...this.#due].filter((one) => one.isMissing).length > maxMissing) this.#drop(due);
    // Unsampled shares may be missing too. The charge is withdrawn only when they are all found.
    for (const used of this.#unsampled.get(node) ?? []) this.#schedule(used);
    this.#unsampled.delete(node);
  }
}
