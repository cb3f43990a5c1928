/**
 * @module Inclusion and consistency proofs, for a verifier who has a checkpoint but not the stream. A proof is
 * a self-contained file that can be verified with cluster.toml alone, or with standard tools (docs/security/verify.md).
 */
import { leafOfMessage } from "../../streams/checkpoint/checkpoint.js";
import {
  consistencyProof,
  inclusionProof,
  isConsistent,
  isIncluded,
  type LeafHashes,
} from "../../streams/checkpoint/merkle.js";
import { formatNote, parseNote, type Note } from "../../streams/checkpoint/note.js";
import { RequestTree } from "../../streams/checkpoint/request-tree.js";
import { HsmError, unlessRefused } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { carry, IsCarriedList, unpack, type CarriedMessage } from "../../streams/wire/carried.js";
import { verifyMessage, type SignedMessage } from "../../streams/wire/envelope.js";
import { IsList } from "../../streams/wire/fields.js";
import { readRequests } from "../../streams/wire/open.js";
import { validated } from "../../base/validation/validate.js";
import { checkpointIn, signedBy } from "../../streams/checkpoint/checkpoint-note.js";
import { readNamedJson } from "../../identity/state-file.js";
import type { HistorySource } from "../history/sources.js";
import { Equals, IsInt, IsString, MaxLength, Min } from "../../base/validation/validators.js";
import { StreamLeaves } from "./stream-leaves.js";
import { treeAfterGap } from "./witnessed.js";

const longestNote = 64 * 1024;
const IsNote = (): PropertyDecorator => (target, key) => {
  for (const decorate of [IsString(), MaxLength(longestNote)]) decorate(target, key);
};
/**
 * Base64 hashes, from the leaf upwards. A tree of 2^53 leaves has height 53, and a consistency proof needs one
 * more.
 */
const IsPath = (): PropertyDecorator => IsList(/^[A-Za-z0-9+/]{43}=$/, 0, 54, 44);

/** Proves that the checkpoint covers the request at `seq`. */
class InclusionProof {
  @Equals(1) readonly version: number = 1;
  @Equals("inclusion") readonly type = "inclusion";
  @IsNote() readonly checkpoint!: string;
  @IsInt() @Min(1) readonly seq!: number;
  /** Exactly one message: the signed request. */
  @IsCarriedList() readonly messages!: CarriedMessage[];
  @IsPath() readonly proof!: string[];
}

/** Proves that the newer checkpoint extends the older one. */
class ConsistencyProof {
  @Equals(1) readonly version: number = 1;
  @Equals("consistency") readonly type = "consistency";
  @IsNote() readonly older!: string;
  @IsNote() readonly newer!: string;
  @IsPath() readonly proof!: string[];
}

export type Proof = InclusionProof | ConsistencyProof;

export interface ProofVerdict {
  readonly holds: boolean;
  /** What was proven, or why it was not. */
  readonly text: string;
  /** Nodes that have signed each of the proof's checkpoints. */
  readonly signers: readonly string[];
}

/**
 * @param which - a request's id, or its sequence number in THSM_REQ
 * @throws HsmError `ERR_AUDIT_MISMATCH` if the audit log does not match the checkpoint, `ERR_INVALID_ARGUMENT`
 * if the checkpoint does not cover the request
 */
export async function proveInclusion(
  source: HistorySource,
  cluster: Cluster,
  note: Note,
  which: string,
): Promise<Proof> {
  const { size } = checkpointIn(cluster, note);
  const { leaves, covered, found } = await readLeaves(source, cluster, note, which);
  const [one, another] = found;
  if (one === undefined || another !== undefined) {
    const what =
      one === undefined
        ? `no request ${which}`
        : `several requests with the id ${which}: specify the sequence number in THSM_REQ instead`;
    throw new HsmError("ERR_INVALID_ARGUMENT", `the checkpoint of ${size} requests covers ${what}`);
  }
  const { seq, message } = one;
  if (seq <= covered) throw beforeGap(covered);
  const proof: Proof = {
    version: 1,
    type: "inclusion",
    checkpoint: formatNote(note),
    seq,
    messages: [carry(message)],
    proof: base64(inclusionProof(seq - 1, size, leaves)),
  };
  return selfChecked(cluster, proof);
}

