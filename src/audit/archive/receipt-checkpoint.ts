/** @module Finds the checkpoint for a receipt, and the Merkle subtrees from which a node can continue it. */
import { emptyLeaf, leafOfMessage } from "../../streams/checkpoint/checkpoint.js";
import { checkpointIn } from "../../streams/checkpoint/checkpoint-note.js";
import { parseNote } from "../../streams/checkpoint/note.js";
import { RequestTree } from "../../streams/checkpoint/request-tree.js";
import { hasCode } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import type { Archived } from "../../streams/wire/receipt-event.js";
import { witnessedTree } from "../../streams/topics/receipts.js";
import { toHex } from "../../base/util/encoding.js";
import { majorityOf } from "../../base/util/threshold.js";
import { treeAfterGap, witnessedCheckpoint } from "../checkpoints/witnessed.js";
import type { HistorySource } from "../history/sources.js";

type ReceiptCheckpoint = Pick<Archived, "checkpoint" | "subtrees">;

/**
 * The newest checkpoint with a majority from entry `from` of THSM_AUDIT on, if the requests in `source` give its root.
 * The tree continues from one of the `earlier` receipts, because an archive need not have the first requests.
 * After a gap, it continues from a tree that the nodes have published.
 */
export async function checkpointFor(
  source: HistorySource,
  cluster: Cluster,
  from: number,
  earlier: readonly ReceiptCheckpoint[],
): Promise<ReceiptCheckpoint | undefined> {
  const recent: HistorySource = { ...source, entries: (stream) => source.entries(stream, from) };
  const checkpoint = await newestWitnessed(recent, cluster);
  if (checkpoint === undefined) return undefined;
  const { size, root, skipped } = checkpointIn(cluster, parseNote(checkpoint));
  const trees = earlier.flatMap((one) => witnessedTree(cluster, one) ?? []);
  for (let tree of [...trees.filter((one) => one.skipped === skipped), new RequestTree(skipped)]) {
    for await (const entry of source.entries("THSM_REQ", tree.size + 1)) {
      const before = Math.min(size, entry.seq - 1);
      if (before > tree.size)
        tree = (await treeAfterGap(recent, cluster, { size, skipped }, before)) ?? tree;
      if (tree.size >= size || before > tree.size) break;
      if (entry.seq > tree.size)
        tree.append("message" in entry ? leafOfMessage(entry.message.hash) : emptyLeaf);
    }
    if (tree.size === size && tree.root().equals(root))
      return { checkpoint, subtrees: tree.subtrees.map((one) => toHex(one)) };
  }
  return undefined;
}

async function newestWitnessed(
  recent: HistorySource,
  cluster: Cluster,
): Promise<string | undefined> {
  const requests = (await recent.bounds()).THSM_REQ.last;
  const nodeSets = cluster.rosters
    .toReversed()
    .map(({ parties }) => parties.map(({ name }) => name).join());
  for (const nodes of [...new Set(nodeSets)].map((text) => text.split(","))) {
    const counts = (node: string, size: number): boolean =>
      nodes.includes(node) && size <= requests;
    try {
      return await witnessedCheckpoint(recent, cluster, majorityOf(nodes.length), counts);
    } catch (error) {
      if (!hasCode(error, "ERR_QUORUM_NOT_REACHED")) throw error;
    }
  }
  return undefined;
}
