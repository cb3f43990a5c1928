/** @module Shows that a file or a folder's list of names has changed, without reading it. */
import { statSync } from "node:fs";

/**
 * Empty if the path is missing or inaccessible. Two changes within the resolution of the file system's clock can leave the same
 * stamp. The call is synchronous, because the kernel answers from its cache, and waking a thread would cost several times more.
 */
export function stampOf(path: string): string {
  try {
    const found = statSync(path, { throwIfNoEntry: false });
    return found === undefined
      ? ""
      : `${found.ino} ${found.size} ${found.ctimeMs} ${found.mode} ${found.uid}`;
  } catch {
    return "";
  }
}

/** Coarser than the clock of any supported file system. */
const settleMs = 2000;
/** In case a file system does not update its stamps. */
const rereadMs = 30_000;

/** Remembers what was read from a path, for as long as its stamp stays the same. */
export class StampedRead<T> {
  readonly #path: string;
  readonly #read: (path: string) => Promise<T>;
  #seen = { stamp: "", sinceMs: 0 };
  #kept: { readonly stamp: string; readonly atMs: number; readonly value: T } | undefined;

  constructor(path: string, read: (path: string) => Promise<T>) {
    this.#path = path;
    this.#read = read;
  }

  /** @throws what reading throws */
  async get(): Promise<T> {
    const [stamp, atMs, kept] = [stampOf(this.#path), performance.now(), this.#kept];
    if (kept?.stamp === stamp && atMs < kept.atMs + rereadMs) return kept.value;
    if (stamp !== this.#seen.stamp) this.#seen = { stamp, sinceMs: atMs };
    const isSettled = stamp !== "" && atMs >= this.#seen.sinceMs + settleMs;
    const value = await this.#read(this.#path);
    this.#kept = isSettled ? { stamp, atMs, value } : undefined;
    return value;
  }
}