/** @throws HsmError `ERR_AUDIT_MISMATCH` if the audit log does not match the checkpoints */
export async function proveConsistency(
  source: HistorySource,
  cluster: Cluster,
  older: Note,
  newer: Note,
): Promise<Proof> {
  const [from, to] = [checkpointIn(cluster, older).size, checkpointIn(cluster, newer).size];
  if (from < 1 || from > to) {
    const text = `a checkpoint of ${to} requests cannot extend one of ${from}: specify the older checkpoint first; it must cover at least one request`;
    throw new HsmError("ERR_INVALID_ARGUMENT", text);
  }
  const { leaves, covered } = await readLeaves(source, cluster, newer);
  const isRestarted = checkpointIn(cluster, older).origin !== checkpointIn(cluster, newer).origin;
  if (from < covered || isRestarted) throw beforeGap(covered);
  const proof: Proof = {
    version: 1,
    type: "consistency",
    older: formatNote(older),
    newer: formatNote(newer),
    proof: base64(consistencyProof(from, to, leaves)),
  };
  return selfChecked(cluster, proof);
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` for a file that cannot be read, or holds no proof */
export function readProof(path: string): Promise<Proof> {
  return readNamedJson(path, "does not contain a valid proof", (plain) =>
    Object(plain).type === "inclusion"
      ? validated(InclusionProof, plain, "ERR_INVALID_ARGUMENT")
      : validated(ConsistencyProof, plain, "ERR_INVALID_ARGUMENT"),
  );
}

/** Whether a proof holds, and at least `witnesses` nodes have signed its checkpoints. */
export function checkProof(cluster: Cluster, proof: Proof, witnesses: number): ProofVerdict {
  try {
    const { text, notes } =
      proof.type === "inclusion"
        ? checkInclusion(cluster, proof)
        : checkConsistency(cluster, proof);
    const signers = notes
      .map((note) => signedBy(cluster, note))
      .reduce((one, other) => one.filter((name) => other.includes(name)));
    if (signers.length >= witnesses) return { holds: true, text, signers };
    const few = `signed by ${signers.length} nodes, but ${witnesses} are required`;
    return { holds: false, text: few, signers };
  } catch (error) {
    if (!(error instanceof HsmError)) throw error;
    return { holds: false, text: error.message, signers: [] };
  }
}

/** The proven statement. It holds only if the notes are validly signed. */
interface Proven {
  readonly text: string;
  readonly notes: readonly Note[];
}

function checkInclusion(
  cluster: Cluster,
  { checkpoint, seq, messages, proof }: InclusionProof,
): Proven {
  const note = parseNote(checkpoint);
  const { size, root } = checkpointIn(cluster, note);
  const [carried, more] = messages;
  if (carried === undefined || more !== undefined)
    throw mismatch("the proof does not contain exactly one request");
  const message = unpack(carried);
  const { name } = verifyMessage(cluster, message);
  const leaf = leafOfMessage(message.hash);
  if (!isIncluded({ index: seq - 1, size, leaf }, bytes(proof), root)) {
    throw mismatch(`the request is not entry ${seq} of the requests that the checkpoint covers`);
  }
  const text = `request ${ridsIn(message).join(", ")} of ${name} is entry ${seq} of the ${size} requests that the checkpoint covers`;
  return { text, notes: [note] };
}

function checkConsistency(cluster: Cluster, proof: ConsistencyProof): Proven {
  const [from, to] = [parseNote(proof.older), parseNote(proof.newer)];
  const [older, newer] = [checkpointIn(cluster, from), checkpointIn(cluster, to)];
  if (older.origin !== newer.origin || !isConsistent(older, newer, bytes(proof.proof))) {
    throw mismatch("the newer checkpoint does not extend the older one");
  }
  const text = `the checkpoint of ${newer.size} requests includes all ${older.size} requests of the older one, unchanged`;
  return { text, notes: [from, to] };
}

interface Found {
  readonly seq: number;
  readonly message: SignedMessage;
}

/** Nothing can be proven about the first `covered` entries, because only their subtrees are known. */
async function readLeaves(
  source: HistorySource,
  cluster: Cluster,
  note: Note,
  which?: string,
): Promise<{ leaves: LeafHashes; covered: number; found: readonly Found[] }> {
  const { size, skipped } = checkpointIn(cluster, note);
  const leaves = new StreamLeaves();
  const found: Found[] = [];
  for await (const entry of source.entries("THSM_REQ")) {
    if (entry.seq > size) break;
    const message = "message" in entry ? entry.message : undefined;
    leaves.entry(entry.seq, message?.hash);
    if (which === undefined || message === undefined) continue;
    if (which === String(entry.seq) || hasId(message, which)) {
      found.push({ seq: entry.seq, message });
    }
  }
  if (leaves.size < size) {
    throw mismatch(`THSM_REQ has only ${leaves.size} requests, but the checkpoint covers ${size}`);
  }
  const gapEnd = leaves.gapEnd(size);
  const base =
    gapEnd > skipped
      ? await treeAfterGap(source, cluster, { size, skipped }, gapEnd)
      : new RequestTree(skipped);
  if (base === undefined)
    throw mismatch(`entry ${gapEnd} of THSM_REQ is missing: add it with --archive or --with`);
  const at = (index: number): Uint8Array => leaves.at(index);
  return { leaves: Object.assign(at, { base }), covered: base.size, found };
}

function ridsIn(message: SignedMessage): string[] {
  return readRequests(message).map(({ body }) => body.rid);
}

/** A byte search is cheaper than parsing every request. */
function hasId(message: SignedMessage, rid: string): boolean {
  if (!Buffer.from(message.payload).includes(rid)) return false;
  return unlessRefused(() => ridsIn(message))?.includes(rid) === true;
}

function beforeGap(covered: number): HsmError {
  const text = `after a gap or a restart, proofs for this checkpoint begin after entry ${covered} of THSM_REQ: specify only checkpoints from one side of the gap`;
  return new HsmError("ERR_INVALID_ARGUMENT", text);
}

/** Verifies a new proof before it is returned. */
function selfChecked(cluster: Cluster, proof: Proof): Proof {
  const { holds, text } = checkProof(cluster, proof, 1);
  if (holds) return proof;
  throw mismatch(
    `cannot create the proof: ${text}; run thsm audit verify --checkpoint for details`,
  );
}

function base64(hashes: readonly Buffer[]): string[] {
  return hashes.map((hash) => hash.toString("base64"));
}

function bytes(path: readonly string[]): Buffer[] {
  return path.map((hash) => Buffer.from(hash, "base64"));
}

function mismatch(text: string): HsmError {
  return new HsmError("ERR_AUDIT_MISMATCH", text);
}
