/**
 * @module Verifies this node's share files at start and while it runs, so that damage shows before the next restart.
 * It only reads and reports: no finding changes what the node signs or erases.
 */
import { describeError } from "../../errors.js";
import { holderNames } from "../../keys/dealing.js";
import type { Logger } from "../../log.js";
import type { KeyDirectory, KeyEntry } from "./key-directory.js";
import type { KeyStore } from "./key-store.js";

/** A file is read again when its metadata changes, and after this time in case the disk has changed it silently. */
const rereadMs = 600_000;
/** A pass decrypts at most this many unchanged files, to spread the work over many passes. */
const maxRereads = 16;
const filesAtOnce = 8;

export interface ShareWatchOptions {
  readonly node: string;
  readonly directory: Pick<KeyDirectory, "active" | "entryOf">;
  readonly store: Pick<KeyStore, "has" | "load" | "stampOf" | "secretFault">;
  /** Whether the node still signs with a copy of the share in memory. */
  readonly isLoaded: (entry: KeyEntry) => boolean;
  readonly log: Logger;
}

interface FileCheck {
  readonly stamp: string;
  readonly atMs: number;
  readonly isDamaged: boolean;
}

export class ShareWatch {
  /** Why the shares would not open after a restart, although their files are intact. */
  secretFault: string | undefined;
  readonly #options: ShareWatchOptions;
  readonly #checks = new WeakMap<KeyEntry, FileCheck>();
  #next = 0;
  #checking: Promise<void> | undefined;

  constructor(options: ShareWatchOptions) {
    this.#options = options;
  }

  /** The dealings that sign now, and of which THSM_KEY lists this node as a holder. */
  get held(): KeyEntry[] {
    const { node, directory } = this.#options;
    return directory.active.flatMap(({ dealing }) =>
      holderNames(dealing).includes(node) ? (directory.entryOf(dealing.hash) ?? []) : [],
    );
  }

  isDamaged(entry: KeyEntry): boolean {
    return this.#checks.get(entry)?.isDamaged === true;
  }

  /** Checks the next `count` shares in turn. Joins a pass that is in progress. Never rejects. */
  check(count: number = Infinity): Promise<void> {
    return (this.#checking ??= this.#pass(count).finally(() => (this.#checking = undefined)));
  }

  async #pass(count: number): Promise<void> {
    const { held } = this;
    const start = this.#next < held.length ? this.#next : 0;
    const due = [...held.slice(start), ...held.slice(0, start)].slice(0, count);
    this.#next = (start + due.length) % Math.max(1, held.length);
    this.secretFault = await this.#options.store.secretFault();
    const budget = { rereads: maxRereads };
    for (let at = 0; at < due.length; at += filesAtOnce) {
      await Promise.all(due.slice(at, at + filesAtOnce).map((one) => this.#verify(one, budget)));
    }
  }

  async #verify(entry: KeyEntry, budget: { rereads: number }): Promise<void> {
    const { store, log, isLoaded } = this.#options;
    const { binding } = entry;
    const before = this.#checks.get(entry);
    const stamp = await store.stampOf(binding);
    if (before?.stamp === stamp) {
      // A damaged share is tried more often, because the cause may lie outside the file.
      const isDue = before.isDamaged || performance.now() - before.atMs > rereadMs;
      if (!isDue || budget.rereads-- <= 0) return;
    }
    let error: string | undefined;
    try {
      (await store.load(binding)).fill(0);
    } catch (cause) {
      error = describeError(cause);
    }
    // The node may have erased the share meanwhile, because the key was destroyed or has newer shares.
    if (entry.isDead) return;
    const isDamaged = error !== undefined;
    this.#checks.set(entry, { stamp, atMs: performance.now(), isDamaged });
    const { key, epoch } = binding;
    if (isDamaged && before?.isDamaged !== true) {
      log.error(
        { event: "share-damaged", key, epoch, isInMemory: isLoaded(entry), error },
        "a share file is missing or damaged; a copy in memory is lost when the node stops: run thsm status",
      );
    } else if (!isDamaged && before?.isDamaged === true && store.has(binding)) {
      log.info({ event: "share-readable-again", key, epoch }, "a share file is readable again");
    }
  }
}
