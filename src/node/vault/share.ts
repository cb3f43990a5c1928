/** @module What the vault needs to know of a share's dealing, and a new share that is not stored yet. */
import { HsmError } from "../../base/errors.js";
import type { KeyRecord } from "../../keys/key-record.js";
import type { PartyKey } from "../../scheme/scheme.js";
import type { ShareBinding } from "./share-file.js";

/** This node's part in one dealing. All of it is public. */
export interface Holding {
  /** The hash of the dealing's proposal. */
  readonly hash: string;
  readonly binding: ShareBinding;
  /** The key as this dealing's parties see it. */
  readonly record: KeyRecord;
  key(): PartyKey;
}

/** A share that matches its dealing's public record. The caller decides whether the node keeps it, and then erases it. */
export interface NewShare {
  /** Stores the share durably. */
  save(): Promise<void>;
  /** Overwrites the copy in memory. */
  erase(): void;
}

/** Takes over a share that has passed `requireShareOf`. */
export type Admit = (of: Holding, share: Uint8Array) => NewShare;

/** Returns the share, or erases it. @throws HsmError `ERR_INVALID_KEY_SHARE` unless it is this party's share of the dealing */
export async function requireShareOf(of: Holding, share: Uint8Array): Promise<Uint8Array> {
  try {
    if (await of.key().isShareOf(of.binding.party, share)) return share;
    throw new HsmError("ERR_INVALID_KEY_SHARE", "the share does not match the key's public record");
  } catch (error) {
    share.fill(0);
    throw error;
  }
}

/** Lends a share to `use`, and erases it. */
export async function lend<T>(
  share: Uint8Array,
  use: (share: Uint8Array) => Promise<T>,
): Promise<T> {
  try {
    return await use(share);
  } finally {
    share.fill(0);
  }
}
