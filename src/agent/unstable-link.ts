/**
 * @module Hands over the leadership of THSM_REQ as soon as this server is cut off. Each time that its link returns, TCP delivers the
 * leader's old heartbeats, which restart the followers' election timers. A link that comes and goes would therefore stop signing for as
 * long as it does so. After a step-down, the same delivery carries the transfer, and the followers elect a leader at once.
 */
import type { StreamInfo } from "@nats-io/jetstream";
import type { NatsConnection } from "nats";
import type { Logger } from "../base/log.js";
import type { AgentBeat } from "../streams/channels/agent-beats.js";
import { isConnected } from "../streams/connection/connection.js";
import { streamNames } from "../streams/wire/subjects.js";
import { limitSlack } from "./replica/counter-verdict.js";
import { countersIn, countersOf, type Counters } from "./replica/counters.js";
import { leaderInfo, mayHaveDiverged, stepDown } from "./replica/leadership.js";

const stream = streamNames.requests;
/** A resting agent sends a heartbeat every two ticks, and counts as alive for ten. Ticks do not pass while this process is stalled. */
const [firstTick, lastTick] = [4, 9];
/** A follower answers every second. NATS transfers the leadership only to one that has answered in the last 3 s. */
const silenceNanos = 1.1e9;
/** The former leader can win again. But an overloaded server also seems cut off, and must not cause one election after another. */
const [maxHandovers, periodMs] = [2, 60_000];
/** A restarted server catches up, and its agent then needs 30 s to confirm that its copy is short. */
const checkedMs = 60_000;

interface LinkOptions {
  readonly connection: NatsConnection;
  readonly server: string;
  readonly peers: () => readonly AgentBeat[];
  readonly log: Logger;
}

export class UnstableLink {
  readonly #options: LinkOptions;
  /** Since the last heartbeat of any other agent. They count only after the first one. */
  #silentTicks = -Infinity;
  #isChecking = false;
  #handedMs: number[] = [];

  constructor(options: LinkOptions) {
    this.#options = options;
  }

  /** Call this for each heartbeat of another agent. */
  hear(): void {
    this.#silentTicks = 0;
  }

  /** Call this every `agentBeatMs`. Never rejects. */
  async tick(): Promise<void> {
    this.#silentTicks = isConnected(this.#options.connection) ? this.#silentTicks + 1 : -Infinity;
    if (this.#isChecking || this.#silentTicks < firstTick || this.#silentTicks > lastTick) return;
    this.#isChecking = true;
    await this.#check().finally(() => (this.#isChecking = false));
  }

  async #check(): Promise<void> {
    const { connection, server, log } = this.#options;
    const peers = this.#options.peers();
    const info = (await leaderInfo(connection, stream)) ?? {};
    const { leader, replicas = [] } = info.cluster ?? {};
    // If a follower answers, only the other agents may have stopped.
    if (leader !== server || replicas.some(({ active }) => active < silenceNanos)) return;
    this.#silentTicks = -Infinity;
    const reason = this.#obstacle(info, peers) ?? (await this.#handOver(info));
    log.warn(
      { event: "leader-was-cut-off", stream, hasSteppedDown: reason === undefined, reason },
      "this server leads a stream, but hears neither other server",
    );
  }

  /** With one other server left, the unstable link may be that server's. */
  #obstacle(info: Partial<StreamInfo>, peers: readonly AgentBeat[]): string | undefined {
    const { cluster, config, state } = info;
    this.#handedMs = this.#handedMs.filter((at) => performance.now() < at + periodMs);
    if (this.#handedMs.length >= maxHandovers) return "it has handed over twice within a minute";
    if (!config || !state || mayHaveDiverged({ config, state }))
      return "a replica may have missed a trim";
    const unfit = cluster?.replicas?.find(
      ({ name }) => !peers.some((peer) => peer.server === name && isFit(peer, countersOf(state))),
    );
    return unfit && `${unfit.name} has not confirmed a complete copy`;
  }

  /** Returns why it could not. */
  async #handOver({ cluster }: Partial<StreamInfo>): Promise<string | undefined> {
    const { connection } = this.#options;
    const isDone = await stepDown(connection, stream, cluster?.replicas ?? []).catch(() => null);
    if (isDone === false) return "no follower has kept up, or NATS has refused";
    this.#handedMs.push(performance.now());
    return isDone ? undefined : "NATS did not answer";
  }
}

/** By its last heartbeat before the silence. A short copy must not lead. */
function isFit({ unchangedMs, damage, counters }: AgentBeat, own: Counters): boolean {
  const { first = Infinity, missing = Infinity } = countersIn(counters, stream) ?? {};
  const isComplete =
    first <= own.first + (own.first > 1 ? limitSlack : 0) && missing <= own.missing;
  return isComplete && damage === undefined && unchangedMs >= checkedMs;
}
