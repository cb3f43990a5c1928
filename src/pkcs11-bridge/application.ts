/**
 * @module Applications: all sockets of one user with one application id. An application owns its
 * logins and one signing session per token; nobody signs on the strength of another application's login.
 */
import type { HsmClient, SigningSession } from "../client/index.js";
import { describeError } from "../errors.js";
import type { Logger } from "../log.js";
import type { Hello } from "./rpc/messages.js";
import { endAfterProgram, endSessionKeys, extendSessionKeys, programTag } from "./session-keys.js";
import { Turns } from "./turns.js";
import { Users, type User, type UserLimits } from "./users.js";

/** How long the signing sessions of an application without sockets stay open. */
const lingerMs = 60_000;
/** Programs that come and go by the hundred leave no more than this behind them. */
const maxLingering = 256;

/** What one application and one user may have, so that the others have something too. */
export interface ApplicationLimits extends UserLimits {
  /** All connections together. */
  readonly maxConnections: number;
  readonly maxConnectionsPerApplication: number;
  readonly maxCallsPerApplication: number;
}

export class Application {
  /** What logs and audit trail show. */
  readonly name: string;
  readonly log: Logger;
  /** Names it on the record of its session keys. */
  readonly tag: string;
  readonly logins: Set<string> = new Set();
  /** Logins under way: they keep the identity open too. */
  pendingLogins = 0;
  readonly user: User;
  readonly turns: Turns;
  sockets = 0;
  readonly #reached = new Set<string>();
  readonly #sessions = new Map<string, Promise<SigningSession>>();

  constructor(hello: Hello, user: User, maxCalls: number, log: Logger) {
    this.name = `${hello.program}[${hello.pid}]`;
    this.log = log.child({ application: this.name });
    this.user = user;
    this.tag = programTag(hello.application, user.uid);
    this.turns = new Turns(maxCalls, "maxCallsPerApplication");
  }

  /** Logs once for each limit: an application at its limit comes back all the time. */
  noteLimit(limit: string): void {
    if (this.#reached.has(limit)) return;
    this.#reached.add(limit);
    this.log.warn(
      { event: "application-at-its-limit", limit },
      "an application reached a connection or call limit",
    );
  }

  /** The application's session with a token, opened at its first use. */
  session(client: HsmClient, token: string): Promise<SigningSession> {
    const open = this.#sessions.get(token);
    if (open !== undefined) return open;
    const opening = client.openSession(token, this.name);
    this.#sessions.set(token, opening);
    // A failed opening is not kept: the next signature tries again.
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

/** All applications that have sockets here, or had some a short while ago. */
export class Applications {
  readonly users: Users;
  /** Another user's application with the same id is another application. */
  readonly #byUserAndId = new Map<string, Application>();
  readonly #lingering = new Map<Application, { timer: NodeJS.Timeout; forget: () => void }>();
  readonly #limits: ApplicationLimits;
  readonly #log: Logger;
  /** Ends of signing sessions under way, also those of applications that are forgotten by now. */
  readonly #closing = new Set<Promise<void>>();
  #sockets = 0;
  #isStopping = false;

  constructor(limits: ApplicationLimits, log: Logger) {
    this.#limits = limits;
    this.#log = log;
    this.users = new Users(limits);
  }

  /** How many have sockets now. */
  get connected(): number {
    return [...this.#byUserAndId.values()].filter(({ sockets }) => sockets > 0).length;
  }

  /** The limit that forbids the application of a hello one more connection; it is logged. */
  crowding(hello: Hello, user: User): string | undefined {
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
    if (ofUser >= shareOf(maxConnectionsPerUser, ofApplication)) return "maxConnectionsPerUser";
    return this.#sockets >= shareOf(maxConnections, ofUser) ? "maxConnections" : undefined;
  }

  /** The application of a new socket. */
  attach(hello: Hello, user: User): Application {
    const key = keyOf(hello, user);
    let application = this.#byUserAndId.get(key);
    if (application === undefined) {
      const { maxCallsPerApplication } = this.#limits;
      application = new Application(hello, user, maxCallsPerApplication, this.#log);
      this.#byUserAndId.set(key, application);
      user.applications++;
    }
    clearTimeout(this.#lingering.get(application)?.timer);
    this.#lingering.delete(application);
    application.sockets++;
    user.sockets++;
    this.#sockets++;
    if (application.sockets === 1)
      application.log.info({ event: "application-connected" }, "application connected");
    return application;
  }

  /**
   * To be called when a socket has closed. With the last one the application's logins end: an
   * application that lives on shows its resume ticket when it comes back.
   */
  detach(hello: Hello, application: Application, client: HsmClient | undefined): void {
    const { user } = application;
    application.sockets--;
    user.sockets--;
    this.#sockets--;
    if (application.sockets > 0) return;
    application.logins.clear();
    void this.#finish(application, client, (open) =>
      endAfterProgram(open, application, () => this.#isStopping),
    );
    application.log.info({ event: "application-disconnected" }, "application disconnected");
    const forget = (): void => {
      clearTimeout(this.#lingering.get(application)?.timer);
      this.#byUserAndId.delete(keyOf(hello, user));
      user.applications--;
      this.users.tidy(user);
      this.#lingering.delete(application);
      this.#endSessions(application);
    };
    this.#lingering.set(application, { timer: setTimeout(forget, lingerMs).unref(), forget });
    const [oldest] = this.#lingering.values();
    if (this.#lingering.size > maxLingering) oldest?.forget();
  }

  /** Ends a login, and the session keys that were made in it. */
  logOut(application: Application, token: string, client: HsmClient): void {
    if (application.logins.delete(token))
      application.log.info({ event: "logged-out", token }, "logged out");
    void this.#finish(application, client, (open) => endSessionKeys(open, application, token));
  }

  /** The end of a session key is signed, too: the identity stays open for that. */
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

  /** Says that the programs with session keys are still there. */
  async extendSessionKeys(client: HsmClient): Promise<void> {
    const all = [...this.#byUserAndId.values()];
    await Promise.all(all.map((application) => extendSessionKeys(client, application)));
  }

  /** From now on programs that lose their connection have not gone: the next daemon will have them. */
  stop(): void {
    this.#isStopping = true;
  }

  /**
   * Locks the identity key when no application is logged in. The end of each signing session is signed with
   * it, so that comes first.
   */
  async lockIfUnused(client: HsmClient | undefined): Promise<void> {
    if (client?.unlocked !== true || this.#isUsed) return;
    await this.#closeSessions();
    // Somebody may have logged in meanwhile, or another call have locked it.
    if (!client.unlocked || this.#isUsed) return;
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

  /** Resolves when none is being closed any more, whoever began with it. */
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

/** Of any limit the last quarter is for those who have nothing yet. */
function shareOf(limit: number, own: number): number {
  return own === 0 ? limit : Math.ceil(limit * 0.75);
}
