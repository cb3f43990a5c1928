/**
 * @module Recovers the outbox files of this client's dead processes. It republishes their pending messages
 * unchanged, and closes their open sessions once the identity is unlocked.
 */
import { describeError, hasCode, HsmError } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { ProcessFile } from "../../identity/process-file.js";
import type { Logger } from "../../base/log.js";
import type { AuditEvent } from "../../streams/wire/audit-events.js";
import type { SignedMessage } from "../../streams/wire/envelope.js";
import { readAuditEvent, readRequests, verifySender } from "../../streams/wire/open.js";
import type { StreamReader } from "../../streams/access/read.js";
import { formatSubject, parseSubject, streamNames } from "../../streams/wire/subjects.js";
import { pauseInBackground } from "../../base/util/waiting.js";
import type { IdentityLock } from "../identity-lock.js";
import { SessionChain, type SessionEventFields } from "../signing/session-chain.js";
import { parseLine, type Line, type SessionHead, type PendingResult } from "./lines.js";
import type { ClientOutbox } from "./outbox.js";

const retryMs = 5000;

interface OrphanedFilesOptions {
  readonly directory: string;
  /** As in `ClientOutboxOptions`. */
  readonly name: string;
  readonly client: string;
  readonly cluster: Cluster;
  readonly outbox: ClientOutbox;
  readonly reader: Pick<StreamReader, "lastEntry" | "isClosed">;
  readonly identity: Pick<IdentityLock, "isOpen" | "require">;
  readonly log: Logger;
}

/** The state of a session, as recovered from the files. */
interface RecoveredSession {
  newest: { readonly event: SignedMessage; readonly n: number; readonly isEnd: boolean };
  requests: number;
  unsaid: readonly PendingResult[];
}

export class OrphanedFiles {
  readonly #options: OrphanedFilesOptions;
  /** Sessions that still have to be closed, by ID. */
  readonly #open = new Map<string, SessionHead>();
  #taking: Promise<void> | undefined;
  #isTaking = false;
  #closing: Promise<void> | undefined;
  #timer: NodeJS.Timeout | undefined;

  constructor(options: OrphanedFilesOptions) {
    this.#options = options;
  }

  /** Starts the recovery. Files that cannot be read now are left for a later process. */
  takeOver(): void {
    this.#isTaking = true;
    this.#taking = this.#takeOver();
  }

