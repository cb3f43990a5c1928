/** @module Verifies what `ssh-keygen -Y sign` writes. OpenSSH describes the formats in PROTOCOL.sshsig and PROTOCOL.u2f. */
import { createPublicKey, hash as digestOf, verify, type KeyObject } from "node:crypto";
import { ecdsaJwk } from "../../dns/ecdsa-curves.js";
import { HsmError, unlessRefused } from "../../base/errors.js";
import { maxSshSignatureLength } from "../../streams/wire/guards.js";
import { sha256 } from "../../base/util/sha256.js";
import { SshReader } from "./ssh-reader.js";

export const approvalNamespace = "thsm-approve";
export const vetoNamespace = "thsm-veto";

const keyTypes: ReadonlySet<string> = new Set([
  "ssh-ed25519",
  "ecdsa-sha2-nistp256",
  "sk-ssh-ed25519@openssh.com",
  "sk-ecdsa-sha2-nistp256@openssh.com",
]);
/** A browser's signature with an ecdsa-sk key. OpenSSH verifies these, but does not write them. */
const webauthnFormat = "webauthn-sk-ecdsa-sha2-nistp256@openssh.com";
const magic = Buffer.from("SSHSIG");
const userPresent = 1;
const armour =
  /^-----BEGIN SSH SIGNATURE-----\n((?:[A-Za-z0-9+/=]+\n)+)-----END SSH SIGNATURE-----\n?$/;

interface SshKey {
  readonly type: string;
  readonly key: KeyObject;
  /** Only a FIDO2 key has one. */
  readonly application: Buffer | undefined;
}

/** Equal for two forms of one private key. Undefined unless `text` is `KEYTYPE BASE64` of a supported type. */
export function sshKeyMaterial(text: string): string | undefined {
  const blob = Buffer.from(text.split(" ")[1] ?? "", "base64");
  const parsed = unlessRefused(() => parseKey(blob));
  if (parsed === undefined || text !== formatKey(parsed, blob)) return undefined;
  return parsed.key.export({ format: "jwk" }).x;
}

/**
 * The key that has signed the text in this namespace, as `KEYTYPE BASE64`.
 * @throws HsmError `ERR_INVALID_SIGNATURE`
 */
export function sshSigner(text: string, armoured: string, namespace: string): string {
  const base64 = armour.exec(armoured)?.[1]?.replaceAll("\n", "") ?? "";
  const bytes = Buffer.from(base64, "base64");
  // Auditors also verify with ssh-keygen, which is stricter than Node's decoder.
  if (armoured.length > maxSshSignatureLength || bytes.toString("base64") !== base64)
    throw malformed();
  const reader = new SshReader(bytes, malformed);
  if (!reader.fixed(6).equals(magic) || reader.uint32() !== 1) throw malformed();
  const blob = reader.string();
  const space = reader.text();
  const reserved = reader.text();
  const hash = reader.text();
  const signature = new SshReader(reader.string(), malformed);
  reader.end();
  if (reserved !== "" || (hash !== "sha256" && hash !== "sha512")) throw malformed();
  if (space !== namespace) throw invalid(`its namespace is not ${namespace}`);
  const key = parseKey(blob);
  const fields = [
    Buffer.from(space),
    Buffer.alloc(0),
    Buffer.from(hash),
    digestOf(hash, text, "buffer"),
  ];
  requireValid(key, signature, Buffer.concat([magic, ...fields.flatMap(prefixLength)]));
  return formatKey(key, blob);
}

function requireValid(
  { type, key, application }: SshKey,
  reader: SshReader,
  message: Buffer,
): void {
  const format = reader.text();
  if (format === webauthnFormat)
    throw invalid("webauthn-sk-ecdsa signatures are not supported: sign with ssh-keygen -Y sign");
  if (format !== type) throw malformed();
  const signature = reader.string();
  let signed = message;
  if (application !== undefined) {
    const flagsAndCounter = reader.fixed(5);
    // `ssh-keygen -Y verify` ignores this flag. Without it, malware could use a token that is merely plugged in.
    if ((flagsAndCounter.readUInt8() & userPresent) === 0) {
      throw invalid("the FIDO2 token was not touched: use a key without no-touch-required");
    }
    signed = Buffer.concat([sha256(application), flagsAndCounter, sha256(message)]);
  }
  reader.end();
  const isValid =
    key.asymmetricKeyType === "ed25519"
      ? verify(null, signed, key, signature)
      : verify("sha256", signed, { key, dsaEncoding: "ieee-p1363" }, toFixedWidth(signature));
  if (!isValid) throw invalid("it does not match the statement");
}

/** Converts ECDSA's r and s from two mpints (RFC 5656 §3.1.2). */
function toFixedWidth(signature: Buffer): Buffer {
  const reader = new SshReader(signature, malformed);
  const halves = [reader.string(), reader.string()].map((number) => {
    const digits = number[0] === 0 ? number.subarray(1) : number;
    if (digits.length > 32 || (number[0] ?? 0) >= 0x80) throw malformed();
    return Buffer.concat([Buffer.alloc(32 - digits.length), digits]);
  });
  reader.end();
  return Buffer.concat(halves);
}

function parseKey(blob: Buffer): SshKey {
  const reader = new SshReader(blob, malformed);
  const type = reader.text();
  if (!keyTypes.has(type))
    throw invalid("its key is not of type ed25519, ecdsa (256 bits), ed25519-sk or ecdsa-sk");
  const isEcdsa = type.includes("ecdsa");
  if (isEcdsa && reader.text() !== "nistp256") throw malformed();
  const point = reader.string();
  const application = type.startsWith("sk-") ? reader.string() : undefined;
  reader.end();
  if (isEcdsa ? point.length !== 65 || point[0] !== 4 : point.length !== 32) throw malformed();
  const jwk = isEcdsa
    ? ecdsaJwk(point.subarray(1))
    : { kty: "OKP", crv: "Ed25519", x: point.toString("base64url") };
  try {
    return { type, key: createPublicKey({ key: jwk, format: "jwk" }), application };
  } catch {
    throw invalid("its key is not a point of the curve");
  }
}

function formatKey({ type }: SshKey, blob: Buffer): string {
  return `${type} ${blob.toString("base64")}`;
}

function prefixLength(bytes: Buffer): Buffer[] {
  const length = Buffer.alloc(4);
  length.writeUInt32BE(bytes.length);
  return [length, bytes];
}

function invalid(reason: string): HsmError {
  return new HsmError("ERR_INVALID_SIGNATURE", `invalid SSH signature: ${reason}`);
}

function malformed(): HsmError {
  return invalid("it is damaged, or was not written by ssh-keygen -Y sign");
}
