/**
 * @module Hands over the leadership of THSM_REQ when this server's link returns from an interruption. NATS keeps a leader that
 * returns within its election timeout, so a link that comes and goes would otherwise stop signing for as long as it does so.
 */
import { setTimeout as delay } from "node:timers/promises";
import type { StreamInfo } from "@nats-io/jetstream";
import type { NatsConnection } from "nats";
import type { Logger } from "../log.js";
import type { AgentBeat } from "../streams/channels/agent-beats.js";
import { isConnected } from "../streams/connection/connection.js";
import { streamNames } from "../streams/wire/subjects.js";
import { limitSlack } from "./replica/counter-verdict.js";
import { countersIn, countersOf, type Counters } from "./replica/counters.js";
import { leaderInfo, stepDown } from "./replica/leadership.js";

const stream = streamNames.requests;
/** A resting agent sends a heartbeat every two ticks. Ticks do not pass while this process is stalled. */
const cutTicks = 4;
/** The followers need a moment to catch up. */
const attempts = 20;
const retryMs = 100;
/** An overloaded server also seems cut off, and must not cause one election after another. */
const pauseMs = 60_000;
/** A restarted server catches up, and its agent then needs 30 s to confirm that its copy is short. */
const checkedMs = 60_000;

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

  /** NATS may refuse a step-down, so only a later answer shows whether it has worked. */
  async #handOver(): Promise<void> {
    const { connection, server, log } = this.#options;
    let [hasAsked, isLeader] = [false, true];
    for (let attempt = 0; attempt < attempts; attempt++) {
      const info = (await leaderInfo(connection, stream)) ?? {};
      const { leader = "", replicas = [] } = info.cluster ?? {};
      isLeader = leader === server;
      // Without a leader, NATS is already electing one.
      if (!isLeader && (leader !== "" || !hasAsked)) break;
      if (isLeader && this.#areOthersFit(info))
        hasAsked = (await stepDown(connection, stream, replicas).catch(() => true)) || hasAsked;
      await delay(retryMs, undefined, { ref: false });
    }
    if (!hasAsked || isLeader) return;
    this.#handedMs = performance.now();
    log.warn(
      { event: "leader-was-cut-off", stream },
      "this server was cut off from the others, and hands over the leadership of a stream",
    );
  }

  /** With one other server left, the unstable link may be that server's. */
  #areOthersFit({ cluster, config, state }: Partial<StreamInfo>): boolean {
    // As in leader-placer.ts: a replica that has missed such a trim must not lead.
    if (state === undefined || (config?.deny_purge === true && state.first_seq > 1)) return false;
    const peers = this.#options.peers();
    return (cluster?.replicas ?? []).every(({ name }) =>
      peers.some((peer) => peer.server === name && isFit(peer, countersOf(state))),
    );
  }
}

/** If the others were down instead of cut off, this server may have the only complete copy. */
function isFit({ unchangedMs, damage, counters }: AgentBeat, own: Counters): boolean {
  const { first = Infinity, missing = Infinity } = countersIn(counters, stream) ?? {};
  const isComplete =
    first <= own.first + (own.first > 1 ? limitSlack : 0) && missing <= own.missing;
  return isComplete && damage === undefined && unchangedMs >= checkedMs;
}
