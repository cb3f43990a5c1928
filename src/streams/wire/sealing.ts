/**
 * @module Encrypts key shares with HPKE (RFC 9180, base mode, X25519, HKDF-SHA256, AES-256-GCM). The recipient's
 * key serves one dealing and exists only in memory, so ciphertexts left in the work queue or its backups cannot
 * be opened later. A custodian's part of a backup is encrypted the same way, but to a long-term key.
 */
import { HsmError } from "../../base/errors.js";
import { fromBase64url, toBase64url } from "../../base/util/encoding.js";
import { HpkeKey, hpkeEncrypt } from "../../base/native/hpke.js";
import { shareInfo, type EncryptedShare } from "./deals.js";
import { formatVersion } from "./fields.js";

/** The recipient and the dealing to which an encrypted share is bound. */
export type Addressee = Pick<
  EncryptedShare,
  "key" | "epoch" | "client" | "node" | "party" | "proposal" | "sealingKey"
>;

/** HPKE's encapsulated key, and the ciphertext; base64url. */
export type HpkeCiphertext = Pick<EncryptedShare, "enc" | "ciphertext">;

/** A receiver's key. The secret half never leaves this object. */
export interface RecipientKey {
  /** base64url of 32 bytes, for the `ready` event. */
  readonly publicKey: string;
  /**
   * The plaintext share, which the caller erases.
   * @throws HsmError `ERR_INVALID_KEY_SHARE` when it was not encrypted for this dealing and key
   */
  open(encrypted: EncryptedShare): Promise<Uint8Array>;
  /**
   * Opens data that was encrypted to this key with the same `info`.
   * @throws HsmError `ERR_INVALID_KEY_SHARE`
   */
  decrypt(encrypted: HpkeCiphertext, info: Uint8Array): Promise<Uint8Array>;
  /** Overwrites the secret half. Nothing that was encrypted to it opens afterwards. */
  erase(): void;
}

/** Generates a key, or derives it from a secret `seed` of at least 32 bytes, which the caller erases. */
export async function createRecipientKey(seed?: Uint8Array): Promise<RecipientKey> {
  const pair = await HpkeKey.create(seed);
  const publicKey = toBase64url(pair.key);
  const decrypt = async (
    { enc, ciphertext }: HpkeCiphertext,
    info: Uint8Array,
  ): Promise<Uint8Array> => {
    try {
      return await pair.open(
        fromBase64url(enc, "enc"),
        info,
        fromBase64url(ciphertext, "ciphertext"),
      );
    } catch (cause) {
      throw new HsmError("ERR_INVALID_KEY_SHARE", "cannot decrypt the sealed share", { cause });
    }
  };
  return {
    publicKey,
    async open(encrypted) {
      if (encrypted.sealingKey !== publicKey) {
        throw new HsmError("ERR_INVALID_KEY_SHARE", "the share is sealed to another one-time key");
      }
      return await decrypt(encrypted, shareInfo(encrypted));
    },
    decrypt,
    erase: () => pair.erase(),
  };
}

/** Encrypts a serialized key share to a node's one-time key. `share` is secret; the caller erases it. */
export async function encryptShare(to: Addressee, share: Uint8Array): Promise<EncryptedShare> {
  return {
    version: formatVersion,
    ...to,
    ...(await encryptTo(to.sealingKey, shareInfo(to), share)),
  };
}

/** Encrypts any secret, and binds it to `info`. */
export async function encryptTo(
  sealingKey: string,
  info: Uint8Array,
  secret: Uint8Array,
): Promise<HpkeCiphertext> {
  const { enc, ciphertext } = await hpkeEncrypt(
    fromBase64url(sealingKey, "sealingKey"),
    info,
    secret,
  );
  return { enc: toBase64url(enc), ciphertext: toBase64url(ciphertext) };
}
