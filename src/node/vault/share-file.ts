/**
 * @module The bytes of a share's file: AES-256-GCM under a key that is derived from the node's secret. A file that is
 * swapped for that of another key or dealing fails to decrypt. The caller erases every result, because the secret
 * outlives the shares.
 */
import { hkdfSync, randomBytes } from "node:crypto";
import { joinSecrets } from "../../base/native/secrets.js";
import { decrypt, encrypt, tagLength } from "../../base/native/symmetric.js";

/** What a stored share belongs to. All of it is authenticated. */
export interface ShareBinding {
  readonly key: string;
  readonly epoch: number;
  readonly party: number;
  /** Hash of the `proposed` event. */
  readonly proposal: string;
}

/** The file of a key's first dealing is named by the key id alone. Later ones add the proposal's hash. */
export const shareFileName: RegExp = /^([0-9a-f]{32})(?:-([0-9a-f]{64}))?\.share$/;

/** A file is magic ‖ salt ‖ nonce ‖ ciphertext ‖ tag. In format 1, the plaintext is the share. */
const direct = Buffer.from("THSMKS\0\x01", "latin1");
/** The start of a share file in format 2, whose content is a file key followed by a file of format 1 that was written under an earlier secret. */
const wrapped = Buffer.from("THSMKS\0\x02", "latin1");
const keyLength = 32;
const saltEnd = direct.length + 16;
const headerLength = saltEnd + 12;

export function isShareFile(file: Uint8Array): boolean {
  return file.length >= headerLength + tagLength && (has(file, direct) || has(file, wrapped));
}

export function encryptShareFile(
  secret: Uint8Array,
  binding: ShareBinding,
  share: Uint8Array,
): Uint8Array {
  return encryptedFile(direct, secret, binding.key, associatedData(binding), share);
}

/** @throws Error if the file is damaged, or belongs to another key, dealing or secret */
export function openShareFile(
  secret: Uint8Array,
  binding: ShareBinding,
  file: Uint8Array,
): Uint8Array {
  const content = keyAndFile(secret, binding.key, file);
  try {
    return opened(
      content.subarray(0, keyLength),
      associatedData(binding),
      content.subarray(keyLength),
    );
  } finally {
    content.fill(0);
  }
}

/**
 * The same share for the secret `next`. This does not decrypt the share, so it needs no binding, and also keeps a share
 * whose dealing the node has no record of.
 * @throws Error for a file of format 2 that is damaged
 */
export function rewrapShareFile(
  secret: Uint8Array,
  next: Uint8Array,
  key: string,
  file: Uint8Array,
): Uint8Array {
  const content = keyAndFile(secret, key, file);
  try {
    return encryptedFile(wrapped, next, key, wrapped, content);
  } finally {
    content.fill(0);
  }
}

/** The plaintext of format 2, from a file of either format. */
function keyAndFile(secret: Uint8Array, key: string, file: Uint8Array): Uint8Array {
  const fileKey = deriveFileKey(secret, key, file);
  try {
    return has(file, wrapped) ? opened(fileKey, wrapped, file) : joinSecrets([fileKey, file]);
  } finally {
    fileKey.fill(0);
  }
}

function encryptedFile(
  magic: Buffer,
  secret: Uint8Array,
  key: string,
  associated: Uint8Array,
  plain: Uint8Array,
): Uint8Array {
  const salt = randomBytes(saltEnd - magic.length);
  const nonce = randomBytes(headerLength - saltEnd);
  const header = Buffer.concat([magic, salt, nonce]);
  const fileKey = deriveFileKey(secret, key, header);
  const ciphertext = encrypt({ key: fileKey, nonce, associated }, plain);
  const file = joinSecrets([header, ciphertext]);
  for (const used of [fileKey, ciphertext]) used.fill(0);
  return file;
}

function opened(key: Uint8Array, associated: Uint8Array, file: Uint8Array): Uint8Array {
  const nonce = file.subarray(saltEnd, headerLength);
  return decrypt({ key, nonce, associated }, file.subarray(headerLength));
}

function deriveFileKey(secret: Uint8Array, key: string, header: Uint8Array): Uint8Array {
  const salt = header.subarray(direct.length, saltEnd);
  return Buffer.from(hkdfSync("sha256", secret, salt, `thsm/v1 key share\0${key}`, keyLength));
}

function associatedData({ key, epoch, party, proposal }: ShareBinding): Buffer {
  return Buffer.from(["thsm/v1 key share", key, epoch, party, proposal].join("\0"), "utf8");
}

function has(file: Uint8Array, magic: Buffer): boolean {
  return magic.equals(file.subarray(0, magic.length));
}
