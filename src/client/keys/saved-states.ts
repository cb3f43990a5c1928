/**
 * @module Keeps this client's state files up to date, in the background. They cover all keys of its tokens, because the
 * client that has a key's backup may be switched off while the key changes.
 */
import { existsSync } from "node:fs";
import { readdir } from "node:fs/promises";
import { join, resolve } from "node:path";
import { saveKeyState } from "../../keys/custodians/key-state.js";
import { describeError } from "../../base/errors.js";
import { dealingWith, type KeyRecord } from "../../keys/key-record.js";
import { mkdir } from "../../base/process/files.js";
import { pauseInBackground } from "../../base/util/waiting.js";
import type { Bus } from "../bus.js";
import { backupName } from "../changes/backup.js";

/** A change has many events, and its state is written once. */
const settleMs = 1000;
/** Between two keys of a sweep, so that it does not slow signing down. */
const sweepPauseMs = 10;

type Parts = Pick<Bus, "client" | "keys" | "log" | "backupDirectory" | "cluster">;

export class SavedStates {
  readonly #bus: Parts;
  readonly #directories = new Set<string>();
  readonly #changed = new Set<string>();
  readonly #unsubscribe: () => void;
  #timer: NodeJS.Timeout | undefined;
  #writing = Promise.resolve();
  #isClosed = false;
  #hasFailed = false;

  /** Call this once THSM_KEY has been read, so that no earlier state is written. */
  constructor(bus: Parts) {
    this.#bus = bus;
    this.watch(bus.backupDirectory);
    this.#unsubscribe = bus.keys.onChange(({ keyId }) => {
      this.#changed.add(keyId);
      this.#timer ??= setTimeout(() => this.#flush(), settleMs).unref();
    });
  }

  /** Adds a directory to which an operation writes its backups. */
  watch(directory: string | undefined): void {
    if (directory !== undefined) this.#directories.add(resolve(directory));
  }

  /** Catches up with the changes from while no client of this host was running. Never fails. */
  async sweep(): Promise<void> {
    const names = await readdir(this.#bus.backupDirectory).catch(() => []);
    const keyIds = new Set(names.flatMap((name) => /^[0-9a-f]{32}(?=-)/.exec(name) ?? []));
    for (const { keyId, token, owner } of this.#bus.keys.summaries())
      if (owner === undefined && this.#bus.cluster.mayUse(this.#bus.client, token))
        keyIds.add(keyId);
    for (const keyId of keyIds) {
      await pauseInBackground(sweepPauseMs);
      if (this.#isClosed) return;
      await this.#enqueue(keyId);
    }
  }

  /** Resolves when the changes so far are written. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#unsubscribe();
    this.#flush();
    await this.#writing;
  }

  #flush(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    for (const keyId of this.#changed) void this.#enqueue(keyId);
    this.#changed.clear();
  }

  #enqueue(keyId: string): Promise<void> {
    return (this.#writing = this.#writing.then(() => this.#save(keyId)));
  }

  async #save(keyId: string): Promise<void> {
    const { keys, cluster, backupDirectory } = this.#bus;
    const record = keys.record(keyId);
    if (record === undefined || record.backups.length === 0) return;
    const isOwn = cluster.mayUse(this.#bus.client, record.proposal.token);
    for (const directory of this.#directories) {
      const isDue = isOwn && directory === resolve(backupDirectory);
      if (!isDue && !hasBackupIn(directory, record)) continue;
      try {
        if (isDue) await mkdir(directory, { recursive: true });
        if (await saveKeyState(directory, record)) this.#hasFailed = false;
      } catch (error) {
        if (!this.#hasFailed)
          this.#bus.log.warn(
            { event: "key-state-not-saved", key: keyId, error: describeError(error) },
            "cannot write a key's state file beside its backup; a restore from this directory may miss later changes to the key",
          );
        this.#hasFailed = true;
      }
    }
  }
}

function hasBackupIn(directory: string, record: KeyRecord): boolean {
  return record.backups.some(({ dealing: hash }) => {
    const dealing = dealingWith(record, hash);
    return dealing !== undefined && existsSync(join(directory, backupName(record.keyId, dealing)));
  });
}
