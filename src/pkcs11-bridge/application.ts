/**
 * @module Tracks applications. An application is all sockets with one user and application id. It has its own
 * logins and one signing session per token, and cannot use another application's login.
 */
import type { HsmClient, SigningSession } from "../client/index.js";
import { describeError } from "../base/errors.js";
import type { Logger } from "../base/log.js";
import type { ObjectDirectory } from "./object-directory.js";
import type { Hello } from "./rpc/messages.js";
import {
  endSessionKeysAfterDisconnect,
  endSessionKeys,
  extendSessionKeys,
  applicationTag,
} from "./session-keys.js";
import { Users, type User, type UserLimits } from "./users.js";

/** How long the signing sessions of an application without sockets stay open. */
const lingerMs = 60_000;
/** Bounds the memory that many short-lived applications leave behind. */
const maxLingering = 256;

/** Limits that keep one application or user from starving the others. A connection has one call at a time, so they also bound the calls. */
export interface ApplicationLimits extends UserLimits {
  /** All connections together. */
  readonly maxConnections: number;
  readonly maxConnectionsPerApplication: number;
}

export class Application {
  /** The name in logs and in the audit log. */
  readonly name: string;
  readonly log: Logger;
  /** Identifies the application in the records of its session keys. */
  readonly tag: string;
  readonly logins: Set<string> = new Set();
  /** Logins and session key cleanups in progress. They also keep the identity unlocked. */
  pendingLogins = 0;
  readonly user: User;
  readonly directory: ObjectDirectory;
  sockets = 0;
  readonly #reached = new Set<string>();
  readonly #sessions = new Map<string, Promise<SigningSession>>();

  constructor(hello: Hello, user: User, log: Logger, directory: ObjectDirectory) {
    this.name = `${hello.program}[${hello.pid}]`;
    this.log = log.child({ application: this.name });
    this.user = user;
    this.directory = directory;
    this.tag = applicationTag(hello.application, user.uid);
  }

