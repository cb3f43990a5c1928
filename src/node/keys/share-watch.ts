/**
 * @module Verifies this node's share files at start and while it runs, so that damage shows before the next restart.
 * Each pass does a bounded amount of work, and continues where the last one ended. It only reads and reports: no finding changes what the node signs or erases.
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import { describeError } from "../../base/errors.js";
import type { Logger } from "../../base/log.js";
import type { Vault, ShareIndex } from "../vault/index.js";
import type { KeyDirectory, KeyEntry } from "./key-directory.js";

/** A file is read again when its metadata changes, and after this time in case the disk has changed it silently. */
const rereadMs = 600_000;
/** A pass decrypts this many unchanged files, and looks at the metadata of that many. */
const rereadsPerPass = 16;
const stampsPerPass = 200;
const filesAtOnce = 8;

interface ShareWatchOptions {
  readonly directory: Pick<KeyDirectory, "held">;
  readonly store: Pick<ShareIndex, "has">;
  readonly vault: Pick<Vault, "check" | "stampOf" | "secretFault">;
  /** Whether the node still signs with a copy of the share in memory. */
  readonly isLoaded: (entry: KeyEntry) => boolean;
  readonly log: Logger;
}

interface FileCheck {
  readonly stamp: string;
  /** When it was last decrypted. */
  readonly atMs: number;
}

export class ShareWatch {
  /** Why the shares would not open after a restart, although their files are intact. */
  secretFault: string | undefined;
  readonly #options: ShareWatchOptions;
  readonly #checks = new WeakMap<KeyEntry, FileCheck>();
  readonly #damaged = new Set<KeyEntry>();
  readonly #toReread: Rotation;
  readonly #toStamp: Rotation;
  readonly #toRepair = rotation(this.#damaged);
  #checking: Promise<void> | undefined;

  constructor(options: ShareWatchOptions) {
    this.#options = options;
    this.#toReread = rotation(options.directory.held);
    this.#toStamp = rotation(options.directory.held);
  }

  get damaged(): ReadonlySet<KeyEntry> {
    return this.#damaged;
  }

  /** Checks the next shares in turn. Joins a pass that is in progress. Never rejects. */
  check(rereads: number = rereadsPerPass): Promise<void> {
    return (this.#checking ??= this.#pass(rereads).finally(() => (this.#checking = undefined)));
  }

  async #pass(rereads: number): Promise<void> {
    const { store, vault, directory } = this.#options;
    this.secretFault = await vault.secretFault();
    // A destroyed key may be revived, so its damage counts until the file is erased.
    for (const entry of this.#damaged)
      if (!store.has(entry.binding) && directory.held.get(entry.binding.key) !== entry)
        this.#damaged.delete(entry);
    // A damaged share is tried more often, because the cause may lie outside the file.
    let hasNews = await this.#verifyAll(
      [...this.#toRepair(rereadsPerPass), ...this.#toReread(rereads)],
      true,
    );
    // An accident seldom affects only the files whose turn it is.
    for (let left = directory.held.size; left > 0; left -= stampsPerPass) {
      hasNews = (await this.#verifyAll(this.#toStamp(stampsPerPass), false)) || hasNews;
      if (!hasNews) return;
    }
  }

  /** Returns whether a share has become damaged or readable. */
  async #verifyAll(entries: readonly KeyEntry[], mayReread: boolean): Promise<boolean> {
    const due = [...new Set(entries)];
    let hasNews = false;
    for (let at = 0; at < due.length; at += filesAtOnce) {
      // A stamp blocks the thread, and heartbeats and answers must continue on a slow disk.
      if (at > 0) await nextTurn();
      const some = due.slice(at, at + filesAtOnce);
      const changes = await Promise.all(some.map((entry) => this.#verify(entry, mayReread)));
      if (changes.includes(true)) hasNews = true;
    }
    return hasNews;
  }

  async #verify(entry: KeyEntry, mayReread: boolean): Promise<boolean> {
    const { store, vault, log, isLoaded } = this.#options;
    const { binding } = entry;
    const stamp = await vault.stampOf(binding);
    const before = this.#checks.get(entry) ?? { stamp, atMs: -Infinity };
    this.#checks.set(entry, before);
    const wasDamaged = this.#damaged.has(entry);
    const isDue = wasDamaged || performance.now() - before.atMs > rereadMs;
    const isNewlyGone = stamp === "" && !wasDamaged;
    if (before.stamp === stamp && !isNewlyGone && !(isDue && mayReread)) return false;
    let error: string | undefined;
    try {
      await vault.check(binding);
    } catch (cause) {
      error = describeError(cause);
    }
    // The node may have erased the share meanwhile, because the key was destroyed or has newer shares.
    if (entry.isDead) return false;
    this.#checks.set(entry, { stamp, atMs: performance.now() });
    const { key, epoch } = binding;
    if (error !== undefined && !wasDamaged) {
      this.#damaged.add(entry);
      log.error(
        { event: "share-damaged", key, epoch, isInMemory: isLoaded(entry), error },
        "a share file is missing or damaged; a copy in memory is lost when the node stops: run thsm status",
      );
    } else if (error === undefined && this.#damaged.delete(entry) && store.has(binding)) {
      log.info({ event: "share-readable-again", key, epoch }, "a share file is readable again");
    }
    return wasDamaged !== this.#damaged.has(entry);
  }
}

type Rotation = (count: number) => KeyEntry[];

/** Each call returns the next entries, and starts over at the end. The collection may change between calls. */
function rotation(all: ReadonlyMap<string, KeyEntry> | ReadonlySet<KeyEntry>): Rotation {
  let rest = all.values();
  return (count) => {
    const taken: KeyEntry[] = [];
    while (taken.length < Math.min(count, all.size)) {
      const { value } = rest.next();
      if (value === undefined) rest = all.values();
      else taken.push(value);
    }
    return taken;
  };
}
