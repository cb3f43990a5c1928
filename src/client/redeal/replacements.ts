/** @module After the roster has replaced a node, a logged-in daemon reshares that node's keys. The consoles have already approved this. */
import { describeError, unlessRefused } from "../../errors.js";
import { redealsOf, type KeyRecord } from "../../keys/key-record.js";
import { isExpired } from "../../keys/redeal.js";
import { successionOf, whyNotAutomatic } from "../../keys/replacement.js";
import { dayMs } from "../../util/durations.js";
import type { HsmClient, RedealWish } from "../api.js";
import type { Bus } from "../bus.js";
import { planRedeal } from "./plan.js";

const pollMs = 1000;
/** The clients of a token start one after the other, so that their requests rarely compete. */
const turnMs = 30_000;
/** It doubles after each failure, up to a day, because every request stays on THSM_KEY. */
const firstRetryMs = 15_000;
const requestMs = 600_000;
const keysAtOnce = 16;
const reason = "the roster has replaced a node";

export class Replacements {
  readonly #bus: Bus;
  readonly #client: Pick<HsmClient, "name" | "clientsOf" | "redealKeys">;
  readonly #timer: NodeJS.Timeout;
  readonly #stopListening: () => void;
  /** By key id: the monotonic time of the next attempt, and the delay after it. */
  readonly #next = new Map<string, { atMs: number; waitMs: number }>();
  #running: AbortController | undefined;

  constructor(bus: Bus, client: Pick<HsmClient, "name" | "clientsOf" | "redealKeys">) {
    this.#bus = bus;
    this.#client = client;
    this.#timer = setInterval(() => void this.#poll(), pollMs).unref();
    this.#stopListening = bus.cluster.onRoster(() => {
      this.#next.clear();
      this.#running?.abort();
    });
  }

  close(): void {
    clearInterval(this.#timer);
    this.#stopListening();
  }

  /** Never rejects. */
  async #poll(): Promise<void> {
    const { cluster, identity, keys, health, log } = this.#bus;
    const replaced = cluster.nodes.flatMap(({ name, replacedBy }) =>
      replacedBy === undefined ? [] : [name],
    );
    if (this.#running !== undefined || !identity.isOpen || replaced.length === 0) return;
    const lost = replaced.filter((node) => health.isGone(node));
    const requests = [...keys.all()]
      .flatMap((record) => this.#requestFor(record, lost) ?? [])
      .slice(0, keysAtOnce);
    if (requests.length === 0) return;
    this.#running = new AbortController();
    const results = await this.#client
      .redealKeys({
        wishes: requests,
        lost,
        reason,
        timeoutMs: requestMs,
        signal: this.#running.signal,
      })
      .catch((error: unknown) =>
        requests.map(({ keyId }) => ({ keyId, failure: describeError(error) })),
      );
    for (const { keyId: key, failure } of results) {
      const next = this.#next.get(key);
      if (next !== undefined)
        this.#next.set(key, {
          atMs: performance.now() + next.waitMs,
          waitMs: Math.min(dayMs, 2 * next.waitMs),
        });
      if (failure === undefined)
        log.info(
          { event: "key-moved-to-new-node", key },
          "reshared a key after the replacement of a node",
        );
      else
        log.error(
          { event: "key-not-moved-to-new-node", key, reason: failure },
          "cannot reshare a key after the replacement of a node: wait for the retry, or run thsm node replace",
        );
    }
    this.#running = undefined;
  }

  #requestFor(record: KeyRecord, lost: readonly string[]): RedealWish | undefined {
    const { cluster, health } = this.#bus;
    const { keyId, state, owner, proposal, dealing } = record;
    const turn = this.#client.clientsOf(proposal.token).indexOf(this.#client.name);
    const nodes =
      state === "active" && owner === undefined && turn >= 0
        ? successionOf(cluster, record)?.nodes
        : undefined;
    if (
      nodes?.every((node) => health.isAlive(node)) !== true ||
      whyNotAutomatic(cluster, record) !== undefined
    )
      return undefined;
    const next = this.#next.get(keyId) ?? {
      atMs: performance.now() + turn * turnMs,
      waitMs: firstRetryMs,
    };
    this.#next.set(keyId, next);
    // A request would cancel the one that an administrator has made with this client's identity.
    const isManual = redealsOf(record).some(
      (one) =>
        one.end === undefined &&
        one.request.client === this.#client.name &&
        one.request.reason !== reason &&
        !isExpired(one, Date.now()),
    );
    if (isManual || performance.now() < next.atMs) return undefined;
    const request = { keyId, nodes, threshold: dealing.threshold };
    // One key that cannot move must not fail the others. thsm status names it.
    return unlessRefused(() => planRedeal(cluster, record, request, { lost })) && request;
  }
}
