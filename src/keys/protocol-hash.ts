/** @module The labelled hash that binds the messages and proofs of joint dealings. docs/reference/formats.md calls it H. */
import { hash as digestOf } from "node:crypto";
import { fromHex } from "../base/util/encoding.js";

export function hashOf(label: string, ...values: readonly unknown[]): string {
  return digestOf("sha256", JSON.stringify([`thsm/v1 joint ${label}`, ...values]), "hex");
}

/** What a proof is bound to. */
export function contextOf(label: string, ...values: readonly unknown[]): Uint8Array {
  return fromHex(hashOf(label, ...values), "context");
}
