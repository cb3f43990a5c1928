/**
 * @module Stores open reports of misbehaviour again before THSM_AUDIT evicts them. Otherwise a reported node could clear
 * itself with a flood. The copy has the client's signature, and auditors skip it as a repeat.
 */
import { randomUUID } from "node:crypto";
import type { StreamInfo } from "@nats-io/jetstream";
import type { NatsConnection } from "nats";
import { unlessRefused } from "../base/errors.js";
import { Ledger, ledgerSubjects, readLedger, type OpenBlame } from "../keys/evidence/ledger.js";
import type { Cluster } from "../identity/cluster.js";
import type { Logger } from "../base/log.js";
import { readAck } from "../streams/access/acks.js";
import { evicts } from "../streams/layout/eviction.js";
import { StreamReader } from "../streams/access/read.js";
import { usageOf } from "../streams/layout/stream-usage.js";
import { streamNames } from "../streams/wire/subjects.js";
import { messageHeaders } from "../streams/connection/headers.js";

/** Above the usage that trimming allows, so a cluster that archives in time reads nothing. */
const watchedUsage = 0.75;
const readsPerSecond = 32;
/** After a longer interruption, a clearance may have been evicted unseen. */
const maxInterruptionMs = 60_000;

interface Watch {
  /** It remembers a report that a flood evicts between two passes. */
  readonly ledger: Ledger;
  /** The last entry that was read on each subject whose newest one is junk. */
  readonly positions: Map<string, number>;
  seenAtMs: number;
  /** The stream's last entry at the latest read that left nothing to do. */
  settled: number;
  nextReadMs: number;
}

export class OpenReports {
  readonly #cluster: Cluster;
  readonly #connection: NatsConnection;
  readonly #reader: StreamReader;
  readonly #name: string;
  readonly #log: Logger;
  #watch: Watch | undefined;

  /** `name` is that of the login, which determines its inbox. */
  constructor(cluster: Cluster, connection: NatsConnection, name: string, log: Logger) {
    this.#name = name;
    this.#cluster = cluster;
    this.#connection = connection;
    this.#reader = new StreamReader(connection);
    this.#log = log;
  }

  /** Whether the stream is about to evict entries that `keep` has not dealt with. */
  isDue({ state }: StreamInfo): boolean {
    return this.#watch !== undefined && this.#watch.settled !== state.last_seq;
  }

  /** Call it with the info of THSM_AUDIT, every second while that grows or `isDue`. Several agents may act at once. */
  async keep({ config, state }: StreamInfo): Promise<void> {
    const nowMs = performance.now();
    const isAtRisk = evicts(config) && usageOf({ config, state }) >= watchedUsage;
    if (!isAtRisk || nowMs > (this.#watch?.seenAtMs ?? 0) + maxInterruptionMs)
      this.#watch = undefined;
    if (!isAtRisk) return;
    const watch = (this.#watch ??= {
      ledger: new Ledger(this.#cluster, Date.now, false),
      positions: new Map(),
      seenAtMs: 0,
      settled: 0,
      nextReadMs: 0,
    });
    watch.seenAtMs = nowMs;
    if (state.last_seq === watch.settled || nowMs < watch.nextReadMs) return;
    const subjects = ledgerSubjects(this.#cluster);
    watch.nextReadMs = nowMs + (1000 * subjects.length) / readsPerSecond;
    const hidden = await readLedger(watch.ledger, subjects, this.#reader);
    const unread: string[] = [];
    for (const subject of hidden)
      if (!(await this.#readPastJunk(subject, watch))) unread.push(subject);
    const due = this.#cluster.parties.flatMap(({ name }) => {
      // The unread part may end a report, so the copy waits. It is better revived than lost.
      const oldest = unread.some((subject) => subject.endsWith(`.${name}`)) ? 1 / 8 : 1 / 4;
      return watch.ledger
        .of(name)
        .filter(({ seq }) => seq < state.first_seq + oldest * state.messages);
    });
    for (const report of due) {
      const last = report.seq < state.first_seq ? 0 : report.seq;
      await this.#storeAgain(
        report,
        hidden.includes(report.message.subject) ? undefined : last,
        watch,
      );
    }
    if (due.length + unread.length === 0) watch.settled = state.last_seq;
  }

  /** The reported node can put junk on a report's subject, through a reply subject. Returns false if more remains. */
  async #readPastJunk(subject: string, { ledger, positions }: Watch): Promise<boolean> {
    for (let count = 0; count < readsPerSecond; count++) {
      const from = (positions.get(subject) ?? 0) + 1;
      const entry = await this.#reader.nextEntry(streamNames.audit, subject, from);
      if (entry === undefined) return true;
      positions.set(subject, entry.seq);
      if ("message" in entry) unlessRefused(() => ledger.apply(entry.message));
    }
    return false;
  }

  /** NATS refuses the copy unless `last` is the subject's newest entry. The next pass then reads that entry. */
  async #storeAgain(
    { message, node }: OpenBlame,
    last: number | undefined,
    { ledger }: Watch,
  ): Promise<void> {
    const { subject, payload, seq } = message;
    // A new id, because NATS may still remember that of the first copy.
    const headers = messageHeaders(message, seq);
    // The copy must not hide a withdrawal or a newer report that has just arrived.
    if (last !== undefined) headers.set("Nats-Expected-Last-Subject-Sequence", String(last));
    // Auditors see the reply subject, so it must not reveal the inbox of the agent's other requests.
    const reply = `_INBOX_${this.#name}.${randomUUID()}`;
    const options = { headers, reply, noMux: true, timeout: 3000 };
    const ack = readAck(await this.#connection.request(subject, payload, options));
    if (ack === undefined || "refusal" in ack) return;
    ledger.apply({ ...message, seq: ack.seq });
    this.#log.info(
      { event: "report-stored-again", node, seq: ack.seq },
      "stored an open report of misbehaviour again, to keep it from eviction",
    );
  }
}
