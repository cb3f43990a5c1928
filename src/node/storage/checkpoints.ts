/**
 * @module Periodically signs the Merkle root of all requests in THSM_REQ. Intervals follow the stream's
 * timestamps, so that all nodes sign the same tree sizes. If the stream changes, the node reports it and stops
 * signing checkpoints. Whether it still answers requests is decided by `HistoryCheck`, which trusts only signed
 * messages.
 */
import {
  checkpointDigest,
  checkpointText,
  nodeNoteKey,
  originOf,
  signCheckpoint,
} from "../../streams/checkpoint/checkpoint.js";
import { formatNote, type NoteKey } from "../../streams/checkpoint/note.js";
import { RequestTree } from "../../streams/checkpoint/request-tree.js";
import { hasCode, HsmError, reasonOf } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import type { IdentityKey } from "../../identity/identity-key.js";
import type { Logger } from "../../base/log.js";
import type { NodeCheckpoint, NodeTree } from "../../streams/wire/audit-events.js";
import type { Entry } from "../../streams/access/read.js";
import { toHex } from "../../base/util/encoding.js";
import {
  checkpointFiles,
  hexOf,
  readCheckpointState,
  writeCheckpointState,
  type CheckpointState,
  type SignedHead,
} from "./checkpoint-state.js";
import type { Leaf } from "./leaf-file.js";
import type { NodeOutbox } from "./outbox.js";
import { RequestLog, type TimedLeaf } from "./request-log.js";
import { publishNodeEvent, type NodeEventFields } from "./node-events.js";

/** How many of its latest checkpoints a node will also sign with the cluster's key. */
const keptHeads = 64;
/** A node reads a request that it has missed within a few seconds, so only a longer lack is logged. */
const missingTicks = 5;
/** An interval without a later request is closed this long after its end, to allow for clock skew. */
const graceMs = 2000;

interface CheckpointsOptions {
  readonly dataDir: string;
  readonly node: string;
  readonly cluster: Cluster;
  readonly key: IdentityKey;
  readonly intervalMs: number;
  readonly log: Logger;
  readonly onFailure: (error: HsmError) => void;
  readonly now: () => number;
  /** How long request hashes are collected for one disk write. */
  readonly gatherMs?: number;
}

export class Checkpoints {
  readonly damage: string | undefined;
  readonly intervalMs: number;
  readonly #options: CheckpointsOptions;
  readonly #noteKey: NoteKey;
  readonly #path: string;
  /** The checkpoints on disk, and their tree. */
  #saved: Pick<CheckpointState, "tree" | "signed">;
  #sharesTrees = false;
  /** The tree of the last checkpoint. */
  #last: RequestTree;
  #log!: RequestLog;
  #conflict: string;
  /** The first missing entry, and for how many ticks it has been missing. */
  #missing: { readonly seq: number | undefined; ticks: number } = { seq: undefined, ticks: 0 };
  /** The interval of the newest entry in the tree. */
  #interval = 0;
  #outbox: Pick<NodeOutbox, "append"> | undefined;
  /** The tail of the promise chain that serializes signing. */
  #signing: Promise<void> = Promise.resolve();

  private constructor(
    options: CheckpointsOptions,
    path: string,
    { tree, signed, conflict, damage }: CheckpointState,
  ) {
    this.damage = damage;
    this.#options = options;
    this.#path = path;
    this.intervalMs = options.intervalMs;
    this.#last = tree.copy();
    this.#saved = { tree: this.#last, signed };
    this.#conflict = conflict;
    this.#noteKey = nodeNoteKey(options.cluster.name, options.node, options.key.publicKey);
  }

