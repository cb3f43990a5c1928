/**
 * @module Lets a node that lacks trimmed requests sign checkpoints again. It continues from a checkpoint in an auditor's
 * receipt, for which it trusts the majority of nodes that signed it, and not the auditor.
 */
import type { Cluster } from "../../identity/cluster.js";
import type { Entry, StreamReader, StreamState } from "../../streams/read.js";
import { isContinuedBy, Receipts, witnessedTree } from "../../streams/receipts.js";
import { streamNames } from "../../streams/subjects.js";
import type { Checkpoints } from "./checkpoints.js";

/** Requests per disk write. */
const batchSize = 1024;

export class CheckpointResume {
  readonly #cluster: Cluster;
  readonly #reader: StreamReader;
  readonly #checkpoints: Checkpoints;
  readonly #receipts: Receipts;
  #missing: number | undefined;
  #isBusy = false;

  constructor(cluster: Cluster, reader: StreamReader, checkpoints: Checkpoints) {
    this.#cluster = cluster;
    this.#reader = reader;
    this.#checkpoints = checkpoints;
    this.#receipts = new Receipts(cluster, reader);
  }

  /** Call this periodically. It acts if the same request was missing at the previous call. @throws what reading throws */
  async tick(): Promise<void> {
    const [before, { missing, conflict }] = [this.#missing, this.#checkpoints];
    this.#missing = missing;
    if (this.#cluster.roster === undefined || this.#isBusy || conflict !== "") return;
    if (missing === undefined || missing !== before) return;
    this.#isBusy = true;
    try {
      const state = await this.#reader.state(streamNames.requests);
      if (state === undefined) return;
      if (missing < state.first) await this.#skipTrimmed(state);
      await this.#readMissing(state);
    } finally {
      this.#isBusy = false;
    }
  }

  async #skipTrimmed({ first, last }: StreamState): Promise<void> {
    for (const receipt of (await this.#receipts.update()).newest) {
      const tree = witnessedTree(this.#cluster, receipt);
      if (tree === undefined || tree.size < first - 1 || tree.size > last) continue;
      if (!(await isContinuedBy(this.#reader, receipt, streamNames.requests))) continue;
      this.#checkpoints.resumeAt(tree);
      return;
    }
  }

  /** Requests that were too far ahead of the tree have been acknowledged, so the consumer never delivers them again. */
  async #readMissing({ first, last }: StreamState): Promise<void> {
    for (let next = first; ;) {
      const from = this.#checkpoints.missing;
      if (from === undefined || from < next || from > last) return;
      next = from + batchSize;
      const entries: Entry[] = [];
      for await (const entry of this.#reader.replay(
        streamNames.requests,
        from,
        Math.min(last, next - 1),
      ))
        entries.push(entry);
      await Promise.all(entries.map((entry) => this.#checkpoints.takeRead(entry)));
    }
  }
}
