/**
 * @module Refreshes the shares of keys older than `refreshDays`, one key at a time, while an application is
 * logged in.
 */
import { isEcdsa } from "../dns/ecdsa-curves.js";
import type { HsmClient, KeyInfo } from "../client/index.js";
import { describeError } from "../errors.js";
import type { Logger } from "../log.js";
import { dayMs } from "../util/durations.js";

const intervalMs = 60_000;
/** The first retry delay after a failed refresh. It doubles with each failure, up to a day. */
const firstRetryMs = 3_600_000;

export interface RefreshTimerOptions {
  readonly days: number;
  readonly client: () => HsmClient | undefined;
  readonly log: Logger;
  /** Default a minute. */
  readonly intervalMs?: number;
}

export class RefreshTimer {
  readonly #options: RefreshTimerOptions;
  /** By key id: the time of the next attempt, and the current delay. */
  readonly #failed = new Map<string, { readonly untilMs: number; readonly waitMs: number }>();
  readonly #closing = new AbortController();
  readonly #timer: NodeJS.Timeout;
  #isBusy = false;

  constructor(options: RefreshTimerOptions) {
    this.#options = options;
    this.#timer = setInterval(() => void this.#refreshDueKeys(), options.intervalMs ?? intervalMs);
    this.#timer.unref();
  }

  /** Aborts a refresh in progress. The key keeps its old shares. */
  close(): void {
    clearInterval(this.#timer);
    this.#closing.abort();
  }

  /** Never rejects. */
  async #refreshDueKeys(): Promise<void> {
    const client = this.#options.client();
    if (this.#isBusy || client?.unlocked !== true || !client.connected) return;
    this.#isBusy = true;
    try {
      for (const token of client.tokens) {
        for (const { keyId } of await client.keys(token)) {
          // Another client may have refreshed the key meanwhile.
          const key = (await client.keys(token)).find((one) => one.keyId === keyId);
          if (key !== undefined && this.#isDue(key)) await this.#refresh(client, key);
        }
      }
    } catch (error) {
      this.#options.log.warn(
        { event: "cannot-refresh-key-shares-now", reason: describeError(error) },
        "cannot run the automatic refresh of key shares; retrying later",
      );
    } finally {
      this.#isBusy = false;
    }
  }

  #isDue({ keyId, algorithm, owner, dealtAt, isImported, usesResharing }: KeyInfo): boolean {
    // A compromised node that knows the primes of an imported RSA key could spoil its refresh and lose the key.
    if (algorithm === "rsa" && isImported === true) return false;
    if (isEcdsa(algorithm) && usesResharing !== true) return false;
    // Session keys are destroyed with their application.
    if (owner !== undefined || this.#closing.signal.aborted) return false;
    const isOld = Date.now() - Date.parse(dealtAt) >= this.#options.days * dayMs;
    return isOld && performance.now() >= (this.#failed.get(keyId)?.untilMs ?? 0);
  }

  async #refresh(client: HsmClient, { keyId: key }: KeyInfo): Promise<void> {
    const { log } = this.#options;
    const before = this.#failed.get(key)?.waitMs ?? firstRetryMs / 2;
    const waitMs = Math.min(dayMs, 2 * before);
    this.#failed.set(key, { untilMs: performance.now() + waitMs, waitMs });
    const { signal } = this.#closing;
    const [result] = await client.refreshKeys({ keyIds: [key], signal });
    if (result?.failure === undefined) {
      this.#failed.delete(key);
      log.info(
        { event: "key-shares-refreshed", key, epoch: result?.epoch },
        "key shares refreshed",
      );
    } else {
      log.error(
        { event: "key-shares-not-refreshed", key, reason: result.failure },
        "key shares not refreshed",
      );
    }
  }
}
