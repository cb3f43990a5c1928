/** @module Private keys in PKCS #1, PKCS #8, SEC 1 and PKCS #12. OpenSSL decrypts them. Runs only in the dealer process. */
import {
  createPrivateKey,
  createPublicKey,
  X509Certificate,
  type KeyObject,
  type PrivateKeyInput,
} from "node:crypto";
import { codeOf, hasCode } from "../../base/errors.js";
import { childAt, hexOf, parseElement, tags, type Element } from "./der.js";
import { damaged, legacyCipher, onlyPublic, unsupported, wrongPassphrase } from "./key-refusals.js";
import { isPkcs12, pkcs8In } from "./pkcs12.js";
import { keyOfObject, requireKey, type KeyInFile } from "./private-key.js";

/** rsaEncryption, id-ecPublicKey and id-Ed25519. */
const supportedOids = ["2a864886f70d010101", "2a8648ce3d0201", "2b6570"];
/** `publicKey` of RFC 5958, as a primitive and as a constructed element. */
const publicKeyTags = [0x81, 0xa1];

/** Undefined if the key is encrypted and there is no passphrase. @throws HsmError */
export function asn1Key(
  file: Element,
  passphrase: Uint8Array | undefined,
  container: Parameters<typeof legacyCipher>[0],
): KeyInFile | undefined {
  if (isPkcs12(file)) return pkcs12Key(file, passphrase);
  if (!isEncryptedPkcs8(file)) return plainKey(file);
  if (passphrase === undefined) return undefined;
  return decryptedKey({ key: file.encoded, format: "der", type: "pkcs8" }, passphrase, container);
}

/** @throws HsmError `ERR_WRONG_PIN`, or what is wrong with the cipher or the key */
export function decryptedKey(
  input: PrivateKeyInput,
  passphrase: Uint8Array,
  container: Parameters<typeof legacyCipher>[0],
): KeyInFile {
  const secret = Buffer.from(passphrase);
  let key: KeyObject;
  try {
    key = createPrivateKey({ ...input, passphrase: secret });
  } catch (error) {
    // A wrong passphrase sometimes gives valid padding, and then ERR_OSSL_UNSUPPORTED from the decoder.
    const code = codeOf(error);
    throw code === "ERR_OSSL_EVP_UNSUPPORTED" ? legacyCipher(container) : wrongPassphrase();
  } finally {
    secret.fill(0);
  }
  return keyOfObject(key);
}

function pkcs12Key(file: Element, passphrase: Uint8Array | undefined): KeyInFile | undefined {
  // Many of these files have an empty passphrase, for which nobody should be asked.
  const tried = passphrase ?? new Uint8Array();
  let pkcs8: Buffer | undefined;
  try {
    pkcs8 = pkcs8In(file, tried);
    const key = parseElement(pkcs8);
    if (key === undefined || isPkcs12(key)) throw damaged("its PKCS #12 key bag has no key");
    return asn1Key(key, tried, "PKCS #12");
  } catch (error) {
    const isLocked = hasCode(error, "ERR_WRONG_PIN");
    if (isLocked && passphrase === undefined) return undefined;
    throw error;
  } finally {
    pkcs8?.fill(0);
  }
}

function isEncryptedPkcs8(file: Element): boolean {
  return childAt(file, 0, 0)?.tag === tags.oid && childAt(file, 1)?.tag === tags.octets;
}

function plainKey(file: Element): KeyInFile {
  const algorithm = hexOf(childAt(file, 1, 0), tags.oid);
  const isPkcs8 = algorithm !== undefined && childAt(file, 2)?.tag === tags.octets;
  if (isPkcs8 && hexOf(childAt(file, 0), tags.integer) === "01") return version2Key(file);
  for (const type of ["pkcs8", "pkcs1", "sec1"] as const) {
    const key = attempt(() => createPrivateKey({ key: file.encoded, format: "der", type }));
    if (key !== undefined) return keyOfObject(key);
  }
  if (isPkcs8 && !supportedOids.includes(algorithm)) throw unsupported("of this PKCS #8 algorithm");
  if (attempt(() => new X509Certificate(file.encoded))) throw onlyPublic("a certificate");
  for (const type of ["spki", "pkcs1"] as const) {
    const key = attempt(() => createPublicKey({ key: file.encoded, format: "der", type }));
    if (key !== undefined) throw onlyPublic("a public key");
  }
  throw damaged("OpenSSL cannot parse it");
}

/** Version 2 of PKCS #8 (RFC 5958) adds the public key. It is checked here, and OpenSSL reads the rest as version 1. */
function version2Key({ children }: Element): KeyInFile {
  const fields = children.slice(1, 3).map(({ encoded }) => encoded);
  // SEQUENCE with a length of four bytes, and version 1.
  const version1 = Buffer.concat([Buffer.from("308400000000020100", "hex"), ...fields]);
  version1.writeUInt32BE(version1.length - 6, 2);
  try {
    const key = plainKey(requireKey(parseElement(version1)));
    const stated = children.find(({ tag }) => publicKeyTags.includes(tag))?.content;
    // Other keys contain values by which they have been checked already.
    const isMatch =
      key.kind !== "ed25519" || stated === undefined || stated.subarray(-32).equals(key.publicKey);
    return requireKey(isMatch ? key : undefined);
  } finally {
    version1.fill(0);
  }
}

function attempt<T>(parse: () => T): T | undefined {
  try {
    return parse();
  } catch {
    return undefined;
  }
}
