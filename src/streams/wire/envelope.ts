/**
 * @module Signs and verifies messages. NATS, its permissions and the subject prove nothing: a message is
 * authentic only if the sender's identity key in cluster.toml has signed these exact bytes for this stream and
 * subject.
 */
import { hash as digestOf } from "node:crypto";
import { HsmError } from "../../base/errors.js";
import type { Cluster, Member } from "../../identity/cluster.js";
import { fromBase64url, toBase64url } from "../../base/util/encoding.js";
import type { IdentityKey } from "../../identity/identity-key.js";
import type { StreamName } from "./subjects.js";
import type { Written } from "./written.js";

const domain = "thsm/v1\0";
const digestLength = 32;
export const signatureHeader = "Thsm-Sig";
const signatureForm = /^ed25519 [0-9a-f]{16} [A-Za-z0-9_-]{86}$/;

/** The `prev` of the first message of a chain. */
export const chainStart: string = "0".repeat(64);

/** A message as it is published, byte for byte the same on every retry. */
export interface SignedMessage {
  readonly stream: StreamName | "";
  readonly subject: string;
  readonly payload: Uint8Array;
  /** The `Thsm-Sig` header: `ed25519 <identity key id> <base64url signature>`. */
  readonly signature: string;
  /** The message's identifier: SHA-256 of the signed bytes and the signature, lower-case hex. */
  readonly hash: string;
  /** For a part of a request (`parts.ts`): the hash of the message, in place of which `hash` identifies the part. */
  readonly whole?: string;
}

/** A message in a stream. `seq` and `time` come from the server and are not signed. */
export interface StoredMessage extends SignedMessage {
  readonly seq: number;
  readonly time: string;
}

/**
 * Signs `body` for a stream ("" for a subject that is not stored) and a subject.
 * `body` must not contain anything secret. Use `signAs`, unless the body already has a checked type or a test forges it.
 */
export function signMessage(
  key: IdentityKey,
  stream: StreamName | "",
  subject: string,
  body: object,
): SignedMessage {
  const payload = Buffer.from(JSON.stringify(body), "utf8");
  const signed = signedBytes(stream, subject, payload);
  const bytes = key.sign(signed);
  const signature = `ed25519 ${key.publicKey.keyId} ${toBase64url(bytes)}`;
  return { stream, subject, payload, signature, hash: messageHash(signed, bytes) };
}

/** As `signMessage`, for a body that the compiler checks against the format that its readers use. */
export function signAs<Format extends object = never>(
  key: IdentityKey,
  stream: StreamName | "",
  subject: string,
  body: NoInfer<Written<Format>>,
): SignedMessage {
  return signMessage(key, stream, subject, body);
}

/** Reassembles a message that was read from a journal or a stream, without verifying it. */
export function assembleMessage(
  stream: StreamName | "",
  subject: string,
  payload: Uint8Array,
  signature: string,
): SignedMessage {
  const hash = messageHash(signedBytes(stream, subject, payload), extractSignature(signature));
  return { stream, subject, payload, signature, hash };
}

/**
 * Returns the member whose identity key signed this message.
 * @throws HsmError `ERR_INVALID_SIGNATURE`, or `ERR_UNKNOWN_SENDER` if no member has the key
 */
export function verifyMessage(cluster: Cluster, message: SignedMessage): Member {
  const { member, signed, signature } = signatureClaim(cluster, message);
  if (!member.identity.verify(signed, signature)) throw notSigned(message, member);
  return member;
}

/** The inputs for verifying a message's signature elsewhere, for example in another thread. */
export interface SignatureClaim {
  readonly member: Member;
  readonly signed: Uint8Array;
  readonly signature: Uint8Array;
}

/** @throws HsmError `ERR_INVALID_SIGNATURE`, or `ERR_UNKNOWN_SENDER` if no member has the key */
export function signatureClaim(cluster: Cluster, message: SignedMessage): SignatureClaim {
  const member = claimedSender(cluster, message);
  const signed = signedBytes(message.stream, message.subject, message.payload);
  return { member, signed, signature: extractSignature(message.signature) };
}

/**
 * The member that the signature header names, without verification.
 * @throws as `signatureClaim`
 */
export function claimedSender(cluster: Cluster, { signature }: SignedMessage): Member {
  const { keyId } = parseSignatureHeader(signature);
  const member = cluster.byKeyId(keyId);
  if (member === undefined) {
    throw new HsmError("ERR_UNKNOWN_SENDER", `no member of the cluster has identity ${keyId}`);
  }
  return member;
}

/** The error for a signature that does not verify. */
export function notSigned({ subject }: SignedMessage, { role, name }: Member): HsmError {
  return new HsmError(
    "ERR_INVALID_SIGNATURE",
    `message on ${subject} is not signed by ${role} ${name}`,
  );
}

function parseSignatureHeader(header: string): { keyId: string; signature: string } {
  if (!signatureForm.test(header)) {
    throw new HsmError("ERR_INVALID_SIGNATURE", `malformed ${signatureHeader} header`);
  }
  return { keyId: header.slice(8, 24), signature: header.slice(25) };
}

function extractSignature(header: string): Uint8Array {
  return fromBase64url(parseSignatureHeader(header).signature, signatureHeader);
}

function signedBytes(stream: string, subject: string, payload: Uint8Array): Buffer {
  const signed = Buffer.from(`${domain}${stream}\0${subject}\0${"\0".repeat(digestLength)}`);
  // A buffer for the digest would cost more than the hash.
  signed.write(digestOf("sha256", payload, "binary"), signed.length - digestLength, "binary");
  return signed;
}

function messageHash(signed: Uint8Array, signature: Uint8Array): string {
  return digestOf("sha256", Buffer.concat([signed, signature]), "hex");
}
