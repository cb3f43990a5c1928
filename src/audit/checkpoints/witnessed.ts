/**
 * @module Finds the newest checkpoint that enough nodes have signed, so that it can be saved outside the
 * cluster.
 */
import { formatNote, type Note } from "../../streams/checkpoint/note.js";
import type { RequestTree } from "../../streams/checkpoint/request-tree.js";
import { HsmError } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { signedIn, Witnesses } from "../../streams/topics/witnesses.js";
import { dropOldest } from "../../base/util/bounded-map.js";
import type { HistorySource } from "../history/sources.js";

/** How many checkpoints may wait for more signatures. A node may lag by this many intervals. */
const maxOpen = 1024;

interface Candidate {
  readonly size: number;
  /** By signer's name. */
  readonly lines: Map<string, Note["signatures"][number]>;
}

/**
 * The newest checkpoint that `threshold` nodes have signed, as one note with all their signatures. `counts` selects
 * the signatures to consider.
 * @throws HsmError `ERR_QUORUM_NOT_REACHED` if there is none; the message shows each node's progress
 */
export async function witnessedCheckpoint(
  source: HistorySource,
  cluster: Cluster,
  threshold: number,
  counts: (node: string, size: number) => boolean = () => true,
): Promise<string> {
  /** By text, the oldest first. */
  const open = new Map<string, Candidate>();
  const newestOf = new Map<string, number>();
  let newest: { readonly text: string } & Candidate = { text: "", size: -1, lines: new Map() };
  for await (const entry of source.entries("THSM_AUDIT")) {
    const signed = "message" in entry ? signedIn(cluster, entry.message) : undefined;
    if (signed === undefined || signed.size < newest.size) continue;
    const { node, size, note } = signed;
    if (!counts(node, size)) continue;
    const { text, signatures } = note;
    newestOf.set(node, Math.max(size, newestOf.get(node) ?? 0));
    const candidate =
      text === newest.text ? newest : (open.get(text) ?? { size, lines: new Map() });
    for (const line of signatures) candidate.lines.set(line.name, line);
    if (candidate === newest) continue;
    open.set(text, candidate);
    if (candidate.lines.size >= threshold && size > newest.size) {
      newest = { text, ...candidate };
      for (const [other, { size: smaller }] of open) if (smaller <= size) open.delete(other);
    }
    dropOldest(open, maxOpen);
  }
  const { text, lines } = newest;
  if (text !== "") return formatNote({ text, signatures: [...lines.values()] });
  const each = cluster.nodes.map(({ name }) => {
    const size = newestOf.get(name);
    return `${name}: ${size ?? "none"}`;
  });
  throw new HsmError(
    "ERR_QUORUM_NOT_REACHED",
    `no checkpoint is signed by ${threshold} nodes yet (requests covered by each node's newest checkpoint: ${each.join(", ")}); wait for the next checkpoint interval, by default a minute, or run thsm audit verify`,
  );
}

/** The smallest tree of the checkpoint's origin that a majority has signed, and that has the entries up to `gapEnd`. */
export async function treeAfterGap(
  source: HistorySource,
  cluster: Cluster,
  { skipped, size }: Pick<RequestTree, "skipped" | "size">,
  gapEnd: number,
): Promise<RequestTree | undefined> {
  const witnesses = new Witnesses(cluster);
  let found: RequestTree | undefined;
  for await (const entry of source.entries("THSM_AUDIT")) {
    const tree = "message" in entry ? witnesses.add(entry.message) : undefined;
    if (tree?.skipped === skipped && tree.size >= gapEnd && tree.size <= (found?.size ?? size))
      found = tree;
  }
  return found;
}
