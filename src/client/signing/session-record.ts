/**
 * @module What a session puts on record: its opening, its numbered requests, what came of them, and its
 * closing, in this order.
 */
import { describeError, HsmError } from "../../errors.js";
import { signMessage, type SignedMessage } from "../../streams/envelope.js";
import { formatVersion } from "../../streams/fields.js";
import { formatSubject, streamNames } from "../../streams/subjects.js";
import type { Bus } from "../bus.js";
import type { Unsaid } from "../outbox/lines.js";
import { Seats, type Seat } from "./slots.js";
import { SessionChain } from "./session-chain.js";
import { atMost, within } from "../deadline.js";
import type { RequestFields } from "./work.js";

export interface PublishedRequest {
  readonly message: SignedMessage;
  /** Undefined when its subject is its own. */
  readonly seat: Seat | undefined;
  /** Who asks has no use for its seat any more: it is free when `silence` resolves, which begins once it is stored. */
  readonly leave: (silence: () => Promise<void>) => void;
  /** Settles once the stream has it, or the deadline has passed. */
  readonly stored: Promise<unknown>;
  /** Whether it is on its stream, or may get there yet: it is brought there then. */
  readonly isTaken: Promise<boolean>;
}

/** A request that is on no stream: its number is free. */
interface Unstored {
  readonly seq: number;
  readonly message: SignedMessage;
  readonly fields: RequestFields;
}

interface Publication extends Pick<PublishedRequest, "stored" | "isTaken"> {
  /** Settles when a request that is taken is on its stream for certain. */
  readonly delivered: () => Promise<unknown>;
}

/** What a publication takes at most to end when it is told to. */
const decideMs = 1000;

export class SessionRecord {
  readonly #bus: Bus;
  readonly #client: string;
  readonly #session: string;
  readonly #chain: SessionChain;
  /** Requests whose storage is not decided. */
  readonly #undecided = new Set<Promise<unknown>>();
  readonly #ending = new AbortController();
  readonly #opening: Promise<unknown>;
  #isOpened = false;
  /** The highest number that a request has taken. */
  #requests = 0;
  readonly #free: Unstored[] = [];
  readonly #seats = new Seats();
  /** Ids of requests that are not decided, and whether another one names them. */
  readonly #named = new Map<string, boolean>();
  /** What the next process needs to close the session, should this one die. */
  readonly #head: { event: SignedMessage; requests: number; unsaid: readonly Unsaid[] };

  /** @throws HsmError `ERR_NOT_LOGGED_IN` */
  constructor(bus: Bus, client: string, session: string, token: string, application: string) {
    this.#bus = bus;
    this.#client = client;
    this.#session = session;
    this.#chain = new SessionChain(client, session);
    const shown = application.slice(0, 200);
    const opened = { type: "session-opened", token, application: shown };
    const event = this.#chain.sign(bus.identity.require(), opened);
    this.#head = { event, requests: 0, unsaid: [] };
    bus.outbox.hold(session, this.#head);
    this.#opening = this.#open(event);
    this.#opening.catch(() => undefined);
  }

  async #open(event: SignedMessage): Promise<void> {
    await this.#bus.outbox.publish(event);
    this.#isOpened = true;
  }

