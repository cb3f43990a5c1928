/**
 * @module Checks that each session is opened once, numbers its requests from 1 without gaps or repeats, and is
 * closed with the right count. Order across streams is untrusted, so the checks run at the end.
 *
 * A missing request was removed or never stored. During an outage, 0.1.0 gave up requests and reused their
 * numbers, although both might be stored. Checkpoints distinguish the cases: if later roots from k nodes
 * match, nothing was removed.
 */
import type {
  SessionClosed,
  SessionOpened,
  SigningFailure,
} from "../../streams/wire/audit-events.js";
import type { SignRequest } from "../../streams/wire/requests.js";
import type { StreamName } from "../../streams/wire/subjects.js";
import type { HistoryBounds } from "../history/sources.js";
import type { Read } from "./admit.js";
import {
  lackAt,
  type FindingCode,
  type FindingFacts,
  type Lack,
  type Reporter,
} from "./findings.js";
import { closingFacts } from "./signing-facts.js";
import type { Proposal } from "../../streams/wire/key-event.js";

/** How long a client kept trying to store a request after the call had failed. */
const recordMs = 600_000;
/** Failure codes of a request that NATS did not acknowledge. With any other code, the request was stored. */
const unacknowledged: ReadonlySet<string> = new Set([
  "ERR_ABORTED",
  "ERR_BROKER",
  "ERR_BROKER_UNREACHABLE",
  "ERR_CONFLICT",
  "ERR_STREAM_FULL",
]);

interface Session {
  readonly id: string;
  readonly client: string;
  opened?: { readonly seq: number } & Pick<SessionOpened, "token" | "application" | "time">;
  closed?: { readonly seq: number; readonly requests: number; readonly stored: string };
  /** When the first of its requests and events was stored. */
  readonly firstStored: string;
  /** Requests 1 to `upTo` have been read. */
  upTo: number;
  /** The entry of request `upTo`. */
  upToAt: number;
  /** Later request numbers → their entries in THSM_REQ. */
  readonly ahead: Map<number, number>;
  /** The entry of its first stored request. */
  firstAt: number;
  /** Token of a requested key → the entry of the first such request. */
  readonly tokens: Map<string, number>;
  /** The largest threshold of those keys. This many nodes include an honest one. */
  threshold: number;
  /** The time of its last activity, by the client's clock. */
  lastMs: number;
  /** Findings that become notes if the nodes' checkpoints show that THSM_REQ is intact. */
  readonly doubtful: Parameters<Reporter>[];
}

export class Sessions {
  readonly #report: Reporter;
  readonly #sessions = new Map<string, Session>();
  readonly #audited: HistoryBounds | undefined;
  readonly #mayLackOpenings: boolean;

  /** `audited`: only some of the entries within these bounds are read, among them the opening of each session, unless it was lost. */
  constructor(report: Reporter, audited: HistoryBounds | undefined, mayLackOpenings: boolean) {
    this.#audited = audited;
    this.#mayLackOpenings = mayLackOpenings;
    this.#report = report;
  }

  get size(): number {
    return this.#sessions.size;
  }

  /** Whether some client has a session with this id. */
  has(id: string): boolean {
    return this.#sessions.values().some((session) => session.id === id);
  }

  /** Takes a stored request once, however many parts it has. `keys` are those of its keys that exist. */
  request({ message, body }: Read<SignRequest>, keys: readonly Proposal[]): void {
    const session = this.#of({ message, body });
    session.lastMs = Math.max(session.lastMs, Date.parse(body.expires));
    if (session.firstAt === 0) session.firstAt = message.seq;
    for (const { token, threshold } of keys) {
      session.threshold = Math.max(session.threshold, threshold);
      session.tokens.getOrInsert(token, message.seq);
    }
    const { seq } = body;
    if (seq < 1 || seq <= session.upTo || session.ahead.has(seq)) {
      const what = `has a second request numbered ${seq}`;
      session.doubtful.push([factsOf("AUDIT_SESSION_GAP", "THSM_REQ", message.seq, session, what)]);
      return;
    }
    session.ahead.set(seq, message.seq);
    for (let at; (at = session.ahead.get(session.upTo + 1)) !== undefined;) {
      session.ahead.delete(++session.upTo);
      session.upToAt = at;
    }
  }

  event({ message, body }: Read<SessionOpened | SessionClosed>): void {
    const session = this.#of({ message, body });
    session.lastMs = Math.max(session.lastMs, Date.parse(body.time));
    const { seq } = message;
    const known = body.type === "session-opened" ? session.opened : session.closed;
    if (known !== undefined) {
      const what = `has a second ${body.type} event, dated ${body.time}`;
      this.#report(factsOf("AUDIT_SESSION_DUPLICATE", "THSM_AUDIT", seq, session, what));
    } else if (body.type === "session-opened") {
      const { token, application, time } = body;
      session.opened = { seq, token, application, time };
    } else session.closed = { seq, requests: body.requests, stored: message.time };
  }

