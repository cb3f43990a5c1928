/** @module Header blocks that the library would not write, but that any login can send. */
import { headers, type MsgHdrs } from "nats";

/** Publishes exactly these bytes as the header block. */
export function rawHeaders(block: string | Uint8Array): MsgHdrs {
  return Object.assign(headers(), { encode: () => Buffer.from(block) });
}
