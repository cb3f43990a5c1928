/**
 * @module The IPC messages between the dealer process and its parent. The whole private key exists only in the
 * child. The only unencrypted secret in these messages is the passphrase of a key file.
 */
import type { BackupSubject } from "../../keys/custodians/backup.js";
import type { ReleasedPart } from "../../keys/custodians/restore-request.js";
import type { HsmErrorCode } from "../../base/errors.js";
import type { CustodianSet } from "../../keys/key-record.js";
import type { PublicRecord, SchemeName } from "../../scheme/index.js";
import type { EncryptedShare } from "../../streams/wire/deals.js";
import type { Addressee } from "../../streams/wire/sealing.js";
import type { ForeignKey, KeyFileOptions } from "../import/read-key.js";

/** The descriptor on which the child reads the key file. */
export const keyFileDescriptor = 4;

/** A private key file to write. */
export interface PrivateFile {
  readonly path: string;
  /** The DNSSEC algorithm. */
  readonly algorithm: number;
  /** From when the key is published and active, as YYYYMMDDHHmmSS. */
  readonly since: string;
}

export type ToDealer =
  | ({ readonly op: "prepare"; readonly size: number } & SchemeName)
  /** Reads the key file that the child was started with. */
  | { readonly op: "read"; readonly options: KeyFileOptions }
  | { readonly op: "deal"; readonly parties: number; readonly threshold: number }
  | { readonly op: "seal"; readonly to: Addressee }
  /** Encrypts the dealt key for custodians. */
  | {
      readonly op: "back-up";
      readonly subject: Omit<BackupSubject, "publicKey">;
      readonly custodianSet: CustodianSet;
    }
  /** Starts a reconstruction: creates the one-time key to which shares and backup parts are encrypted. */
  | { readonly op: "create-one-time-key"; readonly key: string }
  /** Re-encrypts a holder's share for another dealer process. */
  | { readonly op: "re-encrypt"; readonly sealed: EncryptedShare; readonly sealingKey: string }
  /** A holder's share, and the public record that it must match. */
  | { readonly op: "take"; readonly sealed: EncryptedShare; readonly record: PublicRecord }
  /** A custodian's part of a backup. */
  | {
      readonly op: "take-part";
      readonly key: string;
      /** The custodian's public keys. */
      readonly custodian: string;
      readonly given: ReleasedPart;
      readonly backup: Uint8Array;
    }
  /** Reconstructs the key from the accepted shares or parts. The next `deal` deals it. */
  | { readonly op: "reconstruct"; readonly key: string }
  /** Reconstructs the key from the accepted parts of a backup, and writes it to files instead of dealing it. */
  | { readonly op: "export"; readonly key: string; readonly files: readonly PrivateFile[] }
  /** Drops the shares of the last `deal`. */
  | { readonly op: "forget" };

export type FromDealer =
  /** One of the two RSA primes has been found. */
  | { readonly op: "prime-found" }
  /** `key` is absent if the file needs a passphrase. */
  | { readonly op: "read"; readonly key?: ForeignKey }
  | { readonly op: "dealt"; readonly record: PublicRecord }
  | { readonly op: "sealed"; readonly sealed: EncryptedShare }
  /** The party's one-time key is invalid. */
  | { readonly op: "unsealable"; readonly sealingKey: string }
  /** The encrypted backup file. */
  | { readonly op: "backed-up"; readonly file: Uint8Array }
  | { readonly op: "joined"; readonly key: string }
  | { readonly op: "exported"; readonly key: string }
  | {
      readonly op: "passed";
      readonly key: string;
      readonly party: number;
      readonly sealed?: EncryptedShare;
      /** Why the share cannot be decrypted. */
      readonly fault?: string;
    }
  | { readonly op: "listening"; readonly key: string; readonly sealingKey: string }
  | {
      readonly op: "taken";
      readonly key: string;
      /** The party's number, or the custodian's keys. */
      readonly by: string;
      /** Undefined if the share or part is valid. */
      readonly fault: string | undefined;
      /** The parts so far open the backup. */
      readonly isEnough?: boolean;
    }
  | { readonly op: "failed"; readonly code: HsmErrorCode; readonly message: string };