  /** The failure of a request that is not stored. */
  unstored(read: Read<SigningFailure>): void {
    const session = this.#of(read);
    session.lastMs = Math.max(session.lastMs, Date.parse(read.body.time));
    const facts = closingFacts(
      "AUDIT_RESULT_WITHOUT_REQUEST",
      read,
      "but that request is not stored",
    );
    const lack = lackAt(read.message.time, "THSM_REQ");
    if (unacknowledged.has(read.body.code)) session.doubtful.push([facts, lack]);
    else this.#report(facts, lack);
  }

  /** `attestedMs` gives the time up to which that many nodes attest that THSM_REQ has lost nothing. */
  finish(attestedMs: (nodes: number) => number): void {
    for (const session of this.#sessions.values()) {
      const { opened, closed } = session;
      if (opened === undefined) {
        const what = "has no session-opened event";
        const [stream, seq] = closed
          ? (["THSM_AUDIT", closed.seq] as const)
          : (["THSM_REQ", session.firstAt] as const);
        const lack: Lack = { streams: ["THSM_AUDIT"], until: session.firstStored };
        if (!this.#mayLackOpenings)
          this.#report(factsOf("AUDIT_SESSION_NOT_OPENED", stream, seq, session, what), lack);
      } else {
        for (const [token, seq] of session.tokens) {
          if (token === opened.token) continue;
          const what = `was opened for token ${opened.token} but used a key of token ${token}`;
          this.#report(factsOf("AUDIT_SESSION_WRONG_TOKEN", "THSM_REQ", seq, session, what));
        }
      }
      this.#finishNumbers(session);
      const isAttested =
        session.threshold > 0 && attestedMs(session.threshold) > session.lastMs + recordMs;
      for (const [facts, lack] of session.doubtful) {
        this.#report(isAttested ? { ...facts, code: "AUDIT_SESSION_OUTAGE" } : facts, lack);
      }
      if (opened !== undefined && closed === undefined) {
        const what = `is still open; ${opened.application} opened it at ${opened.time}`;
        this.#report(factsOf("AUDIT_SESSION_OPEN", "THSM_AUDIT", opened.seq, session, what));
      }
    }
  }

  #finishNumbers(session: Session): void {
    const { closed, upTo, ahead, doubtful } = session;
    const audited = this.#audited;
    const isReadWhole =
      audited === undefined || (session.opened?.seq ?? 0) > audited.THSM_AUDIT.last;
    const reportFinding = (stream: StreamName, seq: number, what: string, lack: Lack): void => {
      if (isReadWhole || (lack.after ?? 0) > audited.THSM_REQ.settled)
        doubtful.push([factsOf("AUDIT_SESSION_GAP", stream, seq, session, what), lack]);
    };
    const streams = ["THSM_REQ"] as const;
    // A session's first request cannot be older than the session.
    const since = session.opened && session.firstStored;
    let [expected, after] = [upTo + 1, session.upToAt];
    for (const [seq, at] of [...ahead].toSorted(([one], [other]) => one - other)) {
      const last = seq - 1;
      const which = last === expected ? `request ${last}` : `requests ${expected} to ${last}`;
      if (last >= expected)
        reportFinding("THSM_REQ", at, `is missing ${which}`, { streams, after, before: at, since });
      [expected, after] = [seq + 1, at];
    }
    const found = expected - 1;
    if (closed !== undefined && closed.requests !== found) {
      const what = `was closed after ${closed.requests} requests, but the last stored request is number ${found}`;
      const lack = { streams: closed.requests > found ? streams : [], after, since };
      reportFinding("THSM_AUDIT", closed.seq, what, { ...lack, until: closed.stored });
    }
  }

  #of({ message, body }: Read<{ readonly client: string; readonly session: string }>): Session {
    const { client, session: id } = body;
    // Session ids are unique only per client.
    return this.#sessions.getOrInsertComputed(`${client} ${id}`, () => ({
      id,
      client,
      firstStored: message.time,
      upTo: 0,
      upToAt: 0,
      ahead: new Map(),
      firstAt: 0,
      tokens: new Map(),
      threshold: 0,
      lastMs: 0,
      doubtful: [],
    }));
  }
}

function factsOf(
  code: FindingCode,
  stream: StreamName,
  seq: number,
  { id, client }: Session,
  what: string,
): FindingFacts {
  const text = `session ${id} of client ${client} ${what}`;
  return { code, stream, seq: [seq], client, session: id, text };
}
