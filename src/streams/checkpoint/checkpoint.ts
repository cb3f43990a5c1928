/**
 * @module Checkpoints in the C2SP format (c2sp.org/tlog-checkpoint): the number of requests in THSM_REQ, and
 * their Merkle root. A node signs a checkpoint with its identity key.
 */
import { createHash, createPublicKey, verify } from "node:crypto";
import { HsmError } from "../../base/errors.js";
import { fromBase64url } from "../../base/util/encoding.js";
import type { IdentityKey, IdentityPublicKey } from "../../identity/identity-key.js";
import { hashLength, leafHash, type TreeHead } from "./merkle.js";
import { noteKeyHash, signatureOf, type Note, type NoteKey, type NoteSignature } from "./note.js";

const stream = "THSM_REQ";
const form = /^([^\n]+)\n(0|[1-9]\d{0,15})\n([A-Za-z0-9+/]{43}=)\n$/;

export interface Checkpoint extends TreeHead {
  /** As `originOf` returns it. */
  readonly origin: string;
}

/** A tree that skips entries is another log, whose origin ends with the number of its first entry. */
export function originOf(clusterName: string, skipped: number = 0): string {
  return `${clusterName}/${stream}${skipped > 0 ? `/${skipped + 1}` : ""}`;
}

/** The leaf of a message, by its hash (lower-case hex). */
export function leafOfMessage(hash: string): Buffer {
  return leafHash(Buffer.from(hash, "hex"));
}

/** The leaf for a sequence number whose message is missing, foreign or unreadable. */
export const emptyLeaf: Buffer = leafHash(Buffer.alloc(0));

/** The text that is signed. */
export function checkpointText({ origin, size, root }: Checkpoint): string {
  return `${origin}\n${size}\n${Buffer.from(root).toString("base64")}\n`;
}

/** SHA-256 of the signed text, in lower-case hex. */
export function checkpointDigest(checkpoint: Checkpoint): string {
  return createHash("sha256").update(checkpointText(checkpoint)).digest("hex");
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` */
export function parseCheckpoint(text: string): Checkpoint {
  const [, origin = "", size = "", base64 = ""] = form.exec(text) ?? [];
  const root = Buffer.from(base64, "base64");
  if (root.length !== hashLength || root.toString("base64") !== base64) {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      "not a checkpoint: expected three lines with the origin, the size and the root hash (32 bytes in base64)",
    );
  }
  return { origin, size: Number(size), root };
}

/** The key of a node's signature line. */
export function nodeNoteKey(clusterName: string, node: string, key: IdentityPublicKey): NoteKey {
  const publicKey = fromBase64url(key.text, "identity key");
  return { name: `${clusterName}/${node}`, type: "ed25519", publicKey };
}

/** The key of the cluster's signature line: a key that signs nothing but checkpoints. */
export function clusterNoteKey(clusterName: string, keyId: string, der: Uint8Array): NoteKey {
  return { name: `${clusterName}/${keyId}`, type: "rsaSha256", publicKey: der };
}

/** The ids of the cluster keys that the note's signature lines name. The signatures are not verified. */
export function keysNamedIn({ signatures }: Note, clusterName: string): string[] {
  return signatures
    .filter(({ name }) => name.startsWith(`${clusterName}/`))
    .map(({ name }) => name.slice(clusterName.length + 1))
    .filter((name) => /^[0-9a-f]{32}$/.test(name));
}

export function signCheckpoint(text: string, noteKey: NoteKey, key: IdentityKey): NoteSignature {
  return signatureOf(noteKey, key.sign(Buffer.from(text, "utf8")));
}

/** Whether the note has a valid signature by this key. */
export function isSignedBy({ text, signatures }: Note, key: NoteKey): boolean {
  const keyHash = noteKeyHash(key);
  const own = signatures.filter((one) => one.name === key.name && one.keyHash === keyHash);
  if (own.length === 0) return false;
  const bytes = Buffer.from(text, "utf8");
  const der =
    key.type === "ed25519"
      ? Buffer.concat([ed25519Prefix, key.publicKey])
      : Buffer.from(key.publicKey);
  const publicKey = createPublicKey({ key: der, format: "der", type: "spki" });
  const algorithm = key.type === "ed25519" ? null : "sha256";
  return own.some(({ signature }) => verify(algorithm, bytes, publicKey, signature));
}

// RFC 8410: the fixed DER prefix of a raw Ed25519 key.
const ed25519Prefix = Buffer.from("302a300506032b6570032100", "hex");