  /**
   * Restores the tree and the checkpoints from disk.
   * @throws HsmError `ERR_JOURNAL`
   */
  static async open(options: CheckpointsOptions): Promise<Checkpoints> {
    const files = checkpointFiles(options.dataDir);
    const state = await readCheckpointState(files.state);
    const checkpoints = new Checkpoints(options, files.state, state);
    checkpoints.#log = await RequestLog.open({
      path: files.requests,
      gatherMs: options.gatherMs,
      tree: state.tree,
      onNext: (tree, storedAt) => checkpoints.#next(tree, storedAt),
      onFailure: options.onFailure,
    });
    if (state.conflict !== "") {
      options.log.error(
        { event: "no-checkpoints", conflict: state.conflict },
        "no checkpoints are signed because THSM_REQ has changed: see docs/repair/troubleshooting.md, “A node without checkpoints”",
      );
    }
    return checkpoints;
  }

  /** The last `count` requests that this node has read. */
  newestRequests(count: number): AsyncGenerator<Leaf> {
    return this.#log.newest(count);
  }

  /** Starts publishing checkpoints through this outbox. */
  publishVia(outbox: Pick<NodeOutbox, "append">): void {
    this.#outbox = outbox;
  }

  /**
   * Resolves when the entry's hash is on disk. A malformed entry also gets a leaf, and `time` says when it was stored.
   * @throws HsmError `ERR_JOURNAL`
   */
  async take(entry: Entry, time: string = ""): Promise<void> {
    const { hash, time: stored } = "message" in entry ? entry.message : { hash: "", time };
    const seen = { seq: entry.seq, hash, storedAt: Date.parse(stored) };
    await this.#log.take(seen).catch((error: unknown) => this.#contradicted(error, seen));
  }

  /** The first request that this node lacks although it knows later ones. */
  get missing(): number | undefined {
    return this.#log.missing;
  }

  /** The requests that this node has read so far. */
  get tree(): Pick<RequestTree, "size" | "skipped"> {
    return this.#log.tree;
  }

  /** Continues from a tree that other nodes have signed. This node signs only trees that extend it. */
  async resumeAt(tree: RequestTree): Promise<void> {
    this.#options.log.info(
      { event: "checkpoints-resumed", from: this.tree.size, size: tree.size },
      "requests that this node has not read were removed; continuing from a checkpoint that a majority of the nodes signed",
    );
    this.#last = tree;
    this.#then(() => this.#save(tree, []));
    await this.#log.skipTo(tree.copy());
  }

  /** Starts a new tree. Its first checkpoint covers no request, and proposes the tree to the other nodes. */
  async restartAfter(skipped: number): Promise<void> {
    this.#options.log.warn(
      { event: "checkpoints-restarted", skipped },
      "requests were evicted, and no majority of the nodes signs checkpoints; starting a new tree",
    );
    const tree = new RequestTree(skipped);
    this.#sign(tree);
    await this.#log.skipTo(tree);
  }

  /** Sets whether checkpoints are published with their subtrees, beginning with the last one. */
  shareTrees(isWanted: boolean): void {
    if (isWanted === this.#sharesTrees) return;
    this.#sharesTrees = isWanted;
    this.#then(async () => {
      if (isWanted && this.#saved.signed.length > 0) await this.#publish("checkpoint-tree");
    });
  }

  /** Why this node has stopped signing checkpoints, or "" if it has not. */
  get conflict(): string {
    return this.#conflict;
  }

  /**
   * With the cluster's key, this node signs only the digests of its own latest checkpoints, which it
   * recomputes.
   * @throws HsmError `ERR_REFUSED_BY_POLICY` for any other digest, `ERR_AUDIT_MISMATCH` if THSM_REQ has changed
   */
  requireSigned(digests: readonly string[]): void {
    if (this.#conflict !== "") throw new HsmError("ERR_AUDIT_MISMATCH", this.#conflict);
    const origin = originOf(this.#options.cluster.name, this.#saved.tree.skipped);
    const own = this.#saved.signed.map(({ size, root }) =>
      checkpointDigest({ origin, size, root: Buffer.from(root, "hex") }),
    );
    const other = digests.find((digest) => !own.includes(digest));
    if (other === undefined) return;
    throw new HsmError(
      "ERR_REFUSED_BY_POLICY",
      `digest ${other} does not match any of this node's last ${keptHeads} checkpoints`,
    );
  }

  /** Signs the current tree if an interval has ended without a further request. */
  tick(): void {
    const { intervalMs, now, log } = this.#options;
    if (this.#interval < Math.floor((now() - graceMs) / intervalMs)) this.#sign(this.#log.tree);
    const { missing } = this.#log;
    if (missing !== this.#missing.seq) this.#missing = { seq: missing, ticks: 0 };
    if (missing !== undefined && ++this.#missing.ticks === missingTicks)
      log.warn(
        { event: "thsm-req-lacks-an-entry", missing },
        "no checkpoints are signed while an entry of THSM_REQ is missing",
      );
  }

  /** Resolves when the checkpoints so far are on disk and in the journal. */
  idle(): Promise<void> {
    return this.#signing;
  }

  async close(): Promise<void> {
    await this.idle();
    await this.#log.close();
  }

  #contradicted(error: unknown, { seq, hash }: TimedLeaf): void {
    if (!hasCode(error, "ERR_AUDIT_MISMATCH")) throw error;
    if (this.#conflict !== "") return;
    this.#conflict = error.message;
    const { log } = this.#options;
    const facts = { seq, shown: hash, reason: error.message };
    log.error(
      { event: "no-checkpoints-until-an-operator-acts", ...facts },
      "THSM_REQ has changed, so this node stops signing checkpoints: see docs/repair/troubleshooting.md, “A node without checkpoints”",
    );
    this.#then(async () => {
      await this.#save(this.#saved.tree, this.#saved.signed);
      await this.#append({ type: "inconsistent", seq, reason: error.message });
    });
  }

  /** Called before entry `tree.size + 1` is appended. Signs the tree if that entry starts a new interval. */
  #next(tree: RequestTree, storedAt: number): void {
    // Entries restored from an earlier run have no timestamp, and count as the last of their interval.
    const { intervalMs, now } = this.#options;
    // A server clock that is far ahead must not suspend checkpoints for long.
    const interval = Math.floor(Math.min(storedAt, now() + intervalMs) / intervalMs);
    if (!(interval > this.#interval)) return;
    if (this.#interval > 0) this.#sign(tree);
    this.#interval = interval;
  }

  #sign(tree: RequestTree): void {
    const isContinued = tree.skipped === this.#last.skipped;
    if ((isContinued && tree.size <= this.#last.size) || this.#conflict !== "") return;
    const copy = tree.copy();
    this.#last = copy;
    this.#then(async () => {
      const earlier = isContinued ? this.#saved.signed : [];
      await this.#save(
        copy,
        [...earlier, { size: copy.size, root: hexOf(copy) }].slice(-keptHeads),
      );
      if (copy.skipped === 0) await this.#publish("checkpoint");
      if (copy.skipped > 0 || this.#sharesTrees) await this.#publish("checkpoint-tree");
    });
  }

  /** A checkpoint is signed, alone or with the cluster's key, only once it is on disk. */
  async #publish(type: (NodeCheckpoint | NodeTree)["type"]): Promise<void> {
    const { cluster, key } = this.#options;
    const { tree } = this.#saved;
    const { size, skipped } = tree;
    const text = checkpointText({
      origin: originOf(cluster.name, skipped),
      size,
      root: tree.root(),
    });
    const note = formatNote({ text, signatures: [signCheckpoint(text, this.#noteKey, key)] });
    await this.#append(
      type === "checkpoint"
        ? { type, size, note }
        : { type, size, note, subtrees: tree.subtrees.map((one) => toHex(one)) },
    );
  }

  async #save(tree: RequestTree, signed: readonly SignedHead[]): Promise<void> {
    await writeCheckpointState(this.#path, { tree, signed, conflict: this.#conflict });
    this.#saved = { tree, signed };
  }

  #then(step: () => Promise<void>): void {
    const { onFailure } = this.#options;
    this.#signing = this.#signing.then(step).catch((cause: unknown) => {
      const text = `cannot save a checkpoint: ${reasonOf(cause)}`;
      onFailure(new HsmError("ERR_JOURNAL", text, { cause }));
    });
  }

  async #append(fields: NodeEventFields): Promise<void> {
    const outbox = this.#outbox;
    if (outbox !== undefined) await publishNodeEvent({ ...this.#options, outbox }, fields);
  }
}
