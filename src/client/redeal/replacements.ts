/** @module After the roster has replaced a node, a logged-in daemon reshares that node's keys. The consoles have already approved this. */
import { describeError, unlessRefused } from "../../errors.js";
import { redealsOf, type KeyRecord } from "../../keys/key-record.js";
import { isExpired } from "../../keys/redeal.js";
import { successionOf, whyNotAutomatic } from "../../keys/replacement.js";
import { dayMs } from "../../util/durations.js";
import { Countdown } from "../../util/countdown.js";
import type { HsmClient, RedealWish } from "../api.js";
import type { Bus } from "../bus.js";
import { roomRefusal } from "../changes/key-reserve.js";
import { planRedeal } from "./plan.js";

const pollMs = 1000;
/** The clients of a token start one after the other, so that their requests rarely compete. */
const turnMs = 30_000;
/** It doubles after each failure, up to a day, because every request stays on THSM_KEY. */
const firstRetryMs = 15_000;
const requestMs = 600_000;
const keysPerCall = 64;
/** How many records one poll reads. */
const keysPerPoll = 500;
const reason = "the roster has replaced a node";

/** The monotonic time of the next attempt, and the delay after it. */
interface Retry {
  readonly atMs: number;
  readonly waitMs: number;
}

const atOnce: Retry = { atMs: 0, waitMs: firstRetryMs };

function later({ waitMs }: Retry = atOnce): Retry {
  return { atMs: performance.now() + waitMs, waitMs: Math.min(dayMs, 2 * waitMs) };
}

export class Replacements {
  readonly #bus: Bus;
  readonly #client: Pick<HsmClient, "name" | "clientsOf" | "redealKeys">;
  readonly #timer: NodeJS.Timeout;
  readonly #listeners: readonly (() => void)[];
  /** The keys that have changed since a poll read them. Undefined until a node is replaced. */
  #unread: Set<string> | undefined;
  /** The keys that a replaced node holds. Each poll continues where the last one stopped. */
  readonly #unmoved = new Map<string, Retry | undefined>();
  /** Delays all keys after a full call has moved none, because the others would fail for the same reason. */
  #pause = atOnce;
  /** When another client last moved a key. */
  #movedMs = -Infinity;
  #countdown: Countdown | undefined;
  #running: AbortController | undefined;

