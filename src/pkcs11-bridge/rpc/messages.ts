/** @module The envelope of the protocol: hello, welcome, request and reply. */
import { HsmError } from "../../base/errors.js";
import { Reader, Writer } from "./codec.js";

export const protocolVersion = 2;
/** Feature bits of the daemon. A module of release 0.6.0 needs those of `always`. */
const always = 0x15f;
const imports = 32;
/** A feature of the module. */
const errorReasons = 1;
/** Only the daemon knows this: its listen() makes it the socket's peer, in place of the service manager. */
export const activated = 128;
export const magic: Buffer = Buffer.from("thsm-p11", "ascii");
const maxProgramBytes = 64;

/** The first frame from a module. `application` is secret, because it grants the use of a login. */
export interface Hello {
  readonly version: number;
  /** 32 hex digits. */
  readonly application: string;
  readonly pid: number;
  readonly program: string;
  /** The module logs the reason in an error reply. */
  readonly readsReasons?: boolean;
}

export const welcomes = { welcome: 0, version: 1, busy: 2, refused: 3 } as const;
export type Welcome = keyof typeof welcomes;

export interface Request {
  readonly id: number;
  readonly op: number;
  /** How long the module waits for the answer. */
  readonly timeoutMs: number;
  readonly body: Uint8Array;
}

/** `working` is a keepalive before the final reply. `retry` asks the module to resend later. */
export const replyKinds = { final: 0, working: 1, retry: 2 } as const;
export type ReplyKind = keyof typeof replyKinds;

const emptyBody: Uint8Array = new Uint8Array(0);

/** For another protocol version, reads only the version. @throws HsmError `ERR_INVALID_MESSAGE` */
export function parseHello(payload: Uint8Array): Hello {
  const reader = new Reader(payload);
  if (!reader.fixed(magic.length).equals(magic)) {
    throw new HsmError(
      "ERR_INVALID_MESSAGE",
      "the first message is not a hello of the module's protocol",
    );
  }
  const version = reader.u16();
  if (version !== protocolVersion) return { version, application: "", pid: 0, program: "" };
  const readsReasons = (reader.u32() & errorReasons) !== 0;
  const application = reader.fixed(16).toString("hex");
  const pid = reader.u32();
  const program = reader.bytes();
  reader.end();
  if (program.length > maxProgramBytes) {
    throw new HsmError("ERR_INVALID_MESSAGE", "program name too long");
  }
  // The peer controls the name, so keep it printable for the logs and the audit log.
  const name = program.toString("latin1").replace(/[^!-~]/g, "?");
  return { version, application, pid, program: name, ...(readsReasons ? { readsReasons } : {}) };
}

/** The daemon's reply to a hello. */
export function encodeWelcome(welcome: Welcome, allowImport = false, isActivated = false): Buffer {
  const features = always | (allowImport ? imports : 0) | (isActivated ? activated : 0);
  const writer = new Writer().fixed(magic).u16(protocolVersion).u32(features);
  return writer.u8(welcomes[welcome]).finish();
}

/** @throws HsmError `ERR_INVALID_MESSAGE` */
export function parseRequest(payload: Uint8Array): Request {
  const reader = new Reader(payload);
  const [id, op, timeoutMs] = [reader.u32(), reader.u8(), reader.u32()];
  return { id, op, timeoutMs, body: payload.subarray(9) };
}

export function encodeReply(
  id: number,
  kind: ReplyKind,
  code: number,
  body: Uint8Array = emptyBody,
): Buffer {
  const reply = Buffer.allocUnsafe(9 + body.length);
  reply.writeUInt32BE(id);
  reply.writeUInt8(replyKinds[kind], 4);
  reply.writeUInt32BE(code, 5);
  reply.set(body, 9);
  return reply;
}
