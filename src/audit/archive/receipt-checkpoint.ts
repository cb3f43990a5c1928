/** @module Finds the checkpoint for a receipt, and the Merkle subtrees from which a node can continue it. */
import { emptyLeaf, leafOfMessage } from "../../checkpoint/checkpoint.js";
import { checkpointIn } from "../../checkpoint/checkpoint-note.js";
import { GrowingTree } from "../../checkpoint/merkle.js";
import { parseNote } from "../../checkpoint/note.js";
import { HsmError } from "../../errors.js";
import type { Cluster } from "../../identity/cluster.js";
import type { Archived } from "../../streams/receipt-event.js";
import { witnessedTree } from "../../streams/receipts.js";
import { toHex } from "../../util/encoding.js";
import { majorityOf } from "../../util/threshold.js";
import { witnessedCheckpoint } from "../checkpoints/witnessed.js";
import type { HistorySource } from "../history/sources.js";

type ReceiptCheckpoint = Pick<Archived, "checkpoint" | "subtrees">;

/**
 * The newest checkpoint with a majority from entry `from` of THSM_AUDIT on, if the requests in `source` give its root.
 * The tree continues from one of the `earlier` receipts, because an archive need not have the first requests.
 */
export async function checkpointFor(
  source: HistorySource,
  cluster: Cluster,
  from: number,
  earlier: readonly ReceiptCheckpoint[],
): Promise<ReceiptCheckpoint | undefined> {
  const checkpoint = await newestWitnessed(source, cluster, from);
  if (checkpoint === undefined) return undefined;
  const { size, root } = checkpointIn(cluster, parseNote(checkpoint));
  for (const tree of [
    ...earlier.flatMap((one) => witnessedTree(cluster, one) ?? []),
    new GrowingTree(),
  ]) {
    for await (const entry of source.entries("THSM_REQ", tree.size + 1)) {
      if (entry.seq > size || entry.seq !== tree.size + 1) break;
      tree.append("message" in entry ? leafOfMessage(entry.message.hash) : emptyLeaf);
    }
    if (tree.size === size && tree.root().equals(root))
      return { checkpoint, subtrees: tree.subtrees.map((one) => toHex(one)) };
  }
  return undefined;
}

async function newestWitnessed(
  source: HistorySource,
  cluster: Cluster,
  from: number,
): Promise<string | undefined> {
  const requests = (await source.bounds()).THSM_REQ.last;
  const recent: HistorySource = { ...source, entries: (stream) => source.entries(stream, from) };
  const nodeSets = cluster.rosters
    .toReversed()
    .map(({ parties }) => parties.map(({ name }) => name).join());
  for (const nodes of [...new Set(nodeSets)].map((text) => text.split(","))) {
    const counts = (node: string, size: number): boolean =>
      nodes.includes(node) && size <= requests;
    try {
      return await witnessedCheckpoint(recent, cluster, majorityOf(nodes.length), counts);
    } catch (error) {
      if (!(error instanceof HsmError && error.code === "ERR_QUORUM_NOT_REACHED")) throw error;
    }
  }
  return undefined;
}
