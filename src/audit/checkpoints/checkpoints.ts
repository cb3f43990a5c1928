/**
 * @module Builds the Merkle tree over THSM_REQ and compares it with every checkpoint, whether in the audit log
 * or in a saved file. Only a saved checkpoint reveals that all streams were truncated at the same moment.
 *
 * Memory is 32 bytes per request. A node's checkpoint is compared and dropped as soon as its requests have
 * been read. After a gap, the tree continues from the next one that a majority of the nodes has published.
 */
import { clusterNoteKey, isSignedBy, keysNamedIn } from "../../streams/checkpoint/checkpoint.js";
import { parseNote, type Note } from "../../streams/checkpoint/note.js";
import { RequestTree } from "../../streams/checkpoint/request-tree.js";
import { HsmError, reasonOf } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { rsaPublicKeyOf } from "../../keys/group-key.js";
import type { NodeCheckpoint, NodeTree } from "../../streams/wire/audit-events.js";
import { Witnesses } from "../../streams/topics/witnesses.js";
import { publicKeyDer } from "../../keys/public-key.js";
import type { Read } from "../checks/admit.js";
import { toHex } from "../../base/util/encoding.js";
import { checkpointIn, signedBy } from "../../streams/checkpoint/checkpoint-note.js";
import { dropOldest } from "../../base/util/bounded-map.js";
import { omitUndefined } from "../../base/util/defined-fields.js";
import type { FindingCode, Reporter } from "../checks/findings.js";
import type { KeyHistory } from "../checks/key-history.js";
import type { SavedCheckpoint } from "../history/sources.js";
import { StreamLeaves } from "./stream-leaves.js";

/** A claimed root, from the audit log at `seq` or from a file. */
interface Claim {
  readonly size: number;
  readonly skipped: number;
  readonly root: string;
  readonly seq: readonly number[];
  readonly node?: string;
  readonly who: string;
  /** When the node signed it, by its clock. */
  readonly ms?: number;
  readonly isArchived?: boolean;
}

/** A saved checkpoint. One with a `path` is from an archive, and the others were given to this audit. */
interface Kept {
  readonly note: Note;
  readonly path?: string;
}

/** A trusted tree, and a copy that has grown from it to the last compared checkpoint. */
interface Base {
  readonly start: RequestTree;
  grown: RequestTree;
}

/** How many recent roots are cached, because other nodes may sign the same sizes. */
const rememberedRoots = 1024;

export class CheckpointCheck {
  readonly #cluster: Cluster;
  readonly #report: Reporter;
  readonly #keys: Pick<KeyHistory, "get">;
  readonly #kept: Kept[] = [];
  readonly #leaves = new StreamLeaves();
  readonly #witnesses: Witnesses;
  #bases: Base[] = [];
  /** The `skipped` of each known tree. A tree that only a minority has started is not compared. */
  readonly #origins = new Set<number>();
  /** `skipped size` → root in hex, the oldest first. */
  readonly #roots = new Map<string, string>();
  /** Node → its last note, which its next event may repeat with the subtrees. */
  readonly #notes = new Map<string, string>();
  #largestCompared = 0;
  /** Claims that cannot be compared yet. */
  readonly #claims: Claim[] = [];
  /** `node text` for each signature on a saved checkpoint whose event has not been read yet. */
  readonly #unrecorded = new Set<string>();
  /** Node → when it last signed a root that matches THSM_REQ. */
  readonly #attestedAt = new Map<string, number>();

  /** `kept` are the saved checkpoints. */
  constructor(
    cluster: Cluster,
    keys: Pick<KeyHistory, "get">,
    kept: readonly Note[],
    report: Reporter,
  ) {
    this.#keys = keys;
    this.#cluster = cluster;
    this.#report = report;
    this.#witnesses = new Witnesses(cluster);
    this.startAt(new RequestTree());
    for (const note of kept) this.#keep({ note });
  }

