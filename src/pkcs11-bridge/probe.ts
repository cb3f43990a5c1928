/** @module Speaks to a running daemon as the PKCS#11 module does, for `thsm doctor` (docs/pkcs11-protocol.md). */
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { HsmError } from "../errors.js";
import { ckr } from "./ckr.js";
import { Reader, Writer } from "./rpc/codec.js";
import { frame, FrameReader } from "./rpc/framing.js";
import { protocolVersion, replyKinds, welcomes } from "./rpc/messages.js";
import { opNumber, type OpName } from "./rpc/ops.js";

const magic = Buffer.from("thsm-p11", "ascii");
/** systemd may have to start the daemon first, and a login after wrong PINs is delayed by up to 8 s. */
const answerMs = 20_000;
const callMs = 15_000;
const maxReplyBytes = 16 << 20;

export class DaemonProbe {
  readonly #socket: Socket;
  readonly #frames: AsyncGenerator<Buffer>;
  #calls = 0;

  private constructor(socket: Socket) {
    this.#socket = socket;
    this.#frames = framesOf(socket);
  }

  /**
   * @throws HsmError `ERR_REFUSED_BY_POLICY` if the daemon does not admit this user, `ERR_DEADLINE`,
   * `ERR_INVALID_MESSAGE`, `ERR_CONFLICT`; and the system's error if the socket cannot be opened
   */
  static async connect(path: string): Promise<DaemonProbe> {
    const socket = connect(path);
    socket.on("error", () => undefined);
    try {
      await once(socket, "connect");
      const probe = new DaemonProbe(socket);
      const hello = new Writer().fixed(magic).u16(protocolVersion).u32(0).fixed(randomBytes(16));
      socket.write(frame(hello.u32(process.pid).text("thsm-doctor").finish()));
      requireWelcome(await probe.#next(AbortSignal.timeout(answerMs)));
      return probe;
    } catch (error) {
      socket.destroy();
      throw error;
    }
  }

  /** Returns the PKCS#11 return value. */
  async listKeys(token: string): Promise<number> {
    const body = new Writer().text(token).fixed(Buffer.alloc(16)).u32(0);
    return (await this.#call("keys", body)).code;
  }

  /** How many more PINs may be wrong. 0 also if the daemon cannot tell. */
  async attemptsLeft(token: string): Promise<number> {
    const { code, reader } = await this.#call("pin-state", new Writer().text(token));
    if (code !== ckr.OK) return 0;
    reader.u32();
    return reader.u32();
  }

  /** Returns the PKCS#11 return value. The login ends with the connection. */
  async logIn(token: string, pin: string): Promise<number> {
    const { code, payload } = await this.#call("login", new Writer().text(token).text(pin));
    payload.fill(0);
    return code;
  }

  close(): void {
    this.#socket.destroy();
  }

  async #call(
    op: OpName,
    body: Writer,
  ): Promise<{ code: number; reader: Reader; payload: Buffer }> {
    const head = new Writer()
      .u32(++this.#calls)
      .u8(opNumber(op))
      .u32(callMs);
    const request = frame(head.fixed(body.finish()).finish());
    this.#socket.write(request, () => request.fill(0));
    for (const signal = AbortSignal.timeout(answerMs); ;) {
      const payload = await this.#next(signal);
      const reader = new Reader(payload);
      const [, kind, code] = [reader.u32(), reader.u8(), reader.u32()];
      if (kind !== replyKinds.working) return { code, reader, payload };
    }
  }

  async #next(deadline: AbortSignal): Promise<Buffer> {
    const late = (): void => {
      const text = `the daemon did not answer within ${answerMs / 1000} s`;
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

async function* framesOf(socket: Socket): AsyncGenerator<Buffer> {
  const frames = new FrameReader(maxReplyBytes);
  for await (const chunk of socket as AsyncIterable<Buffer>) yield* frames.push(chunk);
}

function requireWelcome(payload: Buffer): void {
  const reader = new Reader(payload);
  if (!reader.fixed(magic.length).equals(magic)) {
    throw new HsmError("ERR_INVALID_MESSAGE", "another program listens on this socket");
  }
  const [version, , welcome] = [reader.u16(), reader.u32(), reader.u8()];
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
