/** @module Collects the nodes' checkpoints from THSM_AUDIT, and finds the trees that a majority has signed. */
import { checkpointIn } from "../checkpoint/checkpoint-note.js";
import { isSignedBy, nodeNoteKey } from "../checkpoint/checkpoint.js";
import { formatNote, parseNote, type Note } from "../checkpoint/note.js";
import type { RequestTree } from "../checkpoint/request-tree.js";
import { unlessRefused } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { isCheckpoint } from "../wire/audit-events.js";
import type { SignedMessage } from "../wire/envelope.js";
import { readAuditEvent, verifySender } from "../wire/open.js";
import { witnessedTree } from "./receipts.js";

/** The limit is per node, so that no node can displace another's signatures. */
const keptPerNode = 16;

export interface SignedCheckpoint {
  readonly node: string;
  readonly size: number;
  readonly skipped: number;
  readonly note: Note;
  /** Not verified yet. */
  readonly subtrees: readonly string[] | undefined;
}

/** A checkpoint that the node itself recorded and signed. Undefined for an invalid one, which the audit reports. */
export function signedIn(cluster: Cluster, message: SignedMessage): SignedCheckpoint | undefined {
  if (!message.subject.endsWith(".checkpoint")) return undefined;
  return unlessRefused(() => {
    const body = readAuditEvent(message);
    if (body === undefined || !isCheckpoint(body)) return undefined;
    const { identity } = verifySender(cluster, message, body, "node");
    const note = parseNote(body.note);
    const { size, skipped } = checkpointIn(cluster, note);
    const key = nodeNoteKey(cluster.name, body.node, identity);
    const isOwn = note.signatures.length === 1 && isSignedBy(note, key);
    const subtrees = "subtrees" in body ? body.subtrees : undefined;
    return isOwn ? { node: body.node, size, skipped, note, subtrees } : undefined;
  });
}

export class Witnesses {
  readonly #cluster: Cluster;
  /** By node, oldest first. */
  readonly #recent = new Map<string, SignedCheckpoint[]>();

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  /** The checkpoint that was added last for this node. */
  of(node: string): SignedCheckpoint | undefined {
    return this.#recent.get(node)?.at(-1);
  }

  /** Returns the checkpoint's tree, once a majority has signed it and one of them has published its subtrees. */
  add(message: SignedMessage): RequestTree | undefined {
    const signed = signedIn(this.#cluster, message);
    if (signed === undefined) return undefined;
    const { node, note } = signed;
    this.#recent.set(node, [...(this.#recent.get(node) ?? []), signed].slice(-keptPerNode));
    const same = [...this.#recent.values()].flatMap(
      (all) => all.findLast((one) => one.note.text === note.text) ?? [],
    );
    const signatures = same.flatMap((one) => one.note.signatures);
    const checkpoint = formatNote({ text: note.text, signatures });
    for (const { subtrees } of same) {
      const tree = subtrees && witnessedTree(this.#cluster, { checkpoint, subtrees });
      if (tree !== undefined) return tree;
    }
    return undefined;
  }
}