  #keep(kept: Kept): void {
    this.#kept.push(kept);
    for (const node of signedBy(this.#cluster, kept.note))
      this.#unrecorded.add(`${node} ${kept.note.text}`);
  }

  /**
   * Call this before the first entry. Such a checkpoint is compared as far as the audit has the entries: the daily audit
   * leaves out the old ones, and any others that are missing have a finding of their own.
   */
  addArchived({ path, text }: SavedCheckpoint): void {
    try {
      this.#keep({ note: parseNote(text), path });
    } catch (error) {
      const claim = { seq: [], who: `the saved checkpoint ${path}` };
      this.#reportFinding("AUDIT_CHECKPOINT_BAD", claim, `is invalid: ${reasonOf(error)}`);
    }
  }

  /** Call this before the first entry if earlier ones were trimmed, with a receipt's tree that covers those. */
  startAt(tree: RequestTree | undefined): void {
    if (tree === undefined) return;
    this.#origins.add(tree.skipped);
    this.#bases.push({ start: tree, grown: tree.copy() });
  }

  /** Adds the next entry of THSM_REQ. `hash` is undefined for a malformed entry. */
  entry(seq: number, hash: string | undefined): void {
    const before = this.#leaves.size;
    if (seq > before + 1)
      this.#bases = this.#bases.filter(({ start: { size } }) => size <= before || size >= seq - 1);
    this.#leaves.entry(seq, hash);
  }

  event({
    message,
    body: { type, node, size, note, time },
  }: Read<NodeCheckpoint | NodeTree>): void {
    const who = `node ${node} at ${time}`;
    const where = { seq: [message.seq], node, who, ms: Date.parse(time) };
    try {
      const read = parseNote(note);
      const checkpoint = checkpointIn(this.#cluster, read);
      if (checkpoint.size !== size || !signedBy(this.#cluster, read).includes(node)) {
        throw new HsmError(
          "ERR_INVALID_SIGNATURE",
          `it is not signed by node ${node}, or does not cover ${size} requests`,
        );
      }
      this.#unrecorded.delete(`${node} ${read.text}`);
      const claim = { ...where, size, skipped: checkpoint.skipped, root: toHex(checkpoint.root) };
      if (this.#baseOf(claim) === undefined)
        this.#continueFrom(this.#witnesses.add(message), claim);
      if (type === "checkpoint-tree" && this.#notes.get(node) === note) return;
      this.#notes.set(node, note);
      const root = this.#rootOf(claim);
      if (root === undefined) this.#claims.push(claim);
      else this.#compare(claim, root);
    } catch (error) {
      const why = reasonOf(error);
      this.#reportFinding("AUDIT_CHECKPOINT_BAD", where, `is invalid: ${why}`);
    }
  }

  #continueFrom(tree: RequestTree | undefined, claim: Claim): void {
    if (tree === undefined) return;
    const { skipped } = tree;
    if (!this.#origins.has(skipped)) {
      this.startAt(new RequestTree(skipped));
      const text = `a majority of the nodes started a new tree, whose checkpoints cover only the requests after entry ${skipped} of THSM_REQ`;
      this.#report({
        code: "AUDIT_CHECKPOINT_RESTARTED",
        stream: "THSM_REQ",
        seq: [skipped],
        text,
      });
    }
    const isInGap = this.#leaves.gapEnd(tree.size) > tree.size;
    if (!isInGap && this.#baseOf(claim) === undefined) this.startAt(tree);
  }

  /**
   * Call this after the last entry. The stream ends at `last`, even if eviction has overtaken its reader.
   * `hasAllEvents`: no entry of THSM_AUDIT was missing or left out.
   */
  finish(last: number, isEvicted: boolean = true, hasAllEvents: boolean = true): void {
    const files = this.#kept.map((kept) => this.#readKept(kept, hasAllEvents));
    const claims = [...this.#claims, ...files.filter((claim) => claim !== undefined)];
    for (const base of this.#bases) base.grown = base.start.copy();
    let newest: Claim | undefined;
    for (const claim of claims.toSorted((one, other) => one.size - other.size)) {
      if (claim.size > Math.max(last, this.#leaves.size)) {
        const what = `covers ${claim.size} requests, but THSM_REQ has only ${this.#leaves.size}: the stream was truncated`;
        this.#reportFinding("AUDIT_CHECKPOINT_BEYOND_STREAM", claim, what, claim.root);
        continue;
      }
      const root = this.#rootOf(claim);
      if (root !== undefined) this.#compare(claim, root);
      else if (claim.isArchived === true) continue;
      else if (claim.node === undefined) {
        // The caller asked for a saved checkpoint to be compared, so it must not pass in silence.
        const what =
          "cannot be compared, because its requests were trimmed or evicted: add the archive with --archive";
        this.#reportFinding("AUDIT_CHECKPOINT_BAD", claim, what);
      } else if (this.#origins.has(claim.skipped)) newest = claim;
    }
    if (newest === undefined || newest.size <= this.#largestCompared) return;
    const gapEnd = this.#leaves.gapEnd(newest.size);
    // Nodes publish their trees only while the streams evict, so otherwise no later checkpoint will be compared either.
    if (isEvicted || gapEnd <= this.#leaves.gapEnd(1)) {
      this.#reportFinding("AUDIT_CHECKPOINT_NOT_COMPARED", newest, "covers missing requests");
      return;
    }
    const text = `no checkpoint can be compared after the gap that ends with entry ${gapEnd} of THSM_REQ: to resume, let the streams evict (docs/operate/storage.md)`;
    this.#report({ code: "AUDIT_CHECKPOINT_BAD", stream: "THSM_REQ", seq: [gapEnd], text });
  }

  /** A tree from which the claimed one can be computed, without a gap among the requests that have been read. */
  #baseOf({ size, skipped }: Claim): Base | undefined {
    const gapEnd = size > this.#leaves.size ? Infinity : this.#leaves.gapEnd(size);
    // The smallest, because a larger one may be of the history before a recovery.
    return this.#bases
      .filter(
        ({ start }) => start.skipped === skipped && start.size >= gapEnd && start.size <= size,
      )
      .toSorted((one, other) => one.start.size - other.start.size)[0];
  }

  /** Undefined if requests are missing or have not been read yet, or if the root is no longer cached. */
  #rootOf(claim: Claim): string | undefined {
    const name = `${claim.skipped} ${claim.size}`;
    const [known, tree] = [this.#roots.get(name), this.#baseOf(claim)?.grown];
    if (known !== undefined || tree === undefined || claim.size < tree.size) return known;
    this.#leaves.grow(tree, claim.size);
    const root = toHex(tree.root());
    this.#roots.set(name, root);
    dropOldest(this.#roots, rememberedRoots);
    return root;
  }

  /** The latest time up to which this many nodes attest that THSM_REQ has lost nothing. Call it after `finish`. */
  attestedMs(nodes: number): number {
    return [...this.#attestedAt.values()].toSorted((one, other) => other - one)[nodes - 1] ?? 0;
  }

  #compare(claim: Claim, root: string): void {
    const { node, ms = 0 } = claim;
    this.#largestCompared = Math.max(this.#largestCompared, claim.size);
    if (root === claim.root) {
      if (node !== undefined)
        this.#attestedAt.set(node, Math.max(ms, this.#attestedAt.get(node) ?? 0));
      return;
    }
    const what = `has the root ${claim.root} for ${claim.size} requests, but THSM_REQ has the root ${root}`;
    this.#reportFinding("AUDIT_CHECKPOINT_WRONG_ROOT", claim, what);
  }

  #readKept({ note, path }: Kept, hasAllEvents: boolean): Claim | undefined {
    const isArchived = path !== undefined;
    const who = isArchived ? `the saved checkpoint ${path}` : "the saved checkpoint";
    const claim = { seq: [], who, isArchived };
    try {
      const { size, root, skipped } = checkpointIn(this.#cluster, note);
      const signers = signedBy(this.#cluster, note);
      const keys = this.#keysOf(note);
      if (signers.length === 0 && keys.length === 0) {
        throw new HsmError("ERR_INVALID_SIGNATURE", "no node or key of this cluster has signed it");
      }
      for (const node of isArchived && !hasAllEvents ? [] : signers) {
        if (!this.#unrecorded.has(`${node} ${note.text}`)) continue;
        const what = `of ${size} requests is signed by node ${node}, but THSM_AUDIT has no such checkpoint from that node`;
        this.#reportFinding("AUDIT_CHECKPOINT_NOT_RECORDED", { ...claim, node }, what);
      }
      if (!isArchived) this.startAt(new RequestTree(skipped));
      return { ...claim, size, skipped, root: toHex(root) };
    } catch (error) {
      this.#reportFinding("AUDIT_CHECKPOINT_BAD", claim, `is invalid: ${reasonOf(error)}`);
      return undefined;
    }
  }

  /** The cluster keys that signed the note. @throws HsmError for an unknown key or an invalid signature */
  #keysOf(note: Note): string[] {
    const { name } = this.#cluster;
    const named = keysNamedIn(note, name);
    for (const keyId of named) {
      const key = this.#keys.get(keyId);
      const isForCheckpoints = key?.record.proposal.encodings.includes("checkpoint") === true;
      if (key?.key === undefined || key.activation === undefined || !isForCheckpoints) {
        const text = `THSM_KEY has no key ${keyId} that signs checkpoints`;
        throw new HsmError("ERR_UNKNOWN_KEY", text);
      }
      if (
        !isSignedBy(
          note,
          clusterNoteKey(name, keyId, publicKeyDer(rsaPublicKeyOf(key.record.proposal))),
        )
      ) {
        throw new HsmError("ERR_INVALID_SIGNATURE", `the signature by key ${keyId} is invalid`);
      }
    }
    return named;
  }

  #reportFinding(
    code: FindingCode,
    { seq, node, who }: Pick<Claim, "seq" | "node" | "who">,
    what: string,
    basis = what,
  ): void {
    this.#report({
      code,
      basis: `${who} ${basis}`,
      stream: "THSM_AUDIT",
      seq,
      ...omitUndefined({ node }),
      text: `${seq.length > 0 ? `the checkpoint of ${who}` : who} ${what}`,
    });
  }
}
