/**
 * @module Compares this server's counters of the large streams with those in its peers' heartbeats. Only the monitoring
 * port has a follower's counters, because the leader answers every JetStream call.
 */
import type { StreamInfo } from "@nats-io/jetstream";
import { isConnected } from "../../streams/connection/connection.js";
import { rotatedStreams } from "../../streams/layout/eviction.js";
import { monitoringPage } from "../monitoring-page.js";
import { isShort, judgeCounters, type CounterAssessment } from "./counter-verdict.js";
import { countersIn, countersOf, lineOf, type Counters } from "./counters.js";
import { leadershipOf } from "./leadership.js";
import type { ReplicaOptions } from "./options.js";

type Detail = Pick<StreamInfo, "state" | "cluster"> & { readonly name: string };

interface Page {
  readonly server_id?: string;
  readonly account_details?: readonly { readonly stream_detail?: readonly Detail[] }[];
}

export interface CountedCopy extends CounterAssessment {
  readonly counters: Counters;
  readonly isLeader?: boolean;
}

export class CounterWatch {
  /** By stream. They outlast an isolation, during which the server counts nothing. */
  readonly copies: Map<string, CountedCopy> = new Map();
  /** For the heartbeat: the streams that the last check could count. */
  lines: readonly string[] | undefined;
  readonly #options: ReplicaOptions;
  #run: string | undefined;

  constructor(options: ReplicaOptions) {
    this.#options = options;
  }

  get damaged(): [stream: string, copy: CountedCopy][] {
    return [...this.copies].filter(([, { damage }]) => damage !== undefined);
  }

  /** The streams that this server must not lead. */
  get unfit(): string[] {
    return [...this.copies].flatMap(([stream, { isUnfit }]) => (isUnfit ? stream : []));
  }

  /** Call it about once a second while entries arrive. @throws if the monitoring port does not answer */
  async check(): Promise<void> {
    const { files, connection, peers, log } = this.#options;
    const heard = peers();
    const details = await this.#details().catch((error: unknown) => {
      this.lines = undefined;
      throw error;
    });
    const lines: string[] = [];
    for (const stream of rotatedStreams) {
      const detail = details.find(({ name }) => name === stream);
      if (detail === undefined) continue;
      const { state, cluster } = detail;
      const own = countersOf(state);
      const both = { own, peers: heard.flatMap((peer) => countersIn(peer.counters, stream) ?? []) };
      const led = isShort(both)
        ? await leadershipOf(connection, files.config.name, stream)
        : undefined;
      const seen = { ...both, isCurrent: led?.isCurrent === true };
      const before: CounterAssessment = this.copies.get(stream) ?? {};
      const verdict = judgeCounters(before, seen, performance.now());
      const isLeader = cluster?.leader === files.config.name;
      this.copies.set(stream, { ...verdict, counters: own, isLeader });
      lines.push(lineOf(stream, own));
      const { damage: reason } = verdict;
      if (reason !== undefined && reason !== before.damage)
        log.error(
          { event: "replica-damaged", stream, reason },
          "this server's copy of a stream is damaged",
        );
    }
    this.lines = lines.length > 0 ? lines : undefined;
  }

  async #details(): Promise<readonly Detail[]> {
    const { files, connection } = this.#options;
    const { monitorPort, hosts } = files.config;
    const info = isConnected(connection) ? connection.info : undefined;
    if (monitorPort === undefined || hosts.length === 1 || info?.jetstream !== true) return [];
    const page = await monitoringPage<Page>(monitorPort, "jsz?acc=THSM&streams=1");
    if (page.server_id !== info.server_id)
      throw new Error(`another server answers on the monitoring port ${monitorPort}`);
    if (this.#run !== info.server_id) {
      // A server that has restarted has read its files again.
      for (const [stream, { counters, damage }] of this.copies)
        this.copies.set(stream, { counters, damage, isUnfit: damage !== undefined });
      this.#run = info.server_id;
    }
    return page.account_details?.flatMap((account) => account.stream_detail ?? []) ?? [];
  }
}
