/** @module Reads one topic of the cluster's events from THSM_KEY. */
import { unlessRefused } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import type { StoredMessage } from "../wire/envelope.js";
import type { Entry, StreamReader } from "../access/read.js";
import { keySubject, streamNames } from "../wire/subjects.js";
import { openClusterEvent, type ClusterEvent, type Topic } from "../wire/cluster-events.js";

/** Reads one topic. Each call of `read` continues where the previous one ended. */
export class TopicReader {
  readonly #cluster: Cluster;
  readonly #reader: Pick<StreamReader, "nextEntries" | "lastEntry">;
  readonly #subject: string;
  #seq: number;

  /** Reading starts after the entry `seq`. */
  constructor(
    cluster: Cluster,
    reader: Pick<StreamReader, "nextEntries" | "lastEntry">,
    topic: Topic,
    seq: number = 0,
  ) {
    this.#seq = seq;
    this.#cluster = cluster;
    this.#reader = reader;
    this.#subject = keySubject(topic);
  }

  /**
   * Yields the verified events, and skips the others. If the stream has become shorter, it starts again.
   * @throws HsmError `ERR_BROKER`, `ERR_BROKER_UNREACHABLE`
   */
  async *read(): AsyncGenerator<{ event: ClusterEvent; message: StoredMessage }> {
    const end = (await this.#reader.lastEntry(streamNames.keys, this.#subject))?.seq ?? 0;
    if (end < this.#seq) this.#seq = 0;
    let batch: Entry[] = [];
    while (this.#seq < end) {
      if (batch.length === 0)
        batch = await this.#reader.nextEntries(streamNames.keys, this.#subject, this.#seq + 1, end);
      const entry = batch.shift();
      if (entry === undefined || entry.seq <= this.#seq) return;
      this.#seq = entry.seq;
      if (!("message" in entry)) continue;
      const event = unlessRefused(() => openClusterEvent(this.#cluster, entry.message));
      if (event !== undefined) yield { event, message: entry.message };
    }
  }
}

/** Adopts the event's roster if it is an approved successor of the newest one. For readers that track no keys. */
export function adoptIfNext(cluster: Cluster, event: ClusterEvent | undefined): void {
  if (event?.type !== "roster-adopted") return;
  const next = unlessRefused(() => cluster.roster?.successor(event, "untrusted"));
  if (next !== undefined) cluster.adopt(next);
}

/**
 * Brings the cluster to the newest roster on THSM_KEY. To poll, pass the same `TopicReader` of "roster" each time.
 * @throws HsmError `ERR_BROKER`, `ERR_BROKER_UNREACHABLE`
 */
export async function syncRosters(
  cluster: Cluster,
  reader: StreamReader | TopicReader,
): Promise<void> {
  if (cluster.roster === undefined) return;
  const topic = reader instanceof TopicReader ? reader : new TopicReader(cluster, reader, "roster");
  for await (const { event } of topic.read()) adoptIfNext(cluster, event);
}
