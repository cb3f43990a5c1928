/** @module The hash chain of a session's events. Each event has a number and the hash of its predecessor. */
import type { IdentityKey } from "../../identity/identity-key.js";
import { sessionEventVersion, type AuditEvent } from "../../streams/wire/audit-events.js";
import { chainStart, signAs, type SignedMessage } from "../../streams/wire/envelope.js";
import { formatSubject, streamNames } from "../../streams/wire/subjects.js";
import type { Written } from "../../streams/wire/written.js";

type SessionEvent = Extract<AuditEvent, { session: string }>;
/** An event of a session, without the fields that the chain adds. */
export type SessionEventFields<Event = SessionEvent> = Written<
  Event,
  "version" | "client" | "session" | "time" | "n" | "prev"
>;

/** The last event of a chain. */
interface Newest {
  readonly n: number;
  readonly hash: string;
}

export class SessionChain {
  readonly #client: string;
  readonly #session: string;
  #newest: Newest;

  /** Pass `newest` to continue a session that another process has opened. */
  constructor(client: string, session: string, newest: Newest = { n: 0, hash: chainStart }) {
    this.#client = client;
    this.#session = session;
    this.#newest = newest;
  }

  /** Appends an event to the chain, and returns it signed. */
  sign(key: IdentityKey, event: SessionEventFields): SignedMessage {
    const [client, session] = [this.#client, this.#session];
    const subject = formatSubject({ kind: "client-audit", client, session });
    const n = this.#newest.n + 1;
    const message = signAs<SessionEvent>(key, streamNames.audit, subject, {
      version: sessionEventVersion,
      client,
      session,
      ...event,
      time: new Date().toISOString(),
      n,
      prev: this.#newest.hash,
    });
    this.#newest = { n, hash: message.hash };
    return message;
  }
}
