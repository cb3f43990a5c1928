/**
 * @module One answer a request. Remembers what was answered until the request has expired for
 * certain, so that a request that is delivered again gets the same bytes and never a second answer.
 */
import { parseJson } from "../../validation/validate.js";
import { parseSubject, streamNames } from "../../streams/subjects.js";
import type { SignRequest } from "../../streams/requests.js";
import type { Journal } from "../storage/journal.js";
import type { JournalEntry, Place } from "../storage/journal-segments.js";

export interface GivenAnswer {
  /** Hash of the request message. */
  readonly request: string;
  /**
   * What was said, undefined when the request was not worth an answer; once it is published, where
   * the journal has it: memory does not grow with the size of answers.
   */
  readonly said: Promise<JournalEntry | undefined> | Place;
  /** Forgotten after this, by this node's clock. */
  readonly until: number;
}

type Named = Pick<SignRequest, "client" | "session" | "rid">;

/** How many refusals of requests that expire too far ahead are remembered: anybody can ask for many of them. */
const maxFar = 10_000;

/** A client's requests have ids of their own; two with one id are one client's fault, and the first has the answer. */
export function requestName({ client, session, rid }: Named): string {
  return `${client}.${session}.${rid}`;
}

/** By the request's name. */
export class Answers {
  readonly #answers = new Map<string, GivenAnswer>();
  /** Those of `#answers` whose requests outlive all that are signed, the oldest first. */
  readonly #far = new Set<string>();

  /**
   * Takes up the answers that a former life left in its journal. How long those requests live is
   * not on record, so `lifetimeMs` is the longest that any may.
   */
  async restore(journal: Journal, now: number, lifetimeMs: number): Promise<void> {
    const entries = journal.read({
      from: (stream) => (stream === streamNames.shares ? 1 : Infinity),
      since: new Date(now - lifetimeMs).toISOString(),
    });
    for await (const { message, time, place } of entries) {
      const body = parseJson(message.payload);
      if (parseSubject(message.subject).kind !== "share" || !namesRequest(body)) continue;
      const name = requestName(body);
      if (this.#answers.has(name)) continue;
      this.set(name, { request: body.request, said: place, until: Date.parse(time) + lifetimeMs });
    }
  }

  get(name: string): GivenAnswer | undefined {
    return this.#answers.get(name);
  }

  set(name: string, answer: GivenAnswer): void {
    this.#answers.set(name, answer);
  }

  /** `set`, for a request that expires further ahead than any that is signed. */
  setFar(name: string, answer: GivenAnswer): void {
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

function namesRequest(body: unknown): body is Named & { request: string } {
  return (
    typeof body === "object" &&
    body !== null &&
    ["request", "client", "session", "rid"].every(
      (field) => typeof Reflect.get(body, field) === "string",
    )
  );
}
