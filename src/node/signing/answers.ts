/**
 * @module Ensures one answer per request. Each answer is remembered until its request has certainly expired, so
 * a redelivered request gets the same bytes again.
 */
import { parseJson } from "../../base/validation/validate.js";
import { parseSubject, streamNames } from "../../streams/wire/subjects.js";
import { hasParts } from "../../streams/wire/parts.js";
import type { SignRequest } from "../../streams/wire/requests.js";
import type { Journal } from "../storage/journal.js";
import type { JournalEntry, JournalLocation } from "../../streams/files/journal-segments.js";

export interface RememberedAnswer {
  /** Hash of the request message. */
  readonly request: string;
  /**
   * The pending journal entry, which is undefined if the request was ignored. Once the answer is published,
   * only its location in the journal is kept, so that memory use does not depend on the size of answers.
   */
  readonly entry: Promise<JournalEntry | undefined> | JournalLocation;
  /** Forgotten after this, by this node's clock. */
  readonly until: number;
}

type Named = Pick<SignRequest, "client" | "session" | "rid">;

/** Limits the remembered refusals of requests that expire too far ahead, because any client can send many. */
const maxFar = 10_000;
/** Twice the number of requests that a starting node reads again. */
const newestMessages = 2048;

/** Request ids are scoped to a client's session. If a client reuses one in ordinary requests, only the first is answered. */
export function requestName({ client, session, rid }: Named): string {
  return `${client}.${session}.${rid}`;
}

/** Keyed by `requestName`, or for a request with parts by its hash. */
export class Answers {
  /** Whether the journal may lack answers of earlier runs. */
  hasGaps: boolean = false;
  readonly #answers = new Map<string, RememberedAnswer>();
  /** The names in `#answers` whose requests exceed the maximum lifetime, oldest first. */
  readonly #far = new Set<string>();

  /**
   * Restores the answers of earlier runs from the journal. It does not record when their requests expire, so
   * `lifetimeMs` must be the maximum lifetime.
   */
  async restore(journal: Journal, now: number, lifetimeMs: number): Promise<void> {
    const since = new Date(now - lifetimeMs).toISOString();
    const onGap = (): void => void (this.hasGaps = true);
    await this.#restore(journal.read({ from: answersFrom(1), since, onGap }), lifetimeMs, 0);
  }

  /** The node reads its last requests again. A clock that was wrong must not hide the answers to them, so their time is ignored. */
  async restoreNewest(journal: Journal, now: number, lifetimeMs: number): Promise<void> {
    const from = answersFrom(Math.max(1, journal.end.n - newestMessages));
    await this.#restore(journal.read({ from }), lifetimeMs, now);
  }

  async #restore(
    entries: ReturnType<Journal["read"]>,
    lifetimeMs: number,
    earliest: number,
  ): Promise<void> {
    for await (const { message, time, place } of entries) {
      const body = parseJson(message.payload);
      if (parseSubject(message.subject).kind !== "share" || !namesRequest(body)) continue;
      const name = hasParts(body) ? body.request : requestName(body);
      const known = this.#answers.get(name) ?? { request: body.request, entry: place, until: 0 };
      const until = Math.max(known.until, Math.max(earliest, Date.parse(time)) + lifetimeMs);
      this.set(name, { ...known, until });
    }
  }

  get(name: string): RememberedAnswer | undefined {
    return this.#answers.get(name);
  }

  set(name: string, answer: RememberedAnswer): void {
    this.#answers.set(name, answer);
  }

  /** As `set`, for a request that exceeds the maximum lifetime. */
  setFar(name: string, answer: RememberedAnswer): void {
    this.set(name, answer);
    this.#far.add(name);
    const [oldest = name] = this.#far;
    if (this.#far.size > maxFar) this.delete(oldest);
  }

  delete(name: string): void {
    this.#answers.delete(name);
    this.#far.delete(name);
  }

  get size(): number {
    return this.#answers.size;
  }

  forgetExpired(now: number): void {
    for (const [name, { until }] of this.#answers) {
      if (until < now) this.delete(name);
    }
  }
}

function answersFrom(n: number): (stream: string) => number {
  return (stream) => (stream === streamNames.shares ? n : Infinity);
}

function namesRequest(body: unknown): body is Named & { request: string } {
  return (
    typeof body === "object" &&
    body !== null &&
    ["request", "client", "session", ...(hasParts(body) ? [] : ["rid"])].every(
      (field) => typeof Reflect.get(body, field) === "string",
    )
  );
}
