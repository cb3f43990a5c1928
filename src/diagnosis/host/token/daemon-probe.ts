/**
 * A client of a running daemon that behaves like the PKCS#11 module (docs/reference/pkcs11-protocol.md).
 *
 * @module
 */
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { HsmError } from "../../../errors.js";

/** The PKCS#11 return values that the doctor tells apart. */
export const ckr = { OK: 0, PIN_INCORRECT: 0xa0, PIN_LOCKED: 0xa4 } as const;

const protocolVersion = 2;
const ops = { login: 1, keys: 4, pinState: 15 } as const;
const welcomes = { welcome: 0, busy: 2, refused: 3 } as const;
const activated = 128;
const stillWorking = 1;
/** A reply's id, kind and return value. */
const replyHeadBytes = 9;
const magic = Buffer.from("thsm-p11", "ascii");
/** systemd may have to start the daemon first, and a login after wrong PINs is delayed by up to 8 s. */
const responseTimeoutMs = 20_000;
const callMs = 15_000;
const maxReplyBytes = 16 << 20;

export class DaemonProbe {
  readonly #socket: Socket;
  readonly #frames: AsyncGenerator<Buffer>;
  #calls = 0;
  #features = 0;

  private constructor(socket: Socket) {
    this.#socket = socket;
    this.#frames = framesOf(socket);
  }

  /**
   * @throws HsmError `ERR_REFUSED_BY_POLICY` if the daemon does not admit this user, `ERR_DEADLINE`,
   * `ERR_INVALID_MESSAGE`, `ERR_CONFLICT`; and the system's error if the socket cannot be opened
   */
  static async connect(path: string, waitMs: number = responseTimeoutMs): Promise<DaemonProbe> {
    const socket = connect(path);
    socket.on("error", () => undefined);
    try {
      await once(socket, "connect");
      const probe = new DaemonProbe(socket);
      const version = integer(protocolVersion, 2);
      const features = integer(0, 4);
      const caller = [randomBytes(16), integer(process.pid, 4), ...string("thsm-doctor")];
      probe.#send([magic, version, features, ...caller]);
      const welcome = await probe.#next(AbortSignal.timeout(waitMs), waitMs);
      requireWelcome(welcome);
      probe.#features = welcome.readUInt32BE(magic.length + 2);
      return probe;
    } catch (error) {
      socket.destroy();
      throw error;
    }
  }

  /** Whether systemd opened the socket. */
  get isActivated(): boolean {
    return (this.#features & activated) !== 0;
  }

  /** Returns the PKCS#11 return value. */
  async listKeys(token: string): Promise<number> {
    // Selecting by a handle that no object has saves the daemon from listing every key.
    const selector = [integer(3, 1), Buffer.alloc(8)];
    const request = [...string(token), Buffer.alloc(16), integer(0, 4), ...selector];
    return (await this.#call(ops.keys, request)).code;
  }

  /** Returns the number of PIN attempts left, or 0 if the daemon cannot determine it. */
  async attemptsLeft(token: string): Promise<number> {
    const { code, body } = await this.#call(ops.pinState, string(token));
    return code === ckr.OK ? body.readUInt32BE(4) : 0;
  }

  /** Returns the PKCS#11 return value. The login ends with the connection. */
  async logIn(token: string, pin: string): Promise<number> {
    const secret = string(pin);
    const { code, body } = await this.#call(ops.login, [...string(token), ...secret]);
    for (const bytes of [body, ...secret]) bytes.fill(0);
    return code;
  }

  close(): void {
    this.#socket.destroy();
  }

  #send(parts: readonly Buffer[]): void {
    const length = parts.reduce((sum, part) => sum + part.length, 0);
    const frame = Buffer.concat([integer(length, 4), ...parts]);
    this.#socket.write(frame, () => frame.fill(0));
  }

  async #call(op: number, body: readonly Buffer[]): Promise<{ code: number; body: Buffer }> {
    this.#send([integer(++this.#calls, 4), integer(op, 1), integer(callMs, 4), ...body]);
    for (const signal = AbortSignal.timeout(responseTimeoutMs); ;) {
      const reply = await this.#next(signal);
      if (reply.readUInt8(4) === stillWorking) continue;
      return { code: reply.readUInt32BE(5), body: reply.subarray(replyHeadBytes) };
    }
  }

  async #next(deadline: AbortSignal, waitMs: number = responseTimeoutMs): Promise<Buffer> {
    const late = (): void => {
      const text = `the daemon did not answer within ${waitMs / 1000} s`;
      this.#socket.destroy(new HsmError("ERR_DEADLINE", text));
    };
    deadline.addEventListener("abort", late);
    try {
      const { value, done } = await this.#frames.next();
      if (done !== true) return value;
      const text =
        "the connection was closed without an answer: the daemon has exited, or has reached maxConnections";
      throw new HsmError("ERR_CONFLICT", text);
    } finally {
      deadline.removeEventListener("abort", late);
    }
  }
}

function integer(value: number, size: number): Buffer {
  const bytes = Buffer.alloc(size);
  bytes.writeUIntBE(value, 0, size);
  return bytes;
}

function string(text: string): Buffer[] {
  return [integer(Buffer.byteLength(text), 2), Buffer.from(text)];
}

function foreignProtocolError(): HsmError {
  return new HsmError("ERR_INVALID_MESSAGE", "another program listens on this socket");
}

async function* framesOf(socket: Socket): AsyncGenerator<Buffer> {
  let rest = Buffer.alloc(0);
  for await (const chunk of socket as AsyncIterable<Buffer>) {
    rest = Buffer.concat([rest, chunk]);
    chunk.fill(0);
    while (rest.length >= 4) {
      const end = 4 + rest.readUInt32BE();
      if (end > maxReplyBytes) throw foreignProtocolError();
      if (rest.length < end) break;
      yield rest.subarray(4, end);
      rest = rest.subarray(end);
    }
  }
}

/** The magic is followed by two bytes of version, four of features, and the verdict. */
function requireWelcome(payload: Buffer): void {
  const welcome = payload[magic.length + 6];
  if (welcome === undefined || !payload.subarray(0, magic.length).equals(magic))
    throw foreignProtocolError();
  const version = payload.readUInt16BE(magic.length);
  if (welcome === welcomes.refused) {
    throw new HsmError("ERR_REFUSED_BY_POLICY", "the daemon does not admit this user");
  }
  if (welcome === welcomes.busy) {
    throw new HsmError("ERR_CONFLICT", "the daemon has reached a connection limit of pkcs11d.toml");
  }
  if (welcome !== welcomes.welcome) {
    const text = `the daemon speaks version ${version} of the protocol, not ${protocolVersion}`;
    throw new HsmError("ERR_INVALID_MESSAGE", text);
  }
}
