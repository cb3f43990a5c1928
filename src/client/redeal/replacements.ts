/** @module A logged-in daemon reshares the keys of a replaced node, and those whose generation one node has missed. */
import { describeError, unlessRefused } from "../../base/errors.js";
import { redealsOf, type KeyRecord } from "../../keys/key-record.js";
import { countKeys, type KeyGroup } from "../../keys/key-table.js";
import { isExpired } from "../../keys/redeal.js";
import { isRehearsal } from "../../keys/rehearsal.js";
import { nodesAfterMove, whyNotAutomatic } from "../../keys/replacement.js";
import { dayMs } from "../../base/util/durations.js";
import { Countdown } from "../../base/util/countdown.js";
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
const reason = "a node was replaced, or has missed the generation";

/** The monotonic time of the next attempt, and the delay after it. */
interface Retry {
  readonly atMs: number;
  readonly waitMs: number;
}

interface Due {
  readonly token: string;
  readonly requests: RedealWish[];
}

const atOnce: Retry = { atMs: 0, waitMs: firstRetryMs };

function later({ waitMs }: Retry = atOnce): Retry {
  return { atMs: performance.now() + waitMs, waitMs: Math.min(dayMs, 2 * waitMs) };
}

export class Replacements {
  readonly #bus: Bus;
  readonly #client: Pick<HsmClient, "name" | "clientsOf" | "redealKeys">;
  readonly #timer: NodeJS.Timeout;
  readonly #stopListening: () => void;
  readonly #retries = new Map<string, Retry>();
  /** Delays a token's keys after a full call has moved none, because the others would fail for the same reason. */
  readonly #pauses = new Map<string, Retry>();
  /** How many keys could move at the last look. */
  #movable = 0;
  /** When that last changed without this client's doing. Its turn counts from then. */
  #changedMs = 0;
  #countdown: Countdown | undefined;
  #running: AbortController | undefined;

