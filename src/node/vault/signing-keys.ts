/** @module The key shares in memory. Each is loaded from disk on first use, and removed when it is erased. */
import { HsmError } from "../../base/errors.js";
import type { KeyStore } from "./key-store.js";
import type { PoolKey, SigningPool } from "./signing-pool.js";
import type { Logger } from "../../base/log.js";
import { loadElliptic } from "../../base/native/elliptic.js";
import type { Holding } from "./share.js";
import { ecdsaCurveOf } from "../../scheme/ecdsa/curves.js";
import { requiresRoundTags } from "../../keys/dealing.js";

export class SigningKeys {
  readonly #store: KeyStore;
  readonly #pool: SigningPool;
  readonly #log: Logger;
  /** The keys that are loaded or loading, by the hash of the dealing's proposal. */
  readonly #loaded = new Map<string, Promise<PoolKey>>();
  /** Those of `#loaded` that have finished loading. */
  readonly #ready = new WeakMap<Promise<PoolKey>, PoolKey>();
  /** Erased dealings, whose hashes never recur. A request admitted before the erasure may still ask for one. */
  readonly #erased = new Set<string>();
  #hasWarned = false;

  constructor(store: KeyStore, pool: SigningPool, log: Logger) {
    this.#log = log;
    this.#store = store;
    this.#pool = pool;
  }

  /** @throws HsmError `ERR_KEY_NOT_ACTIVE` for a destroyed key and from `erase` on, and what `KeyStore.load` throws */
  async get(entry: Holding): Promise<PoolKey> {
    const { keyId, dealing, state } = entry.record;
    const { hash } = dealing;
    if (this.#erased.has(hash)) throw new HsmError("ERR_KEY_NOT_ACTIVE", `key ${keyId} is erased`);
    if (state === "destroyed")
      throw new HsmError("ERR_KEY_NOT_ACTIVE", `key ${keyId} is destroyed`);
    let loaded = this.#loaded.get(hash);
    if (loaded === undefined) {
      const loading = (loaded = this.#load(entry));
      this.#loaded.set(hash, loaded);
      // A file that cannot be read now may be readable later.
      loading.then(
        (key) => this.#ready.set(loading, key),
        () => this.#loaded.delete(hash),
      );
    }
    const ready = await loaded;
    this.#warnIfUnlocked();
    return ready;
  }

  isLoaded(entry: Holding): boolean {
    return this.#inMemory(entry) !== undefined;
  }

  isStopped(entry: Holding): boolean {
    const key = this.#inMemory(entry);
    return key !== undefined && this.#pool.isStopped(key);
  }

  /** Runs whenever a key is used, because the locked memory grows with the keys and the load. */
  #warnIfUnlocked(): void {
    if (this.#hasWarned || loadElliptic()?.isLocked() !== false) return;
    this.#hasWarned = true;
    this.#log.warn(
      { event: "memory-not-locked" },
      "cannot lock key shares in memory, so they may be swapped to disk: raise the limit (ulimit -l, LimitMEMLOCK) to 64 MiB",
    );
  }

  #inMemory({ hash }: Holding): PoolKey | undefined {
    const loaded = this.#loaded.get(hash);
    return loaded && this.#ready.get(loaded);
  }

  /** As `unload`, but permanent. */
  async erase(entry: Holding): Promise<void> {
    this.#erased.add(entry.hash);
    await this.unload(entry);
  }

  /** Resolves when neither memory nor a thread holds the share. A revived key is loaded again. */
  async unload({ hash }: Holding): Promise<void> {
    const loading = this.#loaded.get(hash);
    this.#loaded.delete(hash);
    const loaded = await loading?.catch(() => undefined);
    if (loaded !== undefined) await this.#pool.eraseKey(loaded);
  }

  async #load(entry: Holding): Promise<PoolKey> {
    const key = entry.key();
    const roundTags =
      ecdsaCurveOf(key.algorithm) !== undefined && requiresRoundTags(entry.record.dealing);
    return this.#pool.addKey(key, await this.#store.load(entry.binding), roundTags);
  }
}
