/** @module Requests to JetStream, with hedging, retries and a deadline. */
import { setTimeout as delay } from "node:timers/promises";
import { createInbox, type Msg, type NatsConnection } from "nats";
import { HsmError } from "../../base/errors.js";
import { inboxPrefixOf, onPublishDenied } from "../connection/connection.js";
import { linkOf, type LeaderRequests } from "../connection/link.js";
import { missingResponderCheck, noteRefusal, whyUnavailable } from "./refusals.js";
import { isLeaderless, isTransient } from "./replies.js";

const tryMs = 2000;
/**
 * A request may reach a server that is partitioned from the others. It is therefore repeated once it has taken
 * this multiple of the average response time, but not before `minHedgeMs`.
 */
const hedgeFactor = 4;
const minHedgeMs = 50;
/** Long enough for a stream to replace a leader that has crashed. */
const deadlineMs = 10_000;
/**
 * Initial and maximum retry delay while a stream has no responders: it is being created, or electing a leader.
 */
const electionMs = 100;
const maxElectionMs = 500;
/** A server that has lost only its link to the leader answers too, and may be nearer. */
const leaderGraceMs = 500;

/** The server's permissions do not allow this login to send requests to the subject. */
export class ReadDenied extends HsmError {
  constructor(subject: string) {
    super(
      "ERR_BROKER",
      `not permitted to read ${subject}: run thsm doctor on the NATS servers, to check their server.conf`,
    );
  }
}

type Reply = Msg | "denied" | "silence";

interface PendingRequest {
  readonly subject: string;
  readonly settle: (reply: Reply) => void;
}

/**
 * Uses its own inbox. The library's `request` mistakes a stored message whose sender forged a status line for
 * the server's "503", so one such message would stop every replay.
 */
export class JetStreamRequests {
  readonly #connection: NatsConnection;
  readonly #inbox: string;
  readonly #open = new Map<string, PendingRequest>();
  #isListening = false;
  #count = 0;
  /** Exponentially weighted average of the response time. */
  #averageMs = 0;

  constructor(connection: NatsConnection) {
    this.#connection = connection;
    this.#inbox = createInbox(inboxPrefixOf(connection));
    linkOf(connection)?.onReconnect(() => {
      for (const { settle } of this.#open.values()) settle("silence");
    });
  }

  /**
   * Sends one request and passes each reply to `take`, until `take` returns false or the server pauses. Never
   * fails. There is no overall deadline, so `take` must limit the number of replies.
   */
  gather(subject: string, payload: string, take: (answer: Msg) => boolean): Promise<void> {
    return new Promise((resolve) => {
      const id = (++this.#count).toString(36);
      const end = (): void => {
        clearTimeout(timer);
        this.#open.delete(id);
        resolve();
      };
      let isFlowing = false;
      // Runs after pending I/O, because this process may have been busy rather than the server silent.
      const checkIdle = (): void => {
        if (isFlowing && this.#open.has(id)) timer.refresh();
        else end();
        isFlowing = false;
      };
      const timer = setTimeout(() => setImmediate(checkIdle), this.#hedgeMs);
      const settle = (reply: Reply): void => {
        isFlowing = true;
        if (typeof reply === "string" || !take(reply)) end();
      };
      this.#open.set(id, { subject, settle });
      if (!this.#send(id, subject, payload)) end();
    });
  }

  /**
   * Returns the server's reply, retrying after silence, transient errors, and replies that are `isStale`.
   * @throws HsmError `ERR_BROKER` if the login lacks permission, `ERR_BROKER_UNREACHABLE`
   */
  async request(
    subject: string,
    payload: string,
    leaderRequests?: LeaderRequests,
    isStale?: (reply: Msg) => boolean,
  ): Promise<Msg> {
    const deadline = performance.now() + deadlineMs;
    const [stream = subject] = /THSM_[A-Z]+/.exec(subject) ?? [];
    const lacksResponder = missingResponderCheck(this.#connection);
    for (let attempt = 1; ; attempt++) {
      leaderRequests?.sent();
      const reply = await this.#attempt(subject, payload, isStale);
      if (reply === "denied") throw new ReadDenied(subject);
      const hasNoLeader = reply !== "silence" && isStale?.(reply) === true;
      if (reply !== "silence" && !isTransient(reply) && !hasNoLeader) {
        noteRefusal(this.#connection, stream);
        if (leaderRequests !== undefined && !isLeaderless(reply)) leaderRequests.answered();
        return reply;
      }
      if (reply !== "silence")
        noteRefusal(this.#connection, stream, hasNoLeader ? "no-leader" : reply);
      else if (subject.startsWith("$JS.API.DIRECT.") && lacksResponder())
        noteRefusal(this.#connection, stream, "no-responder");
      if (performance.now() >= deadline || this.#connection.isClosed()) {
        const reason =
          whyUnavailable(this.#connection, stream) ?? "NATS does not respond to read requests";
        throw new HsmError("ERR_BROKER_UNREACHABLE", `${reason} (${subject})`);
      }
      if (reply !== "silence") await delay(Math.min(maxElectionMs, electionMs * attempt));
    }
  }

  #attempt(subject: string, payload: string, isStale?: (reply: Msg) => boolean): Promise<Reply> {
    return new Promise((resolve) => {
      const id = (++this.#count).toString(36);
      let hedge: NodeJS.Timeout | undefined;
      let grace: NodeJS.Timeout | undefined;
      let sentMs = 0;
      const settle = (reply: Reply): void => {
        clearTimeout(grace);
        clearTimeout(timer);
        clearTimeout(hedge);
        // The wait for a leader is no response time, and would delay later hedges.
        if (reply !== "silence" && grace === undefined)
          this.#averageMs += (performance.now() - sentMs - this.#averageMs) / 16;
        this.#open.delete(id);
        resolve(reply);
      };
      // As in `gather`, a reply that has arrived while this process was busy comes first.
      const timer = setTimeout(
        () => setImmediate(() => this.#open.get(id)?.settle("silence")),
        tryMs,
      );
      const send = (nextMs: number): void => {
        sentMs = performance.now();
        if (this.#send(id, subject, payload)) hedge = setTimeout(() => send(2 * nextMs), nextMs);
        else settle("silence");
      };
      const receive = (reply: Reply): void => {
        if (typeof reply === "string" || isStale?.(reply) !== true) settle(reply);
        else grace ??= setTimeout(settle, leaderGraceMs, reply);
      };
      this.#open.set(id, { subject, settle: receive });
      send(this.#hedgeMs);
    });
  }

  get #hedgeMs(): number {
    return Math.max(minHedgeMs, hedgeFactor * this.#averageMs);
  }

  /** False when the connection is closed. */
  #send(id: string, subject: string, payload: string): boolean {
    try {
      this.#listen();
      this.#connection.publish(subject, payload, { reply: `${this.#inbox}.${id}` });
      return true;
    } catch {
      return false;
    }
  }

  #listen(): void {
    if (this.#isListening) return;
    this.#connection.subscribe(`${this.#inbox}.*`, {
      callback: (error, reply) => {
        if (error !== null) return;
        this.#open.get(reply.subject.slice(this.#inbox.length + 1))?.settle(reply);
      },
    });
    onPublishDenied(this.#connection, (denied) => {
      for (const { subject, settle } of this.#open.values()) {
        if (subject === denied) settle("denied");
      }
    });
    this.#isListening = true;
  }
}
