/**
 * @module Checkpoints against the stream: the tree over THSM_REQ as it is read, and every root that a node has
 * signed of it, in the history itself or in a file that was kept elsewhere. A history that was cut at the same
 * moment in all streams shows against such a file, and against nothing else.
 *
 * Memory: 32 bytes a request. A node's checkpoint is compared as soon as the requests are there that it is over,
 * and forgotten: there are many in a year.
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
import { checkpointIn, signedBy } from "./checkpoint-note.js";
import type { FindingCode, Reporter } from "../checks/findings.js";
import type { KeyHistory } from "../checks/key-history.js";
import { StreamLeaves } from "./stream-leaves.js";

/** Somebody's word of a root: in the history at `seq`, or in a file. */
interface Claim {
  readonly size: number;
  readonly root: string;
  readonly seq: readonly number[];
  readonly node?: string;
  readonly who: string;
  /** When the node signed it, by its clock. */
  readonly ms?: number;
}

/** Roots that nodes may still name: those of the sizes that others named last. */
const rememberedRoots = 1024;

export class CheckpointCheck {
  readonly #cluster: Cluster;
  readonly #report: Reporter;
  readonly #keys: Pick<KeyHistory, "get">;
  readonly #kept: readonly Note[];
  readonly #leaves = new StreamLeaves();
  /** Over the first of them, up to the largest size that was named. */
  readonly #tree = new GrowingTree();
  /** Size → root in hex, the oldest first. */
  readonly #roots = new Map<number, string>();
  /** What could not be compared yet. */
  readonly #claims: Claim[] = [];
  /** Node's name and text of the kept checkpoints that nodes have signed, until the event is there. */
  readonly #unrecorded: Set<string>;
  /** Whose roots could not be compared, for want of the first requests: told once, as there are many in a year. */
  readonly #incomparable = new Set<string | undefined>();
  /** Node → when it last signed a root that THSM_REQ has. */
  readonly #vouched = new Map<string, number>();

  /** `kept`: checkpoints from elsewhere. */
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

  /** An entry of THSM_REQ, in order; `hash` is undefined for what is no message of ours. */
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
      const claim = { ...where, size, root: hexOf(checkpoint.root) };
      const root = this.#rootOf(size);
      if (root === undefined) this.#claims.push(claim);
      else this.#compare(claim, root);
    } catch (error) {
      const why = reasonOf(error);
      this.#tell("AUDIT_CHECKPOINT_BAD", { ...where, size, root: "" }, `is invalid: ${why}`);
    }
  }

  /** After the last entry. */
  finish(): void {
    const files = this.#kept.map((note) => this.#readKept(note));
    const claims = [...this.#claims, ...files.filter((claim) => claim !== undefined)];
    const tree = new GrowingTree();
    for (const claim of claims.toSorted((one, other) => one.size - other.size)) {
      if (claim.size > this.#leaves.size) {
        const what = `covers ${claim.size} requests, but THSM_REQ has only ${this.#leaves.size}: the stream was truncated`;
        this.#tell("AUDIT_CHECKPOINT_BEYOND_STREAM", claim, what);
        continue;
      }
      this.#leaves.grow(tree, claim.size);
      this.#compare(claim, hexOf(tree.root()));
    }
  }

  /** Undefined when it cannot be told now: the requests are not there yet, or others have long named larger sizes. */
  #rootOf(size: number): string | undefined {
    const known = this.#roots.get(size);
    if (known !== undefined || size < this.#tree.size || size > this.#leaves.size) return known;
    this.#leaves.grow(this.#tree, size);
    const root = hexOf(this.#tree.root());
    this.#roots.set(size, root);
    const [oldest = size] = this.#roots.keys();
    if (this.#roots.size > rememberedRoots) this.#roots.delete(oldest);
    return root;
  }

  /**
   * Up to when so many nodes vouch that THSM_REQ has what it had: nothing that they have seen is gone. To be asked after
   * `finish`.
   */
  vouchedMs(nodes: number): number {
    return [...this.#vouched.values()].toSorted((one, other) => other - one)[nodes - 1] ?? 0;
  }

  #compare(claim: Claim, root: string): void {
    const { node, ms = 0 } = claim;
    if (root === claim.root) {
      if (node !== undefined) this.#vouched.set(node, Math.max(ms, this.#vouched.get(node) ?? 0));
      return;
    }
    if (this.#leaves.lacksBeginning) {
      if (this.#incomparable.has(node)) return;
      this.#incomparable.add(node);
    }
    const what = `has the root ${claim.root} for ${claim.size} requests, but THSM_REQ has the root ${root}`;
    this.#tell("AUDIT_CHECKPOINT_WRONG_ROOT", claim, what);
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
        this.#tell("AUDIT_CHECKPOINT_NOT_RECORDED", { ...claim, node }, what);
      }
      return { ...claim, size, root: hexOf(root) };
    } catch (error) {
      this.#tell("AUDIT_CHECKPOINT_BAD", claim, `is invalid: ${reasonOf(error)}`);
      return undefined;
    }
  }

  /** The cluster's keys that have signed. @throws HsmError when one is named that has not, or that is none */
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

  #tell(code: FindingCode, { seq, node, who }: Claim, what: string): void {
    this.#report({
      code,
      stream: "THSM_AUDIT",
      seq,
      ...(node === undefined ? {} : { node }),
      text: `${seq.length > 0 ? `the checkpoint of ${who}` : who} ${what}`,
    });
  }
}

function hexOf(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString("hex");
}
