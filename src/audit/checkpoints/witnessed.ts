/**
 * @module Finds the newest checkpoint that enough nodes have signed, so that it can be saved outside the
 * cluster.
 */
import { isSignedBy, nodeNoteKey } from "../../checkpoint/checkpoint.js";
import { formatNote, parseNote, type Note } from "../../checkpoint/note.js";
import { HsmError } from "../../errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { readAuditEvent, verifySender } from "../../streams/open.js";
import type { Entry } from "../../streams/read.js";
import { checkpointIn } from "../../checkpoint/checkpoint-note.js";
import type { HistorySource } from "../history/sources.js";

/** How many checkpoints may wait for more signatures. A node may lag by this many intervals. */
const maxOpen = 1024;

interface Signed {
  readonly node: string;
  readonly size: number;
  readonly note: Note;
}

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
    const signed = signedIn(cluster, entry);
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
    const [oldest = ""] = open.keys();
    if (open.size > maxOpen) open.delete(oldest);
  }
  const { text, lines } = newest;
  if (text !== "") return formatNote({ text, signatures: [...lines.values()] });
  const each = cluster.nodes.map(({ name }) => {
    const size = newestOf.get(name);
    return `${name}: ${size ?? "none"}`;
  });
  throw new HsmError(
    "ERR_QUORUM_NOT_REACHED",
    `no checkpoint is signed by ${threshold} nodes yet (requests covered by each node's newest checkpoint: ${each.join(", ")}); wait for the next checkpoint interval, or run thsm audit verify`,
  );
}

/** A checkpoint that the node itself recorded and signed. */
function signedIn(cluster: Cluster, entry: Entry): Signed | undefined {
  if (!("message" in entry) || !entry.message.subject.endsWith(".checkpoint")) return undefined;
  try {
    const body = readAuditEvent(entry.message);
    if (body?.type !== "checkpoint") return undefined;
    const { identity } = verifySender(cluster, entry.message, body, "node");
    const note = parseNote(body.note);
    const { size } = checkpointIn(cluster, note);
    const key = nodeNoteKey(cluster.name, body.node, identity);
    const isOwn = note.signatures.length === 1 && isSignedBy(note, key);
    return isOwn ? { node: body.node, size, note } : undefined;
  } catch (error) {
    // Skip invalid messages. The audit reports them.
    if (error instanceof HsmError) return undefined;
    throw error;
  }
}
