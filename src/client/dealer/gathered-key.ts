/**
 * @module Reconstructs a key from its holders' shares, or from custodians' parts of a backup. Runs only in the
 * dealer process. Everything here is secret except the public one-time key.
 */
import { answerInfo, type ReleasedPart } from "../../keys/custodians/restore-request.js";
import type { BackupFile } from "../../keys/custodians/joint-backup.js";
import { canOpenFile, openFile, requireFilePart } from "../../keys/custodians/parts.js";
import { HsmError } from "../../base/errors.js";
import { openKey, schemeOf, type PublicRecord, type Scheme } from "../../scheme/index.js";
import type { EncryptedShare } from "../../streams/wire/deals.js";
import { createRecipientKey, encryptShare, type RecipientKey } from "../../streams/wire/sealing.js";

/** The whole private key, in its scheme's encoding. The receiver must erase it. */
export interface WholeKey {
  readonly scheme: Scheme;
  readonly whole: Uint8Array;
  /** For a key from a backup: the public key (DER, base64url) that the private key must match. */
  readonly publicKey?: string;
}

export class GatheredKey {
  readonly #oneTime: RecipientKey;
  /** By party number, or by zero-based custodian index. */
  readonly #secrets = new Map<number, Uint8Array>();
  #from: { readonly record: PublicRecord } | { readonly backup: BackupFile } | undefined;

  private constructor(oneTime: RecipientKey) {
    this.#oneTime = oneTime;
  }

  static async open(): Promise<GatheredKey> {
    return new GatheredKey(await createRecipientKey());
  }

  /** The public key, in base64url, to which shares and parts are encrypted. */
  get sealingKey(): string {
    return this.#oneTime.publicKey;
  }

  /** Re-encrypts a share to another one-time key. @throws HsmError `ERR_INVALID_KEY_SHARE` */
  async pass(sealed: EncryptedShare, sealingKey: string): Promise<EncryptedShare> {
    const { enc: _enc, ciphertext: _ciphertext, ...to } = sealed;
    const secret = await this.#oneTime.open(sealed);
    try {
      return await encryptShare({ ...to, sealingKey }, secret);
    } finally {
      secret.fill(0);
    }
  }

  /** @throws HsmError `ERR_INVALID_KEY_SHARE` unless it is that party's share */
  async takeShare(sealed: EncryptedShare, record: PublicRecord): Promise<void> {
    const secret = await this.#oneTime.open(sealed);
    if (!(await openKey(record).isShareOf(sealed.party, secret))) {
      secret.fill(0);
      throw new HsmError(
        "ERR_INVALID_KEY_SHARE",
        "the share does not match the key's public record",
      );
    }
    this.#secrets.set(sealed.party, secret);
    this.#from = { record };
  }

  /**
   * Returns whether the parts so far open the backup.
   * @throws HsmError `ERR_INVALID_KEY_SHARE` unless it is that custodian's part of the backup
   */
  async takePart(custodian: string, given: ReleasedPart, backup: BackupFile): Promise<boolean> {
    const index = backup.custodianKeys.indexOf(custodian);
    const part = await this.#oneTime.decrypt(given, answerInfo(given.wish, custodian));
    try {
      requireFilePart(backup, index, part);
    } catch (error) {
      part.fill(0);
      throw error;
    }
    this.#secrets.set(index, part);
    this.#from = { backup };
    return await canOpenFile(backup, this.#secrets);
  }

  /** Reconstructs the key, and erases the shares or parts with the one-time key. @throws HsmError */
  async join(): Promise<WholeKey> {
    const from = this.#from;
    try {
      if (from === undefined) throw new Error("the dealer has received no shares or backup parts");
      const name = "backup" in from ? from.backup : from.record;
      const scheme = schemeOf(name);
      if (scheme?.recover === undefined || scheme.deal === undefined) {
        throw new HsmError("ERR_UNSUPPORTED_MECHANISM", "keys of this scheme cannot be redealt");
      }
      if ("backup" in from) {
        const { backup } = from;
        return {
          scheme,
          whole: await openFile(backup, this.#secrets),
          publicKey: backup.publicKey,
        };
      }
      const { record } = from;
      const chosen = [...this.#secrets.values()].slice(0, record.threshold);
      return { scheme, whole: await scheme.recover(openKey(record), chosen) };
    } finally {
      // The process may live on for other keys.
      for (const secret of this.#secrets.values()) secret.fill(0);
      this.#secrets.clear();
      this.#oneTime.erase();
    }
  }
}