  /** Resolves when the opening is on record. @throws HsmError `ERR_STREAM_FULL`, `ERR_BROKER_UNREACHABLE` */
  async openedBy(deadlineMs: number): Promise<void> {
    if (this.#isOpened) return;
    const opened = Promise.race([this.#opening, this.#bus.outbox.refusal(streamNames.audit)]);
    await within(opened, { deadlineMs, late: () => unacknowledged(streamNames.audit) });
  }

  /** Publishes a request with the next number. @throws HsmError `ERR_NOT_LOGGED_IN` */
  request(fields: RequestFields, deadlineMs: number): PublishedRequest {
    const [bus, client, session] = [this.#bus, this.#client, this.#session];
    const { kind, rid, ...rest } = fields;
    const seat = bus.health.haveAll("seats") ? this.#seats.take() : undefined;
    const spot = seat === undefined ? { rid } : { seat: seat.number };
    const subject = formatSubject({ kind: "request", client, session, ...spot });
    const seq = this.#free.at(-1)?.seq ?? this.#requests + 1;
    const message = signMessage(bus.identity.require(), streamNames.requests, subject, {
      version: formatVersion,
      // First what a reader looks for.
      kind,
      client,
      session,
      seq,
      rid,
      ...rest,
    });
    // Only a request that is really sent takes a number.
    if (this.#free.pop() === undefined) this.#requests = seq;
    const publication = this.#publish({ seq, message, fields }, deadlineMs);
    const { stored, isTaken } = publication;
    const limits = { deadlineMs, late: () => unacknowledged(streamNames.requests) };
    const leave = (silence: () => Promise<void>): void => {
      if (seat !== undefined) void leaveAfter(seat, publication, silence);
    };
    return { message, seat, leave, stored: within(stored, limits), isTaken };
  }

  #publish(request: Unstored, deadlineMs: number): Publication {
    const { seq, message, fields } = request;
    const { outbox } = this.#bus;
    let isTaken = false;
    let delivered: Promise<unknown> = Promise.resolve();
    const taken = (delivery: Promise<unknown>): void => {
      isTaken = true;
      delivered = delivery;
      this.#head.requests = Math.max(seq, this.#head.requests);
    };
    if (fields.of !== undefined && this.#named.has(fields.of)) this.#named.set(fields.of, true);
    this.#named.set(fields.rid, false);
    const limits = { timeoutMs: Math.max(1, deadlineMs - Date.now()), signal: this.#ending.signal };
    const stored = outbox.ask(message, limits, taken);
    const decided = stored.then(
      () => true,
      () => {
        // What names it makes sense only with it.
        if (this.#named.get(fields.rid) === true && !isTaken) {
          taken(outbox.say(message));
        }
        if (!isTaken) this.#free.push(request);
        return isTaken;
      },
    );
    void decided.then(() => this.#named.delete(fields.rid));
    track(this.#undecided, decided);
    return { stored, isTaken: decided, delivered: () => delivered };
  }

  /**
   * Puts an event on record. Resolves once it outlasts this process; it is published then, however long that takes.
   * @throws HsmError `ERR_NOT_LOGGED_IN`
   */
  async say(event: object): Promise<void> {
    const { outbox, identity, log } = this.#bus;
    if (outbox.isFull) {
      // It has no number yet, so the chain lacks nothing.
      log.error(
        { event: "too-much-waits-for-thsm-audit", session: this.#session },
        "too much waits for THSM_AUDIT: event left out",
      );
      return;
    }
    const message = this.#chain.sign(identity.require(), event);
    this.#head.event = message;
    await outbox.say(message);
  }

  /**
   * Resolves once a result outlasts this process that `sayLater` will say, with more in it: should this process die
   * before, the next one says it as it is.
   */
  async foresee(result: Unsaid): Promise<void> {
    this.#head.unsaid = [...this.#head.unsaid, result];
    await this.#bus.outbox.note(this.#session, this.#head);
  }

  /** `say`, for what nobody waits for. `foreseen`: of which it is the last word. */
  sayLater(event: object, foreseen?: Unsaid): void {
    if (foreseen !== undefined) {
      this.#head.unsaid = this.#head.unsaid.filter((one) => one !== foreseen);
    }
    this.say(event).catch((error: unknown) => {
      const facts = { session: this.#session, error: describeError(error) };
      this.#bus.log.error({ event: "audit-event-lost", ...facts }, "audit event lost");
    });
  }

  /** The session's last word, after all others. Resolves when it is stored, or has waited so long for that. */
  async close(patienceMs: number): Promise<void> {
    const { identity, leftBehind, outbox, log } = this.#bus;
    await atMost(patienceMs, this.#undecided);
    this.#ending.abort();
    await atMost(decideMs, this.#undecided);
    this.#fillGaps();
    const session = this.#session;
    let end;
    try {
      const closed = { type: "session-closed", requests: this.#requests };
      end = this.#chain.sign(identity.require(), closed);
    } catch (error) {
      log.warn(
        { event: "not-closed-until-the-next-login", session, error: describeError(error) },
        "cannot record the end of a session until the next login",
      );
      leftBehind.add(session, this.#head);
      return;
    }
    const stored = outbox.publish(end);
    outbox.release(session);
    await atMost(patienceMs, [stored]);
  }

  /** A number that is free at the end of all is none; one between others needs its request after all. */
  #fillGaps(): void {
    const free = this.#free.splice(0).toSorted((a, b) => b.seq - a.seq);
    for (const { seq, message, fields } of free) {
      if (seq === this.#requests) this.#requests -= 1;
      else {
        void this.#bus.outbox.say(message);
        if (fields.kind === "sign" && fields.attempt === 1) {
          const reason = "the stream initially refused the request";
          this.sayLater({
            type: "failure",
            rid: fields.rid,
            key: fields["key"],
            code: "ERR_BROKER",
            reason,
          });
        }
      }
    }
  }
}

async function leaveAfter(
  seat: Seat,
  { isTaken, delivered }: Publication,
  silence: () => Promise<void>,
): Promise<void> {
  if (await isTaken) {
    await delivered().catch(() => undefined);
    await silence();
  }
  seat.leave();
}

function unacknowledged(stream: string): HsmError {
  return new HsmError("ERR_BROKER_UNREACHABLE", `no acknowledgement from ${stream} in time`);
}

/** Keeps a promise in a set until it settles. Its failure is somebody else's to see. */
export function track(set: Set<Promise<unknown>>, promise: Promise<unknown>): void {
  set.add(promise);
  const leave = (): void => void set.delete(promise);
  promise.then(leave, leave);
}
