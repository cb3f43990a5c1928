/**
 * @module The IPC messages between the dealer process and its parent. The whole private key exists only in the
 * child. The only unencrypted secret in these messages is the passphrase of a key file.
 */
import type { HsmErrorCode } from "../../base/errors.js";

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

/** A call of one of the child's operations. */
export interface ToDealer<Operation> {
  readonly id: number;
  readonly op: Operation;
  readonly args: readonly unknown[];
}

/** The answer to the call with this `id`, or the news that one of the two RSA primes has been found. */
export type FromDealer<Result = unknown> =
  | { readonly id: number; readonly result: Result }
  | { readonly id: number; readonly code: HsmErrorCode; readonly message: string }
  | { readonly id: "prime-found" };
