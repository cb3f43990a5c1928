/**
 * @module Tracks the nodes that this client avoids, from its own observations and from other clients' proofs,
 * and publishes its own reports to THSM_AUDIT. Culprits and lasting suspicions survive restarts until an
 * operator clears them.
 */
import type { Subscription } from "nats";
import { describeError, HsmError } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import {
  maxEvidence,
  type BlameVerdict,
  type Misbehaviour,
  type SigningResult,
} from "../../streams/wire/audit-events.js";
import { carry } from "../../streams/wire/carried.js";
import { signAs, type SignedMessage } from "../../streams/wire/envelope.js";
import { cutReason, formatVersion } from "../../streams/wire/fields.js";
import type { Publisher } from "../../streams/access/publish.js";
import {
  allBlames,
  allClears,
  formatSubject,
  storedSubject,
  streamNames,
} from "../../streams/wire/subjects.js";
import type { Named } from "../../keys/evidence/named.js";
import type { IdentityLock } from "../identity-lock.js";
import { Ledger, ledgerSubjects, readLedger } from "../../keys/evidence/ledger.js";
import type { Written, Fields } from "../../streams/wire/written.js";
import type { BusBase } from "../bus-base.js";
import { track } from "../deadline.js";

/** A client's accusation of a node. */
export interface Charge {
  readonly node: string;
  readonly verdict: BlameVerdict;
  /** Set if the messages prove that the suspect misbehaved, provided that at most this many nodes are hostile. */
  readonly maxHostile?: number | undefined;
  readonly code: string;
  readonly text: string;
  /** Hashes of the messages that show it. */
  readonly evidence: readonly string[];
  readonly messages: readonly SignedMessage[];
  readonly party?: number;
  readonly key?: string;
  readonly rid?: string;
}

interface BlameBookOptions extends BusBase {
  readonly publisher: Pick<Publisher, "publish">;
  readonly identity: Pick<IdentityLock, "require">;
  readonly onChange: (node: string, isAvoided: boolean) => void;
  /** The minimum duration of a transient suspicion. Default 60 s. */
  readonly silenceMs?: number;
  /** Default 60 s. */
  readonly pollMs?: number;
}

/** The message size limit of THSM_AUDIT, less space for the other fields. Agents of release 0.6.0 keep a lower one. */
export function maxCarriedBytes({ roster }: Pick<Cluster, "roster">): number {
  return roster?.largeRequests === true ? 500_000 : 100_000;
}
/**
 * Polling makes up for lost notifications. Each poll reads only some subjects: if every client read all of
 * them, the load on NATS would grow quadratically with the number of clients.
 */
const pollMs = 60_000;
const subjectsPerPoll = 64;
const readDelayMs = 200;
const recordMs = 600_000;
/** Keeps a flapping node from causing a report every second. */
const minSilenceMs = 60_000;
/** How many recent charges are kept for results to refer to. */
const maxRecent = 256;

/** Suspicions that the ranking of nodes already reflects, and that end when the node works again. */
const transientCodes: ReadonlySet<string> = new Set(["silent", "refuses", "disputed"]);

type Recent = Pick<Charge, "node" | "verdict" | "evidence"> & { readonly rid: string | undefined };

export class BlameBook {
  readonly #options: BlameBookOptions;
  readonly #ledger: Ledger;
  /** Charges of this process that are not on the stream yet. */
  readonly #pending = new Map<string, Charge>();
  /** Recent charges, including duplicates that were not published. */
  readonly #recent: Recent[] = [];
  readonly #inquiries = new Map<string, Promise<unknown>>();
  readonly #subscriptions: Subscription[];
  readonly #timer: NodeJS.Timeout;
  readonly #publishing = new Set<Promise<unknown>>();
  /** In polling order. */
  readonly #subjects: string[];
  readonly #toRead = new Set<string>();
  #readTimer: NodeJS.Timeout | undefined;

  constructor(options: BlameBookOptions) {
    this.#options = options;
    this.#ledger = new Ledger(options.cluster);
    this.#subjects = ledgerSubjects(options.cluster);
    const subjectOf = new Map(this.#subjects.map((subject) => [storedSubject(subject), subject]));
    // A notification only triggers a read. The stream is authoritative, because it defines the order.
    this.#subscriptions = [allBlames, allClears].map((filter) =>
      options.connection.subscribe(storedSubject(filter), {
        callback: (error, notification) => {
          const subject = error === null ? subjectOf.get(notification.subject) : undefined;
          if (subject !== undefined) this.#scheduleRead([subject]);
        },
      }),
    );
    this.#timer = setInterval(() => this.#poll(), options.pollMs ?? pollMs);
    this.#timer.unref();
  }

