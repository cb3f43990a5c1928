/** @module Sends a keeper's backup files to the other keepers, when they ask. It needs no PIN. */
import { join } from "node:path";
import type { Msg, NatsConnection, Subscription } from "nats";
import { describeError, unlessRefused } from "../../base/errors.js";
import type { Logger } from "../../base/log.js";
import { pauseInBackground, waitAtMost } from "../../base/util/waiting.js";
import type { Cluster } from "../../identity/cluster.js";
import {
  askerOf,
  copySubject,
  maxCopyBytes,
  partnersOf,
  prefixOf,
  wantedIn,
  wantSubject,
  type Keeper,
} from "../../streams/channels/backup-relay.js";
import { isKeptBy, listCurrentBackups, type KeyLog } from "../current-backups.js";
import { listBackups, readCopy } from "../custodians/backup-directory.js";
import { backupHash, type BackupHead } from "../custodians/backup.js";
import { readBackupFile } from "../custodians/joint-backup.js";

/** With at most one file every 5 ms, answers take under a quarter of a member's budget, and leave the link to signing. */
const bytesPerMs = 1024;
const leastPauseMs = 5;
/** A keeper listens for less than this. */
const answerMs = 30_000;
/** Between two lists of one keeper, each of which costs a look at every file. */
const restMs = 1000;
/** A server denies the subscription until its agent has applied the roster. The pauses double from the first to the last. */
const deniedMs = { first: 1000, last: 60_000 };

/** A keeper, its files, and its view of the cluster. */
export interface Shelf {
  readonly self: Keeper;
  readonly directory: string;
  readonly cluster: Cluster;
  readonly connection: NatsConnection;
  readonly keys: KeyLog;
}

export class BackupServer {
  /** Called for each list of an auditor, which listens only for a moment after it. */
  onAuditor: (() => void) | undefined;
  readonly shelf: Shelf;
  readonly #log: Logger;
  readonly #closing = new AbortController();
  readonly #stopWatching: () => void;
  /** By keeper: its newest list, until its turn. */
  readonly #waiting = new Map<string, Msg>();
  /** By keeper. They are served side by side, so that none can hold up another. */
  readonly #answering = new Map<string, Promise<void>>();
  /** Resolves when the next file may be sent. */
  #turn = Promise.resolve();
  #subscriptions: Subscription[] = [];
  #retry: NodeJS.Timeout | undefined;

  constructor(shelf: Shelf, log: Logger) {
    this.shelf = shelf;
    this.#log = log;
    this.#stopWatching = shelf.cluster.onRoster(() => this.#subscribe());
    this.#subscribe();
  }

  /** Takes no further list, and finishes the answers that have begun. */
  async drain(): Promise<void> {
    this.#unsubscribe();
    await waitAtMost(answerMs, Promise.all(this.#answering.values()));
    this.close();
  }

  close(): void {
    this.#stopWatching();
    this.#closing.abort();
    this.#unsubscribe();
  }

  #unsubscribe(): void {
    clearTimeout(this.#retry);
    for (const one of this.#subscriptions.splice(0)) if (!one.isClosed()) one.unsubscribe();
  }

  #subscribe(retryMs: number = deniedMs.first): void {
    const { self, cluster, connection } = this.shelf;
    if (connection.isClosed() || connection.isDraining()) return;
    this.#unsubscribe();
    if (cluster.roster?.backupCopies !== true) return;
    const callback = (error: Error | null, message: Msg): void => {
      if (error === null) return this.#take(message);
      const next = Math.min(2 * retryMs, deniedMs.last);
      clearTimeout(this.#retry);
      this.#retry = setTimeout(() => this.#subscribe(next), retryMs).unref();
    };
    this.#subscriptions = partnersOf(self).map((one) =>
      connection.subscribe(wantSubject(one), { callback }),
    );
  }

  #take(message: Msg): void {
    const asker = askerOf(message, this.shelf.cluster);
    if (asker === undefined || asker.name === this.shelf.self.name) return;
    this.#waiting.set(asker.name, message);
    void this.#answering.getOrInsertComputed(asker.name, () => this.#answerAll(asker));
  }

  async #answerAll(asker: Keeper): Promise<void> {
    const [{ signal }, { name }] = [this.#closing, asker];
    for (let message; (message = this.#waiting.get(name));) {
      this.#waiting.delete(name);
      await this.#answer(asker, message).catch((error: unknown) => {
        if (signal.aborted) return;
        this.#log.warn(
          { event: "cannot-send-backups", keeper: name, error: describeError(error) },
          "cannot send backup files to a member that keeps copies",
        );
      });
      await pauseInBackground(restMs, signal);
      if (signal.aborted) break;
    }
    this.#answering.delete(name);
  }

  async #answer(asker: Keeper, message: Msg): Promise<void> {
    const { self, cluster, connection, directory } = this.shelf;
    const { signal } = this.#closing;
    const wanted = wantedIn(message, cluster);
    if (wanted !== undefined && asker.role === "auditor") this.onAuditor?.();
    if (wanted === undefined || wanted.length === 0) return;
    const endMs = performance.now() + answerMs;
    const { copies } = await listBackups(directory, signal);
    const due = asker.role === "client" ? this.#listDue(asker.name) : undefined;
    const offered = copies.filter(({ hash }) => due?.has(hash) !== false);
    const names = new Map(offered.map(({ hash, name }) => [prefixOf(hash), name]));
    for (const prefix of wanted) {
      const name = names.get(prefix);
      if (name === undefined) continue;
      if (signal.aborted || performance.now() > endMs || this.#waiting.has(asker.name)) return;
      const bytes = (await readCopy(join(directory, name))) ?? Buffer.alloc(0);
      const isWanted = bytes.length <= maxCopyBytes && prefixOf(backupHash(bytes)) === prefix;
      const file = isWanted ? unlessRefused(() => readBackupFile(bytes)) : undefined;
      if (file !== undefined && this.#mayHave(asker, file))
        connection.publish(copySubject(asker.name, self), bytes);
      const pauseMs = Math.max(leastPauseMs, bytes.length / bytesPerMs);
      await (this.#turn = this.#turn.then(() => pauseInBackground(pauseMs, signal)));
    }
  }

  #listDue(client: string): Set<string> {
    const { cluster, keys } = this.shelf;
    const due = listCurrentBackups(keys).filter((one) => isKeptBy(cluster, client, one));
    return new Set(due.map(({ hash }) => hash));
  }

  /** Any client can record another's hash for a key of its own, so the key that the file names decides too. */
  #mayHave({ name, role }: Keeper, file: BackupHead): boolean {
    const { cluster, keys } = this.shelf;
    const own = keys.table.get(file.key);
    const grant = own?.summary.state === "active" ? own.outline.proposal : file;
    return (
      role === "auditor" || (cluster.mayUse(name, file.token) && isKeptBy(cluster, name, grant))
    );
  }
}
