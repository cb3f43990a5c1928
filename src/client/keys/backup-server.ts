/** @module Sends this client's backup files to the auditors that keep copies, when they ask. It needs no PIN. */
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import type { Msg, Subscription } from "nats";
import { listBackups, readCopy } from "../../keys/custodians/backup-directory.js";
import { backupHash } from "../../keys/custodians/backup.js";
import { readBackupFile } from "../../keys/custodians/joint-backup.js";
import { describeError, unlessRefused } from "../../base/errors.js";
import {
  copySubject,
  keeperOf,
  maxCopyBytes,
  prefixOf,
  wantedIn,
  wantSubject,
} from "../../streams/channels/backup-relay.js";
import { pauseInBackground } from "../../base/util/waiting.js";
import type { BusBase } from "../bus-base.js";

/** With at most one file every 5 ms, answers take under a quarter of a member's budget, and leave the link to signing. */
const bytesPerMs = 1024;
const leastPauseMs = 5;
/** A keeper listens for less than this. */
const answerMs = 30_000;
/** Between two lists, each of which costs a look at every file. */
const restMs = 1000;
/** A server denies the subscription until its agent has applied the roster. The pauses double from the first to the last. */
const deniedMs = { first: 1000, last: 60_000 };

interface Parts extends BusBase {
  readonly backupDirectory: string;
}

export class BackupServer {
  readonly #parts: Parts;
  readonly #closing = new AbortController();
  readonly #stopWatching: () => void;
  /** Each keeper's newest list, until its turn. */
  readonly #waiting = new Map<string, Msg>();
  #subscription: Subscription | undefined;
  #retry: NodeJS.Timeout | undefined;
  #isAnswering = false;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.#stopWatching = parts.cluster.onRoster(() => this.#subscribe());
    this.#subscribe();
  }

  close(): void {
    this.#stopWatching();
    this.#closing.abort();
    clearTimeout(this.#retry);
  }

  #subscribe(retryMs: number = deniedMs.first): void {
    const { cluster, connection } = this.#parts;
    clearTimeout(this.#retry);
    if (connection.isClosed() || connection.isDraining()) return;
    this.#subscription?.unsubscribe();
    if (cluster.backupKeepers.length === 0) return;
    this.#subscription = connection.subscribe(wantSubject("*"), {
      callback: (error, message) => {
        if (error === null) return this.#take(message);
        const next = Math.min(2 * retryMs, deniedMs.last);
        this.#retry = setTimeout(() => this.#subscribe(next), retryMs).unref();
      },
    });
  }

  #take(message: Msg): void {
    const keeper = keeperOf(message, this.#parts.cluster);
    if (keeper === undefined) return;
    this.#waiting.set(keeper, message);
    if (!this.#isAnswering) void this.#answerAll();
  }

  async #answerAll(): Promise<void> {
    const { signal } = this.#closing;
    this.#isAnswering = true;
    for (const [keeper, message] of this.#waiting) {
      this.#waiting.delete(keeper);
      await this.#answer(keeper, message).catch((error: unknown) => {
        if (signal.aborted) return;
        this.#parts.log.warn(
          { event: "cannot-send-backups", auditor: keeper, error: describeError(error) },
          "cannot send backup files to an auditor",
        );
      });
      await pauseInBackground(restMs);
      if (signal.aborted) return;
    }
    this.#isAnswering = false;
  }

  async #answer(keeper: string, message: Msg): Promise<void> {
    const { client, cluster, connection, backupDirectory } = this.#parts;
    const { signal } = this.#closing;
    const wanted = wantedIn(message, cluster);
    if (wanted.length === 0) return;
    const endMs = performance.now() + answerMs;
    const { copies } = await listBackups(backupDirectory, signal);
    const names = new Map(copies.map(({ hash, name }) => [prefixOf(hash), name]));
    for (const prefix of wanted) {
      const name = names.get(prefix);
      if (name === undefined) continue;
      if (performance.now() > endMs || this.#waiting.has(keeper)) return;
      const bytes = (await readCopy(join(backupDirectory, name))) ?? Buffer.alloc(0);
      const isWanted = bytes.length <= maxCopyBytes && prefixOf(backupHash(bytes)) === prefix;
      if (isWanted && unlessRefused(() => readBackupFile(bytes)) !== undefined)
        connection.publish(copySubject(keeper, client), bytes);
      const pauseMs = Math.max(leastPauseMs, bytes.length / bytesPerMs);
      await delay(pauseMs, undefined, { signal, ref: false });
    }
  }
}
