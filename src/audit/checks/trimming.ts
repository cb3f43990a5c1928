/** @module Works out from the receipts on THSM_KEY how far each stream may have been trimmed. */
import type { RequestTree } from "../../streams/checkpoint/request-tree.js";
import type { Cluster } from "../../identity/cluster.js";
import type { Roster } from "../../identity/roster.js";
import type { ClusterEvent } from "../../streams/wire/cluster-events.js";
import type { Archived } from "../../streams/wire/receipt-event.js";
import { rangeOf, witnessedTree } from "../../streams/topics/receipts.js";
import { rotatedStreams } from "../../streams/layout/eviction.js";
import type { KeptStream } from "../../streams/wire/subjects.js";
import { byStream, type HistorySource } from "../history/sources.js";
import type { Read } from "./admit.js";
import type { Reporter } from "./findings.js";
import { describeReceipt } from "./purge-text.js";
import { within, without, type Range } from "./ranges.js";

export class Trimming {
  readonly #cluster: Cluster;
  readonly #report: Reporter;
  readonly #audited: HistorySource["audited"];
  readonly #receipts: Archived[] = [];
  readonly #newest = new Map<string, Read<Archived>>();
  /** The last entry that all archiving auditors had at some time. */
  readonly #agreed = byStream(() => 0);
  /** The entries that are in no auditor's archive. */
  readonly #lacking = byStream((): readonly Range[] => [[1, Infinity]]);

  constructor(cluster: Cluster, report: Reporter, audited: HistorySource["audited"]) {
    this.#audited = audited;
    this.#cluster = cluster;
    this.#report = report;
  }

  /** Call this with every cluster event, and the roster in force after it. */
  see({ message, body }: Read<ClusterEvent>, roster: Roster | undefined): void {
    const archiving = roster?.archiving ?? [];
    if (archiving.length === 0) return;
    if (body.type === "archived" && archiving.includes(body.auditor)) this.#take({ message, body });
    for (const stream of rotatedStreams) {
      const lasts = archiving.map(
        (name) => rangeOf(this.#newest.get(name)?.body ?? { streams: [] }, stream).last,
      );
      this.#agreed[stream] = Math.max(this.#agreed[stream], Math.min(...lasts));
    }
  }

  /** The last entry that the receipts, or else the previous audit, account for, or 0. */
  archived(stream: KeptStream): number {
    if (this.#audited !== undefined) return this.#audited.bounds[stream].settled;
    return Math.min(this.#agreed[stream], (this.#lacking[stream][0]?.[0] ?? 1) - 1);
  }

  /** Those of the entries that the receipts, or else the previous audit, do not account for. */
  unarchived(stream: KeptStream, entries: readonly Range[]): readonly Range[] {
    if (this.#audited !== undefined) return without(entries, [[1, this.archived(stream)]]);
    return without(entries, without([[1, this.#agreed[stream]]], this.#lacking[stream]));
  }

  get auditors(): string[] {
    return [...this.#newest.keys()];
  }

  /** The tree of the first receipt's checkpoint that covers at least this many requests. */
  treeCovering(size: number): RequestTree | undefined {
    for (const receipt of this.#audited ? [this.#audited.receipt] : this.#receipts) {
      if (rangeOf(receipt, "THSM_REQ").last < size) continue;
      const tree = witnessedTree(this.#cluster, receipt);
      if (tree !== undefined && tree.size >= size) return tree;
    }
    return undefined;
  }

  /** Notes only each auditor's newest receipt, because daily ones would crowd out all other notes. */
  finish(): void {
    for (const read of this.#newest.values()) if (!read.body.diverged) this.#note(read);
  }

  #take(read: Read<Archived>): void {
    const receipt = read.body;
    const { auditor, segment } = receipt;
    const before = this.#newest.get(auditor)?.body;
    if (segment <= (before?.segment ?? 0)) return;
    // The receipt that says `diverged` may never have been stored.
    const isShorter = rotatedStreams.some(
      (stream) => rangeOf(receipt, stream).last < rangeOf(before ?? receipt, stream).last,
    );
    if (receipt.diverged || isShorter) this.#restartAt(receipt);
    this.#newest.set(auditor, read);
    this.#receipts.push(receipt);
    for (const stream of rotatedStreams) {
      const { first, last } = rangeOf(receipt, stream);
      if (first <= last) this.#lacking[stream] = without(this.#lacking[stream], [[first, last]]);
    }
    if (receipt.diverged) this.#note(read);
  }

  /** A recovery brings back the receipts of the lost store, which say nothing about the new entries. */
  #restartAt(receipt: Archived): void {
    this.#receipts.length = 0;
    for (const stream of rotatedStreams) {
      const { last } = rangeOf(receipt, stream);
      this.#agreed[stream] = Math.min(this.#agreed[stream], last);
      this.#lacking[stream] = [...within(this.#lacking[stream], [1, last]), [last + 1, Infinity]];
    }
  }

  #note({ message: { seq }, body: receipt }: Read<Archived>): void {
    const { auditor, time } = receipt;
    const text = `at ${time}, auditor ${auditor} archived ${describeReceipt(receipt)}; its manifest.json has SHA-256 ${receipt.manifest}`;
    this.#report({ code: "AUDIT_ARCHIVED", stream: "THSM_KEY", seq: [seq], time, text });
  }
}
