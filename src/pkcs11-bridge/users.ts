/**
 * @module Tracks connected local users, as the kernel identifies them. Limits per application are not enough,
 * because a process chooses its application id and could claim many.
 */
import type { Logger } from "../base/log.js";

export interface UserLimits {
  readonly maxConnectionsPerUser: number;
}

export class User {
  readonly uid: number;
  /** Sockets that have not sent a hello yet. */
  awaitingHello = 0;
  /** Sockets whose hello was accepted. A closed one counts until its call has ended. */
  sockets = 0;
  /** Applications that are connected, or were recently. */
  applications = 0;
  readonly #reached = new Set<string>();

  constructor(uid: number) {
    this.uid = uid;
  }

  /** Logs once for each limit, as `Application.noteLimit`. */
  noteLimit(limit: string, program: string, log: Logger): void {
    if (this.#reached.has(limit)) return;
    this.#reached.add(limit);
    log.warn(
      { event: "user-at-the-limit", limit, uid: this.uid, program },
      "a user's new application was refused at a connection limit",
    );
  }
}

/** The users that have a socket or a tracked application. */
export class Users {
  readonly #byUid = new Map<number, User>();
  readonly #limits: UserLimits;

  constructor(limits: UserLimits) {
    this.#limits = limits;
  }

  /** Registers a new socket. Returns undefined if too many of the user's sockets have sent no hello yet. */
  admit(uid: number): User | undefined {
    const user = this.#byUid.get(uid) ?? new User(uid);
    if (user.awaitingHello >= this.#limits.maxConnectionsPerUser) return undefined;
    this.#byUid.set(uid, user);
    user.awaitingHello++;
    return user;
  }

  /** Call this after removing a socket or application of the user. */
  removeIfUnused(user: User): void {
    if (user.awaitingHello + user.sockets + user.applications === 0) this.#byUid.delete(user.uid);
  }
}
