/**
 * @module THSM_DEAL carries encrypted shares from the dealer to one node, on `thsm.v1.deal.<node>.<keyid>`. It is
 * a work queue, so a share is removed once the node has acknowledged it.
 */
import { Matches, MaxLength } from "../../base/validation/validators.js";
import {
  canonical,
  formatVersion,
  IsCount,
  IsKeyId,
  IsMessageHash,
  IsName,
  IsParty,
  IsVersion,
  IsX25519Key,
} from "./fields.js";

/** A key share, HPKE-encrypted (RFC 9180) to the one-time key of the node's `ready`. */
export class EncryptedShare {
  @IsVersion() readonly version: number = formatVersion;
  @IsKeyId() readonly key!: string;
  @IsCount() readonly epoch!: number;
  @IsName() readonly client!: string;
  @IsName() readonly node!: string;
  @IsParty() readonly party!: number;
  /** Hash of the dealing. For a released share or a sub-share, hash of the request, or the view of a joint dealing. */
  @IsMessageHash() readonly proposal!: string;
  /** The one-time key it is encrypted to, base64url. */
  @IsX25519Key() readonly sealingKey!: string;
  /** HPKE's encapsulated key, base64url. */
  @IsX25519Key() readonly enc!: string;
  /** base64url. */
  @Matches(canonical) @MaxLength(65536) readonly ciphertext!: string;
}

/** HPKE's `info`: binds an encrypted share to its dealing and its receiver. Public. */
export function shareInfo(
  share: Pick<EncryptedShare, "key" | "epoch" | "node" | "party" | "proposal">,
): Uint8Array {
  const { key, epoch, node, party, proposal } = share;
  return Buffer.from(
    ["thsm/v1 deal", key, String(epoch), node, String(party), proposal].join("\0"),
    "utf8",
  );
}