  constructor(bus: Bus, client: Pick<HsmClient, "name" | "clientsOf" | "redealKeys">) {
    this.#bus = bus;
    this.#client = client;
    this.#timer = setInterval(() => void this.#poll(), pollMs).unref();
    const restart = (): void => {
      this.#unmoved.clear();
      [this.#unread, this.#countdown, this.#pause] = [undefined, undefined, atOnce];
      this.#running?.abort();
    };
    this.#listeners = [
      bus.cluster.onRoster(restart),
      bus.keys.onChange(({ keyId }) => this.#unread?.add(keyId)),
    ];
  }

  close(): void {
    clearInterval(this.#timer);
    for (const stop of this.#listeners) stop();
  }

  /** Never rejects. */
  async #poll(): Promise<void> {
    const { cluster, identity, health } = this.#bus;
    const replaced = cluster.nodes.flatMap(({ name, replacedBy }) =>
      replacedBy === undefined ? [] : [name],
    );
    if (this.#running !== undefined || replaced.length === 0 || !this.#readChanges()) return;
    if (!identity.isOpen || performance.now() < this.#pause.atMs) return;
    const lost = replaced.filter((node) => health.isGone(node));
    const wishes = this.#dueWishes(lost);
    if (wishes.length === 0) return;
    this.#running = new AbortController();
    await this.#move(wishes, lost, this.#running.signal);
    this.#running = undefined;
  }

  /** Returns whether `#unmoved` is complete. */
  #readChanges(): boolean {
    const { cluster, keys } = this.#bus;
    this.#unread ??= new Set(
      [...keys.summaries()].filter(({ state }) => state === "active").map(({ keyId }) => keyId),
    );
    for (const keyId of [...this.#unread].slice(0, keysPerPoll)) {
      this.#unread.delete(keyId);
      const record = keys.record(keyId);
      const isOurs =
        record?.state === "active" && record.owner === undefined && this.#turnFor(record) >= 0;
      if (isOurs && successionOf(cluster, record))
        this.#unmoved.set(keyId, this.#unmoved.get(keyId));
      else if (this.#unmoved.delete(keyId) && isOurs) this.#movedMs = performance.now();
    }
    return this.#unread.size === 0;
  }

  #dueWishes(lost: readonly string[]): RedealWish[] {
    const wishes: RedealWish[] = [];
    for (const [keyId, retry] of [...this.#unmoved].slice(0, keysPerPoll)) {
      this.#unmoved.delete(keyId);
      this.#unmoved.set(keyId, retry);
      const record = this.#bus.keys.record(keyId);
      const wish = record && this.#requestFor(record, lost);
      if (wish !== undefined && wishes.push(wish) === keysPerCall) break;
    }
    return wishes;
  }

  async #move(wishes: RedealWish[], lost: readonly string[], signal: AbortSignal): Promise<void> {
    const { keys, log } = this.#bus;
    const lack = await roomRefusal(this.#bus, this.#unmoved.size);
    if (lack !== undefined) {
      log.warn(
        { event: "no-room-to-move-keys", reason: lack.message },
        "the keys of a replaced node will not all fit into THSM_KEY",
      );
      // The keys that fit are safer once they have moved.
      if (await roomRefusal(this.#bus, wishes.length)) return void (this.#pause = later());
    }
    const countdown = (this.#countdown ??= new Countdown());
    const results = await this.#client
      .redealKeys({ wishes, lost, reason, timeoutMs: requestMs, signal })
      .catch((error: unknown) =>
        wishes.map(({ keyId }) => ({ keyId, failure: describeError(error) })),
      );
    for (const { keyId: key, failure } of results) {
      if (failure === undefined) {
        this.#unmoved.delete(key);
        const remaining = this.#unmoved.size;
        log.info(
          { event: "key-moved-to-new-node", key, remaining, seconds: countdown.count(remaining) },
          "reshared a key after the replacement of a node",
        );
      } else if (keys.record(key)?.state === "active") {
        if (!signal.aborted) this.#unmoved.set(key, later(this.#unmoved.get(key)));
        log.error(
          { event: "key-not-moved-to-new-node", key, reason: failure },
          "cannot reshare a key after the replacement of a node: wait for the retry, or run thsm node replace",
        );
      }
    }
    const failed = results.filter(({ failure }) => failure !== undefined).length;
    this.#pause = failed === keysPerCall && !signal.aborted ? later(this.#pause) : atOnce;
    if (this.#unmoved.size === 0) this.#countdown = undefined;
  }

  #turnFor({ proposal }: KeyRecord): number {
    return this.#client.clientsOf(proposal.token).indexOf(this.#client.name);
  }

  #requestFor(record: KeyRecord, lost: readonly string[]): RedealWish | undefined {
    const { cluster, health } = this.#bus;
    const { keyId, dealing } = record;
    const nodes = successionOf(cluster, record)?.nodes;
    if (
      nodes?.every((node) => health.isAlive(node)) !== true ||
      whyNotAutomatic(cluster, record) !== undefined
    )
      return undefined;
    const [now, delayMs] = [performance.now(), this.#turnFor(record) * turnMs];
    const next = this.#unmoved.get(keyId) ?? { ...atOnce, atMs: now + delayMs };
    this.#unmoved.set(keyId, next);
    // A request would cancel the one that an administrator has made with this client's identity.
    const isManual = redealsOf(record).some(
      (one) =>
        one.end === undefined &&
        one.request.client === this.#client.name &&
        one.request.reason !== reason &&
        !isExpired(one, Date.now()),
    );
    if (isManual || now < Math.max(next.atMs, this.#movedMs + delayMs)) return undefined;
    const request = { keyId, nodes, threshold: dealing.threshold };
    // One key that cannot move must not fail the others. thsm status names it.
    return unlessRefused(() => planRedeal(cluster, record, request, { lost })) && request;
  }
}