  async #takeOver(): Promise<void> {
    const { directory, name, log } = this.#options;
    try {
      const files = await ProcessFile.takeOver(directory, name);
      // Read all files together: a process that died during a recovery recorded its progress in its own file.
      const texts = await Promise.all(files.map((file) => file.read()));
      await this.#adopt(texts.join("\n"));
      for (const file of files) {
        await file.replace("");
        await file.close();
      }
    } catch (error) {
      log.warn(
        { event: "cannot-take-over-an-outbox", directory, error: describeError(error) },
        "cannot take over the outbox of an earlier process",
      );
    }
    this.#isTaking = false;
    this.closeSessions();
  }

  /** A session of this process that could not be closed, because the identity was locked. */
  add(session: string, head: SessionHead): void {
    this.#open.set(session, head);
  }

  /** Starts closing the open sessions, if possible. Call it whenever the identity is unlocked. */
  closeSessions(): void {
    if (this.#isTaking || this.#open.size === 0 || !this.#options.identity.isOpen) return;
    this.#closing ??= this.#closeAll().finally(() => {
      this.#closing = undefined;
    });
  }

  /** Resolves when the recovery in progress has finished. */
  async idle(): Promise<void> {
    await this.#taking;
    await this.#closing;
  }

  stop(): void {
    clearTimeout(this.#timer);
  }

  async #adopt(text: string): Promise<void> {
    const { outbox, client, log } = this.#options;
    const messages = new Map<string, SignedMessage>();
    const sessions = new Map<string, RecoveredSession>();
    const lines = text.split("\n").flatMap((line) => this.#parse(line));
    const forgotten = new Set(
      lines.flatMap((line) => ("forgotten" in line ? [line.forgotten] : [])),
    );
    for (const line of lines) {
      if ("head" in line) {
        const session = this.#see(sessions, line.head.event);
        if (session !== undefined) {
          session.requests = Math.max(session.requests, line.head.requests);
          // The last head counts. #see removes the results that were published after it.
          session.unsaid = line.head.unsaid;
        }
      } else if ("message" in line && !forgotten.has(line.message.hash)) {
        this.#see(sessions, line.message);
        messages.set(line.message.hash, line.message);
      }
    }
    const open = [...sessions].filter(([, { newest }]) => newest.n > 0 && !newest.isEnd);
    if (messages.size + open.length > 0) {
      log.info(
        { event: "left-by-a-dead-process", client, messages: messages.size, sessions: open.length },
        "recovering the unpublished messages and open sessions of an earlier process",
      );
    }
    // Read the last request number first: a republished request becomes the newest message, but may be an old
    // one.
    const hasRequests = [...messages.values()].some(
      ({ stream }) => stream === streamNames.requests,
    );
    const inheriting = open.map(async ([id, { newest, requests, unsaid }]) => {
      const stored = hasRequests
        ? await this.#retrying(() => this.#requestsOf(id)).catch(() => 0)
        : 0;
      const head = { event: newest.event, requests: Math.max(requests, stored), unsaid };
      this.#open.set(id, head);
      await outbox.note(id, head);
    });
    await Promise.all(inheriting);
    const publishing = [...messages.values()].map(async (message) => {
      if (!(await this.#isOutdated(message))) await outbox.enqueue(message);
    });
    await Promise.all(publishing);
  }

  /** Skips a line that a crash has truncated, or that was signed with a former identity of this client. */
  #parse(text: string): Line[] {
    if (text === "") return [];
    const { cluster, client, log } = this.#options;
    try {
      const line = parseLine(text);
      const message =
        "head" in line ? line.head.event : "message" in line ? line.message : undefined;
      if (message !== undefined) {
        const body =
          message.stream === streamNames.requests ? readRequests(message) : readAuditEvent(message);
        verifySender(cluster, message, { client }, "client");
        if (body === undefined) return [];
      }
      return [line];
    } catch (error) {
      log.warn(
        { event: "a-line-of-a-dead-process-s-outbox-is-left-out", error: describeError(error) },
        "skipped an invalid line in the outbox of an earlier process",
      );
      return [];
    }
  }

  /** Updates the state of the message's session. */
  #see(
    sessions: Map<string, RecoveredSession>,
    message: SignedMessage,
  ): RecoveredSession | undefined {
    const subject = parseSubject(message.subject);
    if (subject.kind === "request") {
      const session = sessionOf(sessions, subject.session, message);
      session.requests = Math.max(session.requests, readRequests(message)[0].body.seq);
      return session;
    }
    const body = readAuditEvent(message);
    if (subject.kind !== "client-audit" || body === undefined || !("session" in body)) {
      return undefined;
    }
    const session = sessionOf(sessions, subject.session, message);
    if (body.n > session.newest.n) session.newest = newestOf(message, body);
    if (body.type === "result") {
      session.unsaid = session.unsaid.filter(({ rid }) => rid !== body.rid);
    }
    return session;
  }

  /** Whether the stream has a report that is at least as new. The node may have been cleared since. */
  async #isOutdated(message: SignedMessage): Promise<boolean> {
    if (parseSubject(message.subject).kind !== "blame") return false;
    const latest = await this.#newestAt(message.subject).catch(() => undefined);
    const [mine, other] = [message, latest].map((one) => one && readAuditEvent(one)?.time);
    return other !== undefined && (mine ?? "") <= other;
  }

  async #newestAt(subject: string): Promise<SignedMessage | undefined> {
    const entry = await this.#options.reader.lastEntry(streamNames.audit, subject);
    return entry !== undefined && "message" in entry ? entry.message : undefined;
  }

  async #closeAll(): Promise<void> {
    const { identity, reader, log } = this.#options;
    for (const [session, head] of this.#open) {
      try {
        await this.#close(session, head);
        this.#open.delete(session);
      } catch (error) {
        if (reader.isClosed || !identity.isOpen) return;
        log.warn(
          { event: "a-dead-process-s-session-is-still-open", session, error: describeError(error) },
          "cannot close a session of an earlier process; retrying",
        );
        clearTimeout(this.#timer);
        this.#timer = setTimeout(() => this.closeSessions(), retryMs);
        this.#timer.unref();
        return;
      }
    }
  }

  /** The number of the session's newest request on the stream; 0 when there is none. */
  async #requestsOf(session: string): Promise<number> {
    const { cluster, client, reader } = this.#options;
    const asked = formatSubject({ kind: "request", client, session, rid: "*" });
    const last = await reader.lastEntry(streamNames.requests, asked);
    if (last === undefined || !("message" in last)) return 0;
    verifySender(cluster, last.message, { client }, "client");
    return readRequests(last.message)[0].body.seq;
  }

  /** Retries while NATS is unreachable. Nothing could be published in that time anyway. */
  async #retrying<T>(ask: () => Promise<T>): Promise<T> {
    const { reader } = this.#options;
    for (;;) {
      try {
        return await ask();
      } catch (error) {
        const isUnreachable = hasCode(error, "ERR_BROKER_UNREACHABLE");
        if (!isUnreachable || reader.isClosed) throw error;
        await pauseInBackground(retryMs);
      }
    }
  }

  /** After a power loss or a restore, the file may be outdated. The streams then take precedence. */
  async #close(session: string, head: SessionHead): Promise<void> {
    const { cluster, client, identity, outbox } = this.#options;
    let newest = newestOf(head.event, readAuditEvent(head.event));
    let { unsaid } = head;
    const stored = await this.#newestAt(head.event.subject);
    if (stored !== undefined) {
      verifySender(cluster, stored, { client }, "client");
      const latest = newestOf(stored, readAuditEvent(stored));
      if (latest.n > newest.n) [newest, unsaid] = [latest, []];
    }
    const requests = Math.max(head.requests, await this.#requestsOf(session));
    if (!newest.isEnd) {
      const chain = new SessionChain(client, session, { n: newest.n, hash: newest.event.hash });
      const key = identity.require();
      const events: SessionEventFields[] = [...unsaid, { type: "session-closed", requests }];
      await Promise.all(events.map((event) => outbox.enqueue(chain.sign(key, event))));
    }
    outbox.release(session);
  }
}

function sessionOf(
  sessions: Map<string, RecoveredSession>,
  id: string,
  event: SignedMessage,
): RecoveredSession {
  return sessions.getOrInsert(id, {
    newest: { event, n: 0, isEnd: false },
    requests: 0,
    unsaid: [],
  });
}

function newestOf(event: SignedMessage, body: AuditEvent | undefined): RecoveredSession["newest"] {
  if (body === undefined || !("session" in body)) {
    throw new HsmError("ERR_INVALID_MESSAGE", `${event.subject} does not contain a session event`);
  }
  return { event, n: body.n, isEnd: body.type === "session-closed" };
}
