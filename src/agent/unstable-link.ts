/**
 * @module Hands over the leadership of THSM_REQ when this server's link returns from an interruption. NATS keeps a leader that
 * returns within its election timeout, so a link that comes and goes would otherwise stop signing for as long as it does so.
 */
import { setTimeout as delay } from "node:timers/promises";
import type { StreamState } from "@nats-io/jetstream";
import type { NatsConnection } from "nats";
import type { Logger } from "../log.js";
import type { AgentBeat } from "../streams/channels/agent-beats.js";
import { isConnected } from "../streams/connection/connection.js";
import { streamNames } from "../streams/wire/subjects.js";
import { countersIn } from "./replica/counters.js";
import { leaderInfo, stepDown } from "./replica/leadership.js";

const stream = streamNames.requests;
/** A resting agent sends a heartbeat every two ticks. Ticks do not pass while this process is stalled. */
const cutTicks = 4;
/** The followers need a moment to catch up. */
const attempts = 20;
const retryMs = 100;
/** An overloaded server also seems cut off, and must not cause one election after another. */
const pauseMs = 60_000;
/** An agent needs this long to confirm the damage of a server that has restarted. */
const checkedMs = 30_000;

export interface LinkOptions {
  readonly connection: NatsConnection;
  readonly server: string;
  readonly peers: () => readonly AgentBeat[];
  readonly log: Logger;
}

export class UnstableLink {
  readonly #options: LinkOptions;
  /** Since the last heartbeat of any other agent. They count only after the first one. */
  #silentTicks = -Infinity;
  #handedMs = -Infinity;
  #handing: Promise<void> | undefined;

  constructor(options: LinkOptions) {
    this.#options = options;
  }

  /** Call this every `agentBeatMs`. */
  tick(): void {
    this.#silentTicks = isConnected(this.#options.connection) ? this.#silentTicks + 1 : -Infinity;
  }

  /** Call this for each heartbeat of another agent. Never rejects. */
  async hear(): Promise<void> {
    const wasCut = this.#silentTicks >= cutTicks;
    this.#silentTicks = 0;
    if (!wasCut || performance.now() < this.#handedMs + pauseMs) return;
    await (this.#handing ??= this.#handOver().finally(() => (this.#handing = undefined)));
  }

  /** NATS may refuse a step-down, so only the next answer shows whether it has worked. */
  async #handOver(): Promise<void> {
    const { connection, server, peers, log } = this.#options;
    for (let [attempt, hasAsked] = [0, false]; attempt < attempts; attempt++) {
      const { cluster, config, state } = (await leaderInfo(connection, stream)) ?? {};
      if (cluster?.leader !== server || state === undefined) {
        if (hasAsked) this.#handedMs = performance.now();
        return;
      }
      // As in leader-placer.ts: a replica that has missed such a trim must not lead.
      if (config?.deny_purge === true && state.first_seq > 1) return;
      const { replicas = [] } = cluster;
      // With one other server left, the unstable link may be that server's.
      const areFit = replicas.every(({ name }) =>
        peers().some((peer) => peer.server === name && isFit(peer, state)),
      );
      if (areFit && (await stepDown(connection, stream, replicas).catch(() => true))) {
        if (!hasAsked)
          log.warn(
            { event: "leader-was-cut-off", stream },
            "this server was cut off from the others, and hands over the leadership of a stream",
          );
        hasAsked = true;
      }
      await delay(retryMs, undefined, { ref: false });
    }
  }
}

/** If the others were down instead of cut off, this server may have the only complete copy. */
function isFit({ unchangedMs, damage, counters }: AgentBeat, own: StreamState): boolean {
  const { first = Infinity, missing = Infinity } = countersIn(counters, stream) ?? {};
  const isComplete = first <= own.first_seq && missing <= (own.num_deleted ?? 0);
  return isComplete && damage === undefined && unchangedMs >= checkedMs;
}