  /** Logs each limit only once, because an application at its limit retries constantly. */
  noteLimit(limit: string): void {
    if (this.#reached.has(limit)) return;
    this.#reached.add(limit);
    this.log.warn(
      { event: "application-at-its-limit", limit },
      "an application reached a connection limit",
    );
  }

  /** The application's session with a token, opened at its first use. */
  session(client: HsmClient, token: string): Promise<SigningSession> {
    const open = this.#sessions.get(token);
    if (open !== undefined) return open;
    const opening = client.openSession(token, this.name);
    this.#sessions.set(token, opening);
    // Do not cache a failure: the next signature tries again.
    opening.catch(() => this.#sessions.delete(token));
    return opening;
  }

  async closeSessions(): Promise<void> {
    const closing = [...this.#sessions.values()].map(async (opening) => (await opening).close());
    this.#sessions.clear();
    for (const outcome of await Promise.allSettled(closing)) {
      if (outcome.status === "rejected") {
        this.log.debug(
          { event: "session-not-closed", reason: describeError(outcome.reason) },
          "cannot close a signing session",
        );
      }
    }
  }
}

/** The applications that are connected, or were recently. */
export class Applications {
  readonly users: Users;
  /** The same id under another user is a different application. */
  readonly #byUserAndId = new Map<string, Application>();
  readonly #lingering = new Map<Application, { timer: NodeJS.Timeout; forget: () => void }>();
  readonly #limits: ApplicationLimits;
  readonly #staysUnlocked: boolean;
  readonly #log: Logger;
  readonly #directory: ObjectDirectory;
  /** Signing sessions that are being closed, including those of forgotten applications. */
  readonly #closing = new Set<Promise<void>>();
  #sockets = 0;
  #isStopping = false;

  constructor(
    limits: ApplicationLimits,
    log: Logger,
    directory: ObjectDirectory,
    staysUnlocked: boolean = false,
  ) {
    this.#staysUnlocked = staysUnlocked;
    this.#limits = limits;
    this.#log = log;
    this.#directory = directory;
    this.users = new Users(limits);
  }

  /** The number of connected applications. */
  get connected(): number {
    return [...this.#byUserAndId.values()].filter(({ sockets }) => sockets > 0).length;
  }

  /** Logs and returns the limit that another connection of this application would exceed, if any. */
  exceededLimit(hello: Hello, user: User): string | undefined {
    const known = this.#byUserAndId.get(keyOf(hello, user));
    const limit = this.#limitReached(known?.sockets ?? 0, user.sockets);
    if (limit === undefined) return undefined;
    if (known === undefined) user.noteLimit(limit, hello.program, this.#log);
    else known.noteLimit(limit);
    return limit;
  }

  #limitReached(ofApplication: number, ofUser: number): keyof ApplicationLimits | undefined {
    const { maxConnectionsPerApplication, maxConnectionsPerUser, maxConnections } = this.#limits;
    if (ofApplication >= maxConnectionsPerApplication) return "maxConnectionsPerApplication";
    if (ofUser >= effectiveLimit(maxConnectionsPerUser, ofApplication))
      return "maxConnectionsPerUser";
    return this.#sockets >= effectiveLimit(maxConnections, ofUser) ? "maxConnections" : undefined;
  }

  /** Registers a new socket, and returns its application. */
  attach(hello: Hello, user: User): Application {
    const key = keyOf(hello, user);
    let application = this.#byUserAndId.get(key);
    if (application === undefined) {
      application = new Application(hello, user, this.#log, this.#directory);
      this.#byUserAndId.set(key, application);
      user.applications++;
    }
    clearTimeout(this.#lingering.get(application)?.timer);
    this.#lingering.delete(application);
    application.sockets++;
    user.sockets++;
    this.#sockets++;
    if (application.sockets === 1 && !isProbe(hello))
      application.log.info(
        { event: "application-connected", uid: user.uid },
        "application connected",
      );
    return application;
  }

  /**
   * Call this when a socket closes. Closing the last one ends the application's logins. An application that is
   * still running reconnects with its resume ticket.
   */
  detach(hello: Hello, application: Application, client: HsmClient | undefined): void {
    const { user } = application;
    application.sockets--;
    if (application.sockets > 0) return;
    application.logins.clear();
    void this.#finish(application, client, (open) =>
      endSessionKeysAfterDisconnect(open, application, () => this.#isStopping),
    );
    if (!isProbe(hello))
      application.log.info({ event: "application-disconnected" }, "application disconnected");
    const forget = (): void => {
      clearTimeout(this.#lingering.get(application)?.timer);
      this.#byUserAndId.delete(keyOf(hello, user));
      user.applications--;
      this.users.removeIfUnused(user);
      this.#lingering.delete(application);
      this.#endSessions(application);
    };
    this.#lingering.set(application, { timer: setTimeout(forget, lingerMs).unref(), forget });
    const [oldest] = this.#lingering.values();
    if (this.#lingering.size > maxLingering) oldest?.forget();
  }

  /** Call this once a detached socket has no call in progress. Otherwise, a peer could pile up calls by disconnecting. */
  release(user: User): void {
    user.sockets--;
    this.#sockets--;
    this.users.removeIfUnused(user);
  }

  /** Ends a login, and destroys its session keys. */
  logOut(application: Application, token: string, client: HsmClient): void {
    if (application.logins.delete(token))
      application.log.info({ event: "logged-out", token }, "logged out");
    void this.#finish(application, client, (open) => endSessionKeys(open, application, token));
  }

  /** Keeps the identity unlocked during `end`, because destroying a session key needs a signature. */
  async #finish(
    application: Application,
    client: HsmClient | undefined,
    end: (client: HsmClient) => Promise<void>,
  ): Promise<void> {
    if (client?.unlocked === true) {
      application.pendingLogins++;
      await end(client);
      application.pendingLogins--;
    }
    await this.lockIfUnused(client);
  }

  /** Renews the leases of all applications' session keys. */
  async extendSessionKeys(client: HsmClient): Promise<void> {
    const all = [...this.#byUserAndId.values()];
    await Promise.all(all.map((application) => extendSessionKeys(client, application)));
  }

  /** From now on, a disconnect destroys no session keys: the application will reconnect to the next daemon. */
  stop(): void {
    this.#isStopping = true;
  }

  /**
   * Locks the identity key if no application is logged in. Signing sessions are closed first, because closing
   * one needs a signature.
   */
  async lockIfUnused(client: HsmClient | undefined): Promise<void> {
    if (client?.unlocked !== true || this.#isUsed) return;
    await this.#closeSessions();
    // Meanwhile, an application may have logged in, or another call may have locked the key.
    if (!client.unlocked || this.#isUsed || this.#staysUnlocked) return;
    client.lock();
    this.#log.info({ event: "identity-locked" }, "identity locked");
  }

  get #isUsed(): boolean {
    return [...this.#byUserAndId.values()].some(
      ({ logins, pendingLogins }) => logins.size > 0 || pendingLogins > 0,
    );
  }

  /** Closes every session. */
  async close(): Promise<void> {
    for (const { timer } of this.#lingering.values()) clearTimeout(timer);
    await this.#closeSessions();
  }

  /** Also waits for sessions that other callers are closing. */
  async #closeSessions(): Promise<void> {
    for (const application of this.#byUserAndId.values()) this.#endSessions(application);
    while (this.#closing.size > 0) await Promise.all(this.#closing);
  }

  #endSessions(application: Application): void {
    const closing = application.closeSessions();
    this.#closing.add(closing);
    void closing.finally(() => this.#closing.delete(closing));
  }
}

function keyOf({ application }: Hello, { uid }: User): string {
  return `${uid}/${application}`;
}

/** Reserves the last quarter of a limit for users or applications that have no connection yet. */
function effectiveLimit(limit: number, own: number): number {
  return own === 0 ? limit : Math.ceil(limit * 0.75);
}

/** A timer runs the doctor every 80 seconds. Its logins would still be logged. */
function isProbe({ program }: Hello): boolean {
  return program === "thsm-doctor";
}