  constructor(bus: Bus, client: Pick<HsmClient, "name" | "clientsOf" | "redealKeys">) {
    this.#bus = bus;
    this.#client = client;
    this.#timer = setInterval(() => void this.#poll(), pollMs).unref();
    this.#stopListening = bus.cluster.onRoster(() => {
      this.#retries.clear();
      this.#pauses.clear();
      [this.#movable, this.#countdown] = [0, undefined];
      this.#running?.abort();
    });
  }

  close(): void {
    clearInterval(this.#timer);
    this.#stopListening();
  }

  /** Never rejects. */
  async #poll(): Promise<void> {
    const { cluster, identity, health } = this.#bus;
    if (this.#running !== undefined || !identity.isOpen) return;
    const lost = cluster.nodes.flatMap(({ name, replacedBy }) =>
      replacedBy !== undefined && health.isGone(name) ? name : [],
    );
    const due = this.#dueRequests(lost);
    if (due === undefined) return;
    this.#running = new AbortController();
    await this.#move(due, lost, this.#running.signal);
    this.#running = undefined;
  }

  #unmoved(): KeyGroup[] {
    const { cluster, keys } = this.#bus;
    return [...keys.table.groups].filter(
      ({ outline }) =>
        outline.state === "active" &&
        outline.owner === undefined &&
        this.#turnFor(outline) >= 0 &&
        nodesAfterMove(cluster, outline) !== undefined &&
        whyNotAutomatic(cluster, outline) === undefined,
    );
  }

  #movableGroups(): KeyGroup[] {
    const { cluster, health } = this.#bus;
    return this.#unmoved().filter(({ outline }) =>
      nodesAfterMove(cluster, outline)?.every((node) => health.isAlive(node)),
    );
  }

  /** The keys that have waited longest come first, so that those that keep failing hold up no others. */
  #dueRequests(lost: readonly string[]): Due | undefined {
    const [groups, now] = [this.#movableGroups(), performance.now()];
    const movable = countKeys(groups);
    if (movable !== this.#movable) [this.#movable, this.#changedMs] = [movable, now];
    const candidates = groups.flatMap(({ outline, keyIds }) => {
      const { token } = outline.proposal;
      const startMs = this.#changedMs + this.#turnFor(outline) * turnMs;
      if (now < Math.max(startMs, this.#pauses.get(token)?.atMs ?? 0)) return [];
      return Array.from(keyIds, (keyId) => ({
        keyId,
        token,
        ...(this.#retries.get(keyId) ?? atOnce),
      }));
    });
    const queue = candidates.filter(({ atMs }) => atMs <= now).toSorted((a, b) => a.atMs - b.atMs);
    // One absent client fails a whole call, so a call has the keys of one token.
    const token = queue[0]?.token ?? "";
    const requests: RedealWish[] = [];
    for (const { keyId, waitMs } of queue
      .filter((one) => one.token === token)
      .slice(0, keysPerPoll)) {
      const record = this.#bus.keys.record(keyId);
      const request = record && this.#requestFor(record, lost);
      // Read it again only after all others have had their turn.
      const againMs = now + (2 * pollMs * this.#movable) / keysPerPoll;
      if (request === undefined) this.#retries.set(keyId, { atMs: againMs, waitMs });
      else if (requests.push(request) === keysPerCall) break;
    }
    return requests.length === 0 ? undefined : { token, requests };
  }

  async #move(
    { token, requests }: Due,
    lost: readonly string[],
    signal: AbortSignal,
  ): Promise<void> {
    const { keys, log } = this.#bus;
    const lack = await roomRefusal(this.#bus, this.#movable);
    if (lack !== undefined) {
      log.warn(
        { event: "no-room-to-move-keys", reason: lack.message },
        "the keys that must move will not all fit into THSM_KEY",
      );
      // The keys that fit are safer once they have moved.
      if (await roomRefusal(this.#bus, requests.length))
        return void this.#pauses.set(token, later());
    }
    const countdown = (this.#countdown ??= new Countdown());
    const results = await this.#client
      .redealKeys({ wishes: requests, lost, reason, timeoutMs: requestMs, signal })
      .catch((error: unknown) =>
        requests.map(({ keyId }) => ({ keyId, failure: describeError(error) })),
      );
    const failed = results.filter(({ failure }) => failure !== undefined).length;
    let remaining = countKeys(this.#unmoved()) + results.length - failed;
    for (const { keyId: key, failure } of results) {
      if (failure === undefined) {
        this.#retries.delete(key);
        remaining--;
        log.info(
          { event: "key-moved-to-new-node", key, remaining, seconds: countdown.count(remaining) },
          "reshared a key to a new or returning node",
        );
      } else if (keys.record(key)?.state === "active") {
        if (!signal.aborted) this.#retries.set(key, later(this.#retries.get(key)));
        log.error(
          { event: "key-not-moved-to-new-node", key, reason: failure },
          "cannot reshare a key to a new or returning node: wait for the retry, or run the command that thsm status shows",
        );
      }
    }
    if (!signal.aborted) this.#movable = countKeys(this.#movableGroups());
    const isStuck = failed === keysPerCall && !signal.aborted;
    this.#pauses.set(token, isStuck ? later(this.#pauses.get(token)) : atOnce);
    if (remaining === 0) this.#countdown = undefined;
  }

  #turnFor({ proposal }: KeyRecord): number {
    return this.#client.clientsOf(proposal.token).indexOf(this.#client.name);
  }

  #requestFor(record: KeyRecord, lost: readonly string[]): RedealWish | undefined {
    const { cluster } = this.#bus;
    const { keyId, dealing } = record;
    const nodes = nodesAfterMove(cluster, record);
    // An outline does not show a guard.
    if (nodes === undefined || whyNotAutomatic(cluster, record) !== undefined) return undefined;
    // A request would cancel the one that an administrator has made with this client's identity.
    const isManual = redealsOf(record).some(
      (one) =>
        one.end === undefined &&
        one.request.client === this.#client.name &&
        one.request.reason !== reason &&
        !isRehearsal(one.request) &&
        !isExpired(one, Date.now()),
    );
    if (isManual) return undefined;
    const request = { keyId, nodes, threshold: dealing.threshold };
    // One key that cannot move must not fail the others. thsm status names it.
    return unlessRefused(() => planRedeal(cluster, record, request, { lost })) && request;
  }
}
