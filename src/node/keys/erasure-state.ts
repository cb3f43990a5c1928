/** @module What protects a node's shares, on its own disk: running delays, cancelled causes and undestroyable keys. */
import { mkdir, readdir } from "node:fs/promises";
import { join } from "node:path";
import {
  eraseFile,
  readIfPresent,
  syncDirectory,
  writeSecretFile,
} from "../../identity/secret-file.js";
import { validated } from "../../base/validation/validate.js";
import { IsBoolean, Matches } from "../../base/validation/validators.js";
import { locateMailbox } from "../../identity/approvals/mailbox.js";
import { KeyFiles } from "./key-files.js";

class KeyErasureState {
  /** Whether only the administrator may erase the key's shares. `thsm node keep` also sets it. */
  @IsBoolean() readonly isUndestroyable: boolean = false;
  /** Causes for which this node never erases a share. */
  @Matches(/^[0-9a-f]{64}$/, { each: true }) readonly closed: string[] = [];
  /** `dealing cause due`, where `due` is the value of `countedMs` at which the delay ends. */
  @Matches(/^[0-9a-f]{64} [0-9a-f]{64} \d{1,15}$/, { each: true }) readonly delays: string[] = [];
}

const none = new KeyErasureState();

/** Calls for one key must not overlap. */
export class ErasureState {
  /** The time that has counted towards delays, over all runs of the node. One counter serves all keys. */
  countedMs: number;
  readonly #directory: string;
  readonly files: KeyFiles<KeyErasureState>;

  private constructor(directory: string, files: KeyFiles<KeyErasureState>, countedMs: number) {
    this.#directory = directory;
    this.files = files;
    this.countedMs = countedMs;
  }

  static async open(dataDir: string): Promise<ErasureState> {
    const directory = locateMailbox(dataDir, "erasure");
    await mkdir(directory, { recursive: true, mode: 0o700 });
    const files = await KeyFiles.read(directory, (plain) =>
      validated(KeyErasureState, plain, "ERR_JOURNAL"),
    );
    for (const name of await readdir(directory)) {
      // The administrator may be writing an order just now.
      const [, draftOf] = /^(.+\.state|counted)\.[0-9a-f]+\.tmp$/.exec(name) ?? [];
      if (draftOf !== undefined) await eraseFile(join(directory, name));
    }
    // A killed process may have renamed a state file without syncing.
    await syncDirectory(directory);
    const counted = (await readIfPresent(join(directory, "counted")))?.toString("utf8") ?? "";
    // A lost counter only lengthens the delays.
    return new ErasureState(directory, files, /^\d{1,15}$/.test(counted) ? Number(counted) : 0);
  }

  has(key: string): boolean {
    return this.files.states.has(key);
  }

  isUndestroyable(key: string): boolean {
    return this.#of(key).isUndestroyable;
  }

  isClosed(key: string, id: string): boolean {
    return this.#of(key).closed.includes(id);
  }

  /** The rest of the share's delay for this cause. Undefined if none has started. */
  msLeft(key: string, dealing: string, id: string): number | undefined {
    const delay = this.#of(key).delays.find((one) => one.startsWith(`${dealing} ${id} `));
    return delay === undefined ? undefined : Number(delay.split(" ")[2]) - this.countedMs;
  }

  async markUndestroyable(key: string): Promise<void> {
    if (!this.isUndestroyable(key)) await this.#update(key, { isUndestroyable: true });
  }

  async close(key: string, ids: readonly string[]): Promise<void> {
    const before = this.#of(key).closed;
    const closed = [...new Set([...before, ...ids])];
    if (closed.length > before.length) await this.#update(key, { closed });
  }

  /** Starts the share's delay, or discards it if `delay` is absent. A delay for another cause is discarded either way. */
  async setDelay(key: string, dealing: string, delay?: { id: string; ms: number }): Promise<void> {
    const before = this.#of(key).delays;
    const others = before.filter((one) => !one.startsWith(dealing));
    if (delay !== undefined) {
      const due = Math.ceil(this.countedMs + delay.ms);
      await this.#update(key, { delays: [...others, `${dealing} ${delay.id} ${due}`] });
    } else if (others.length < before.length) await this.#update(key, { delays: others });
  }

  async discardDelays(isGone: (dealing: string) => boolean): Promise<void> {
    for (const [key, { delays }] of this.files.states) {
      const dealings = delays.map((one) => one.split(" ")[0] ?? "");
      for (const dealing of dealings.filter(isGone)) await this.setDelay(key, dealing);
    }
  }

  /** Call this when the node holds no share of the key any more. */
  async forget(key: string): Promise<void> {
    await this.files.remove(key);
  }

  async saveCounted(): Promise<void> {
    await writeSecretFile(join(this.#directory, "counted"), String(Math.floor(this.countedMs)));
  }

  #of(key: string): KeyErasureState {
    return this.files.states.get(key) ?? none;
  }

  async #update(key: string, change: Partial<KeyErasureState>): Promise<void> {
    const { isUndestroyable, closed, delays } = this.#of(key);
    const next = { isUndestroyable, closed, delays, ...change };
    await this.files.write(key, JSON.stringify(next), next);
  }
}
