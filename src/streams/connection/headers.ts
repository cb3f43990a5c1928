/**
 * @module Header blocks as bytes. The server stores and forwards whatever block a login sends. The library's decoder
 * throws on some blocks and takes quadratic time on others, so this one replaces it.
 */
import { MsgHdrsImpl, type MsgHdrs } from "nats";
import { HsmError } from "../../base/errors.js";
import { signatureHeader, type SignedMessage } from "../wire/envelope.js";

const utf8 = new TextDecoder();
const lineEnd = "\r\n";

class ReceivedHeaders extends MsgHdrsImpl {
  /** The sender did not end its last line. */
  isUnterminated = false;
}

/**
 * Never throws. It accepts exactly the lines that the library accepts, because released members decode with that. A
 * block with any other line loses its signature, and keeps the server's headers: the message is junk at its position.
 */
export function decodeHeaders(block: Uint8Array): MsgHdrs {
  // For a direct get, the server replaces the last two bytes with its own headers. Every delivery is read in that way.
  const lines = utf8.decode(block.subarray(0, -lineEnd.length)).split(lineEnd);
  const rest = lines.pop() ?? "";
  if (rest !== "") lines.push(`${rest}Nats-Stream: ?`);
  const status = (lines.shift() ?? "").replace("NATS/1.0", "").trim();
  const code = Number.parseInt(status, 10) || 0;
  const decoded = new ReceivedHeaders(code, status.replace(String(code), "").trim());
  decoded.isUnterminated = rest !== "";
  let isMalformed = false;
  for (const line of lines) {
    const colon = line.indexOf(":");
    if (colon < 0) continue;
    const name = line.slice(0, colon);
    const value = line.slice(colon + 1).trim();
    const values = decoded.headers.get(name);
    if (/[^!-~]/.test(name) || /[\r\n]/.test(value)) isMalformed = true;
    else if (values === undefined) decoded.headers.set(name, [value]);
    else values.push(value);
  }
  if (isMalformed) decoded.headers.delete(signatureHeader);
  return decoded;
}

/** Whether a direct get of this delivered message would fail to name the stream, and so find junk. */
export function hidesStream(headers: MsgHdrs | undefined, stream: string): boolean {
  const isUnterminated = headers instanceof ReceivedHeaders && headers.isUnterminated;
  return isUnterminated && headers.last("Nats-Stream") !== stream;
}

/**
 * Headers with only the signature, in at most `maxBytes` bytes if possible. A sender can reach a stream's size
 * limit with a minimal header block, and a recovery that republishes its message must then use one too.
 */
export function signatureHeaders(signature: string, maxBytes: number): MsgHdrs {
  const usual = new MsgHdrsImpl();
  usual.set(signatureHeader, signature);
  if (usual.encode().length <= maxBytes) return usual;
  const shortest = Buffer.from(`\r\n${signatureHeader}:${signature}\r\n\r\n`);
  return Object.assign(usual, { encode: () => shortest });
}

/**
 * The headers for publishing a message. JetStream uses the id to drop duplicates. Each `renewal` gives a new
 * id, for a server that has lost the message but still treats it as a duplicate.
 */
export function messageHeaders(message: SignedMessage, renewal = 0): MsgHdrs {
  const h = new SentHeaders();
  // A line break would end the header.
  h.headers.set(signatureHeader, [MsgHdrsImpl.validHeaderValue(message.signature)]);
  if (message.stream !== "") {
    const id = Buffer.from(message.hash, "hex").toString("base64url");
    h.headers.set("Nats-Msg-Id", [renewal === 0 ? id : `${id}.${renewal}`]);
  }
  return h;
}

/** The library would allocate memory outside the heap for each block. */
class SentHeaders extends MsgHdrsImpl {
  override encode(): Uint8Array {
    return Buffer.from(this.toString());
  }
}

/** The signature among received headers. @throws HsmError `ERR_INVALID_SIGNATURE` without one. */
export function signatureOf(h: MsgHdrs | undefined): string {
  const values = h?.values(signatureHeader) ?? [];
  const [signature] = values;
  if (signature === undefined || values.length !== 1) {
    throw new HsmError(
      "ERR_INVALID_SIGNATURE",
      `expected one ${signatureHeader} header, got ${values.length}`,
    );
  }
  return signature;
}