  /** Reads the current reports from the stream. @throws HsmError `ERR_BROKER_UNREACHABLE` */
  async load(subjects: readonly string[] = this.#subjects): Promise<void> {
    const { cluster, reader, log } = this.#options;
    const junk = await readLedger(this.#ledger, subjects, reader);
    for (const subject of junk)
      log.warn(
        { event: "somebody-hides-what-was-said-of-a-node", subject },
        "an invalid message hides the recorded reports about a node",
      );
    for (const { name } of cluster.nodes) this.#notify(name);
  }

  isAvoided(node: string): boolean {
    return this.#inquiries.has(node) || this.#verdictOn(node) !== undefined;
  }

  /** The inquiry in progress about a node, if any. */
  inquiryInto(node: string): Promise<unknown> | undefined {
    return this.#inquiries.get(node);
  }

  /** Avoids the nodes until the inquiry has finished. */
  async during<T>(nodes: readonly string[], inquiry: Promise<T>): Promise<T> {
    for (const node of nodes) this.#inquiries.set(node, inquiry);
    for (const node of nodes) this.#notify(node);
    try {
      return await inquiry;
    } finally {
      for (const node of nodes) this.#inquiries.delete(node);
      for (const node of nodes) this.#notify(node);
    }
  }

  /** Whether the node is proven to have misbehaved. `tolerated`: the number of hostile nodes against which the proof must hold. */
  isCulprit(node: string, tolerated: number = Infinity): boolean {
    const holds = ({ maxHostile = -1 }: Pick<Charge, "maxHostile">): boolean =>
      maxHostile >= tolerated;
    return (
      this.#verdictOn(node) === "culprit" ||
      holds(this.#pending.get(node) ?? {}) ||
      this.#ledger.of(node).some(holds)
    );
  }

  /** The nodes that this client has charged for these requests, as fields of the `result` event. */
  namedOver(rids: readonly string[]): Named {
    return named(this.#recent.filter(({ rid }) => rid !== undefined && rids.includes(rid)));
  }

  /** Records the charge, and publishes it unless it repeats a known one. */
  charge(charge: Charge): void {
    const { log } = this.#options;
    const { node, verdict, code, evidence, rid, text } = charge;
    this.#recent.push({ node, verdict, evidence, rid });
    if (this.#recent.length > maxRecent) this.#recent.shift();
    if (!this.#isNew(charge)) return;
    const facts = { node, rid, code, evidence: evidence[0], reason: text };
    if (verdict === "culprit") log.error({ event: "culprit", ...facts }, "culprit");
    else log.error({ event: "suspect", ...facts }, "suspect");
    this.#pending.set(node, charge);
    this.#notify(node);
    this.#report(charge);
  }

  /**
   * Withdraws this client's suspicion with this code. Other reports about the node remain. Returns false if the
   * caller must retry, because the suspicion is not stored yet.
   */
  withdraw(charge: Charge): boolean {
    const { node, code } = charge;
    if (this.#pending.has(node)) return false;
    const { client, log } = this.#options;
    const isRecorded = this.#ledger
      .of(node)
      .some(
        ({ verdict, body }) =>
          verdict === "suspect" && body.client === client && body.code === code,
      );
    if (!isRecorded) return true;
    log.warn(
      { event: "suspicion-withdrawn", node, code, reason: charge.text },
      "suspicion withdrawn",
    );
    this.#report({ ...charge, verdict: "withdrawn" });
    return true;
  }

  /** Called when a node answers in time. Withdraws only a transient suspicion by this client. */
  answered(node: string): void {
    const { silenceMs = minSilenceMs } = this.#options;
    if (this.#publishing.size > 0) return;
    const body = this.#ownReportOn(node);
    if (body === undefined || !transientCodes.has(body.code)) return;
    if (Date.now() - Date.parse(body.time) < silenceMs) return;
    const text = `node ${node} answers in time again`;
    this.withdraw({ node, verdict: "suspect", code: body.code, text, evidence: [], messages: [] });
  }

  /** Resolves when the pending publications have finished. */
  async idle(): Promise<void> {
    await Promise.all(this.#publishing);
  }

  close(): void {
    clearInterval(this.#timer);
    clearTimeout(this.#readTimer);
    for (const one of this.#subscriptions) one.unsubscribe();
  }

  #report(charge: Charge): void {
    track(this.#publishing, this.#publish(charge));
  }

  async #publish(charge: Charge): Promise<void> {
    const { client, cluster, identity, publisher, log } = this.#options;
    const { node } = charge;
    try {
      const subject = formatSubject({ kind: "blame", client, node });
      const body = bodyOf(client, charge, maxCarriedBytes(cluster));
      const message = signAs<Misbehaviour>(identity.require(), streamNames.audit, subject, body);
      const { seq } = await publisher.publish(message, { timeoutMs: recordMs });
      this.#ledger.apply({ ...message, seq, time: "" }, true);
      this.#pending.delete(node);
      this.#notify(node);
    } catch (error) {
      log.warn(
        { event: "blame-not-recorded", node, error: describeError(error) },
        "cannot record the report about a misbehaving node",
      );
    }
  }

  #isNew({ node, verdict, code, maxHostile }: Charge): boolean {
    if (verdict === "culprit" || maxHostile !== undefined) return !this.isCulprit(node, maxHostile);
    if (this.#verdictOn(node) !== undefined) return false;
    // The ledger keeps one report per client and node. A transient suspicion must not replace another report.
    const previous = this.#pending.get(node) ?? this.#ownReportOn(node);
    return previous === undefined || (previous.code !== code && !transientCodes.has(code));
  }

  #ownReportOn(node: string): Misbehaviour | undefined {
    return this.#ledger.of(node).find(({ body }) => body.client === this.#options.client)?.body;
  }

  /** The verdict for which the node is avoided with all keys. */
  #verdictOn(node: string): BlameVerdict | undefined {
    const pending = this.#pending.get(node);
    if (pending !== undefined && isForAllKeys(pending.code, pending.maxHostile)) {
      return pending.verdict;
    }
    const { client } = this.#options;
    // Another client's report counts only if it is proven.
    return this.#ledger
      .of(node)
      .find(
        ({ verdict, body, maxHostile }) =>
          verdict === "culprit" || (body.client === client && isForAllKeys(body.code, maxHostile)),
      )?.verdict;
  }

  #notify(node: string): void {
    this.#options.onChange(node, this.isAvoided(node));
  }

  #poll(): void {
    const next = this.#subjects.splice(0, subjectsPerPoll);
    this.#subjects.push(...next);
    this.#scheduleRead(next);
  }

  /** Schedules a read. Subjects that are notified in quick succession are read together. */
  #scheduleRead(subjects: readonly string[]): void {
    for (const subject of subjects) this.#toRead.add(subject);
    this.#readTimer ??= setTimeout(() => {
      this.#readTimer = undefined;
      const toRead = [...this.#toRead];
      this.#toRead.clear();
      this.load(toRead).catch((error: unknown) => {
        const closed = error instanceof HsmError && this.#options.connection.isClosed();
        if (!closed)
          this.#options.log.warn(
            { event: "cannot-read-blames", error: describeError(error) },
            "cannot read the reports about misbehaving nodes",
          );
      });
    }, readDelayMs);
    this.#readTimer.unref();
  }
}

function isForAllKeys(code: string, maxHostile: number | undefined): boolean {
  return !transientCodes.has(code) && maxHostile === undefined;
}

function named(charges: readonly Recent[]): Named {
  const of = (wanted: BlameVerdict): string[] =>
    charges.flatMap(({ node, verdict }) => (verdict === wanted ? [node] : []));
  const lists = {
    culprits: of("culprit"),
    suspects: of("suspect").filter((node) => !of("culprit").includes(node)),
    evidence: charges.flatMap(({ evidence }) => evidence),
  } satisfies Fields<SigningResult>;
  return Object.fromEntries(
    Object.entries(lists).flatMap(([field, all]) =>
      all.length === 0 ? [] : [[field, [...new Set(all)].slice(0, maxEvidence)]],
    ),
  );
}

function bodyOf(client: string, charge: Charge, maxBytes: number): Written<Misbehaviour> {
  const { node, verdict, code, text, party, key, rid, evidence, messages } = charge;
  const carried = messages.map(carry);
  const fits = carried.length > 0 && JSON.stringify(carried).length <= maxBytes;
  return {
    version: formatVersion,
    type: "misbehaviour",
    client,
    node,
    verdict,
    code,
    text: cutReason(text),
    party,
    key,
    rid,
    evidence: evidence.length > 0 ? evidence : undefined,
    messages: fits ? carried : undefined,
    time: new Date().toISOString(),
  };
}
