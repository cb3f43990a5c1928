/**
 * @module In the dealing process: a key that is being put together, out of its holders' shares or out of custodians' parts
 * of a backup. All of it is secret but for the one-time key's public half.
 */
import { answerInfo, type GivenPart } from "../../custodians/restore-request.js";
import { openBackup, requirePart, type Backup } from "../../custodians/backup.js";
import { HsmError } from "../../errors.js";
import { openKey, schemeOf, type PublicRecord, type Scheme } from "../../scheme/index.js";
import type { SealedShare } from "../../streams/deals.js";
import { createSealingKey, sealShare, type SealingKey } from "../../streams/sealing.js";

/** The whole private key, as this scheme deals it. Whoever has it erases it. */
export interface WholeKey {
  readonly scheme: Scheme;
  readonly whole: Uint8Array;
  /** Of a backup's key, the DER of its public half: what is dealt must have the same. */
  readonly publicKey?: string;
}

export class GatheredKey {
  readonly #oneTime: SealingKey;
  /** By party, or by custodian from 1 on. */
  readonly #secrets = new Map<number, Uint8Array>();
  #from: { readonly record: PublicRecord } | { readonly backup: Backup } | undefined;

  private constructor(oneTime: SealingKey) {
    this.#oneTime = oneTime;
  }

  static async open(): Promise<GatheredKey> {
    return new GatheredKey(await createSealingKey());
  }

  /** Shares and parts are sealed to it: base64url. */
  get sealingKey(): string {
    return this.#oneTime.publicKey;
  }

  /** The same share for another one-time key. @throws HsmError `ERR_INVALID_KEY_SHARE` */
  async pass(sealed: SealedShare, sealingKey: string): Promise<SealedShare> {
    const { enc: _enc, ciphertext: _ciphertext, ...to } = sealed;
    const secret = await this.#oneTime.open(sealed);
    try {
      return await sealShare({ ...to, sealingKey }, secret);
    } finally {
      secret.fill(0);
    }
  }

  /** @throws HsmError `ERR_INVALID_KEY_SHARE` for what is not that party's share */
  async takeShare(sealed: SealedShare, record: PublicRecord): Promise<void> {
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

  /** @throws HsmError `ERR_INVALID_KEY_SHARE` for what is not that custodian's part of the backup */
  async takePart(custodian: string, given: GivenPart, backup: Backup): Promise<void> {
    const index = backup.custodianKeys.indexOf(custodian);
    const part = await this.#oneTime.openSealed(given, answerInfo(given.wish, custodian));
    try {
      requirePart(backup, index, part);
    } catch (error) {
      part.fill(0);
      throw error;
    }
    this.#secrets.set(index + 1, part);
    this.#from = { backup };
  }

  /** Puts it together, and erases what it was made of. @throws HsmError */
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
        const parts = new Map([...this.#secrets].map(([at, part]) => [at - 1, part]));
        return { scheme, whole: openBackup(backup, parts), publicKey: backup.publicKey };
      }
      const { record } = from;
      const chosen = [...this.#secrets.values()].slice(0, record.threshold);
      return { scheme, whole: await scheme.recover(openKey(record), chosen) };
    } finally {
      // This process may go on with other keys.
      for (const secret of this.#secrets.values()) secret.fill(0);
      this.#secrets.clear();
    }
  }
}
