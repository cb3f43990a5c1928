/**
 * @module Builds the Merkle tree over THSM_REQ and compares it with every checkpoint, whether in the audit log
 * or in a saved file. Only a saved checkpoint reveals that all streams were truncated at the same moment.
 *
 * Memory is 32 bytes per request. A node's checkpoint is compared and dropped as soon as its requests have
 * been read.
 */
import { clusterNoteKey, isSignedBy, keysNamedIn } from "../../checkpoint/checkpoint.js";
import { GrowingTree } from "../../checkpoint/merkle.js";
import { parseNote, type Note } from "../../checkpoint/note.js";
import { HsmError, reasonOf } from "../../errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { rsaPublicKeyOf } from "../../keys/group-key.js";
import type { NodeCheckpoint } from "../../streams/audit-events.js";
import { publicKeyDer } from "../../keys/public-key.js";
import type { Read } from "../checks/admit.js";
import { toHex } from "../../util/encoding.js";
import { checkpointIn, signedBy } from "../../checkpoint/checkpoint-note.js";
import type { FindingCode, Reporter } from "../checks/findings.js";
import type { KeyHistory } from "../checks/key-history.js";
import { StreamLeaves } from "./stream-leaves.js";

/** A claimed root, from the audit log at `seq` or from a file. */
interface Claim {
  readonly size: number;
  readonly root: string;
  readonly seq: readonly number[];
  readonly node?: string;
  readonly who: string;
  /** When the node signed it, by its clock. */
  readonly ms?: number;
}

/** How many recent roots are cached, because other nodes may sign the same sizes. */
const rememberedRoots = 1024;

export class CheckpointCheck {
  readonly #cluster: Cluster;
  readonly #report: Reporter;
  readonly #keys: Pick<KeyHistory, "get">;
  readonly #kept: readonly Note[];
  readonly #leaves = new StreamLeaves();
  /** Covers the leaves up to the largest checkpoint size so far. */
  #tree = new GrowingTree();
  /** The smallest tree whose root can be computed. Undefined if trimming has left none. */
  #start: GrowingTree | undefined = new GrowingTree();
  /** Size → root in hex, the oldest first. */
  readonly #roots = new Map<number, string>();
  /** Claims that cannot be compared yet. */
  readonly #claims: Claim[] = [];
  /** `node text` for each signature on a saved checkpoint whose event has not been read yet. */
  readonly #unrecorded: Set<string>;
  /** Signers whose roots cannot be compared because the first requests are missing. Each is reported only once. */
  readonly #incomparable = new Set<string | undefined>();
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
    this.#kept = kept;
    this.#unrecorded = new Set(
      kept.flatMap((note) => signedBy(cluster, note).map((node) => `${node} ${note.text}`)),
    );
  }

  /** Call this before the first entry if earlier ones were trimmed, with a receipt's tree that covers those. */
  startAt(tree: GrowingTree | undefined): void {
    this.#start = tree;
    this.#tree = new GrowingTree(tree?.size, tree?.subtrees);
  }

  /** Adds the next entry of THSM_REQ. `hash` is undefined for a malformed entry. */
  entry(seq: number, hash: string | undefined): void {
    this.#leaves.entry(seq, hash);
  }

  event({ message, body: { node, size, note, time } }: Read<NodeCheckpoint>): void {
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
      const claim = { ...where, size, root: toHex(checkpoint.root) };
      const root = this.#rootOf(size);
      if (root === undefined) this.#claims.push(claim);
      else this.#compare(claim, root);
    } catch (error) {
      const why = reasonOf(error);
      this.#reportFinding(
        "AUDIT_CHECKPOINT_BAD",
        { ...where, size, root: "" },
        `is invalid: ${why}`,
      );
    }
  }

  /** After the last entry. */
  finish(): void {
    const files = this.#kept.map((note) => this.#readKept(note));
    const claims = [...this.#claims, ...files.filter((claim) => claim !== undefined)];
    const tree = new GrowingTree(this.#start?.size, this.#start?.subtrees);
    for (const claim of claims.toSorted((one, other) => one.size - other.size)) {
      if (claim.size > this.#leaves.size) {
        const what = `covers ${claim.size} requests, but THSM_REQ has only ${this.#leaves.size}: the stream was truncated`;
        this.#reportFinding("AUDIT_CHECKPOINT_BEYOND_STREAM", claim, what, claim.root);
        continue;
      }
      if (this.#start === undefined || claim.size < this.#start.size) {
        // The caller asked for a saved checkpoint to be compared, so it must not pass in silence.
        if (claim.node === undefined)
          this.#reportFinding(
            "AUDIT_CHECKPOINT_BAD",
            claim,
            "cannot be compared, because its requests were trimmed: add the archive with --archive",
          );
        continue;
      }
      this.#leaves.grow(tree, claim.size);
      this.#compare(claim, toHex(tree.root()));
    }
  }

  /** Undefined if the requests have not been read yet, or if the root is no longer cached. */
  #rootOf(size: number): string | undefined {
    if (this.#start === undefined) return undefined;
    const known = this.#roots.get(size);
    if (known !== undefined || size < this.#tree.size || size > this.#leaves.size) return known;
    this.#leaves.grow(this.#tree, size);
    const root = toHex(this.#tree.root());
    this.#roots.set(size, root);
    const [oldest = size] = this.#roots.keys();
    if (this.#roots.size > rememberedRoots) this.#roots.delete(oldest);
    return root;
  }

  /** The latest time up to which this many nodes attest that THSM_REQ has lost nothing. Call it after `finish`. */
  attestedMs(nodes: number): number {
    return [...this.#attestedAt.values()].toSorted((one, other) => other - one)[nodes - 1] ?? 0;
  }

  #compare(claim: Claim, root: string): void {
    const { node, ms = 0 } = claim;
    if (root === claim.root) {
      if (node !== undefined)
        this.#attestedAt.set(node, Math.max(ms, this.#attestedAt.get(node) ?? 0));
      return;
    }
    if (this.#leaves.lacksBeginning && this.#start?.size === 0) {
      if (this.#incomparable.has(node)) return;
      this.#incomparable.add(node);
    }
    const what = `has the root ${claim.root} for ${claim.size} requests, but THSM_REQ has the root ${root}`;
    this.#reportFinding("AUDIT_CHECKPOINT_WRONG_ROOT", claim, what);
  }

  #readKept(note: Note): Claim | undefined {
    const who = "the saved checkpoint";
    const claim = { seq: [], who, size: 0, root: "" };
    try {
      const { size, root } = checkpointIn(this.#cluster, note);
      const signers = signedBy(this.#cluster, note);
      const keys = this.#keysOf(note);
      if (signers.length === 0 && keys.length === 0) {
        throw new HsmError("ERR_INVALID_SIGNATURE", "no node or key of this cluster has signed it");
      }
      for (const node of signers) {
        if (!this.#unrecorded.has(`${node} ${note.text}`)) continue;
        const what = `of ${size} requests is signed by node ${node}, but THSM_AUDIT has no such checkpoint from that node`;
        this.#reportFinding("AUDIT_CHECKPOINT_NOT_RECORDED", { ...claim, node }, what);
      }
      return { ...claim, size, root: toHex(root) };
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

  #reportFinding(code: FindingCode, { seq, node, who }: Claim, what: string, basis = what): void {
    this.#report({
      code,
      basis: `${who} ${basis}`,
      stream: "THSM_AUDIT",
      seq,
      ...(node === undefined ? {} : { node }),
      text: `${seq.length > 0 ? `the checkpoint of ${who}` : who} ${what}`,
    });
  }
}
