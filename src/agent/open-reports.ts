/**
 * @module Stores open reports of misbehaviour again before THSM_AUDIT evicts them. Otherwise a reported node could clear
 * itself with a flood. The copy has the client's signature, and auditors skip it as a repeat.
 */
import type { StreamInfo } from "@nats-io/jetstream";
import type { NatsConnection } from "nats";
import { Ledger, ledgerSubjects, readLedger, type OpenBlame } from "../evidence/ledger.js";
import type { Cluster } from "../identity/cluster.js";
import type { Logger } from "../log.js";
import { readAck } from "../streams/acks.js";
import { messageHeaders } from "../streams/envelope.js";
import { evicts } from "../streams/eviction.js";
import { StreamReader } from "../streams/read.js";

/** Above the usage that trimming allows, so a cluster that archives in time reads nothing. */
const watchedUsage = 0.75;
const readsPerSecond = 32;
/** After a longer interruption, a clearance may have been evicted unseen. */
const maxInterruptionMs = 60_000;

interface Watch {
  /** It remembers a report that a flood evicts between two passes. */
  readonly ledger: Ledger;
  seenAtMs: number;
  /** The stream's last entry at the latest read that left nothing to do. */
  settled: number;
  nextReadMs: number;
}

export class OpenReports {
  readonly #cluster: Cluster;
  readonly #connection: NatsConnection;
  readonly #reader: StreamReader;
  readonly #log: Logger;
  #watch: Watch | undefined;

  constructor(cluster: Cluster, connection: NatsConnection, log: Logger) {
    this.#cluster = cluster;
    this.#connection = connection;
    this.#reader = new StreamReader(connection);
    this.#log = log;
  }

  /** Call it every second with the info of THSM_AUDIT. Several agents may act at once. */
  async keep({ config, state }: StreamInfo): Promise<void> {
    const nowMs = performance.now();
    const isAtRisk = evicts(config) && state.bytes >= watchedUsage * config.max_bytes;
    if (!isAtRisk || nowMs > (this.#watch?.seenAtMs ?? 0) + maxInterruptionMs)
      this.#watch = undefined;
    if (!isAtRisk) return;
    const watch = (this.#watch ??= {
      ledger: new Ledger(this.#cluster, Date.now, false),
      seenAtMs: 0,
      settled: 0,
      nextReadMs: 0,
    });
    watch.seenAtMs = nowMs;
    if (state.last_seq === watch.settled || nowMs < watch.nextReadMs) return;
    const subjects = ledgerSubjects(this.#cluster);
    watch.nextReadMs = nowMs + (1000 * subjects.length) / readsPerSecond;
    await readLedger(watch.ledger, subjects, this.#reader);
    const due = this.#cluster.parties
      .flatMap(({ name }) => watch.ledger.of(name))
      .filter(({ seq }) => seq < state.first_seq + state.messages / 4);
    for (const report of due) await this.#storeAgain(report, state.first_seq, watch.ledger);
    if (due.length === 0) watch.settled = state.last_seq;
  }

  /** A refusal means that the subject has changed, which the next pass reads. */
  async #storeAgain({ message, node }: OpenBlame, first: number, ledger: Ledger): Promise<void> {
    const { subject, payload, seq } = message;
    // A new id, because NATS may still remember that of the first copy.
    const headers = messageHeaders(message, seq);
    // The copy must not hide a withdrawal or a newer report that has just arrived.
    headers.set("Nats-Expected-Last-Subject-Sequence", String(seq < first ? 0 : seq));
    const ack = readAck(
      await this.#connection.request(subject, payload, { headers, timeout: 3000 }),
    );
    if (ack === undefined || "refusal" in ack) return;
    ledger.apply({ ...message, seq: ack.seq });
    this.#log.info(
      { event: "report-stored-again", node, seq: ack.seq },
      "stored an open report of misbehaviour again, to keep it from eviction",
    );
  }
}
