/** @module A client of a running daemon that behaves like the PKCS#11 module (docs/reference/pkcs11-protocol.md). */
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { HsmError } from "../../../base/errors.js";
import { ckr } from "../../../pkcs11-bridge/ckr.js";
import { Reader, Writer } from "../../../pkcs11-bridge/rpc/codec.js";
import { frame, FrameReader } from "../../../pkcs11-bridge/rpc/framing.js";
import {
  activated,
  magic,
  protocolVersion,
  replyKinds,
  welcomes,
} from "../../../pkcs11-bridge/rpc/messages.js";
import { opNames, type OpName } from "../../../pkcs11-bridge/rpc/ops.js";

/** systemd may have to start the daemon first, and a login after wrong PINs is delayed by up to 8 s. */
const answerMs = 20_000;
const callMs = 15_000;

export class DaemonProbe {
  /** Whether systemd opened the socket. */
  isActivated = false;
  readonly #socket: Socket;
  readonly #frames: AsyncGenerator<Buffer>;
  #calls = 0;

  private constructor(socket: Socket) {
    this.#socket = socket;
    this.#frames = readFrames(socket);
  }

  /**
   * @throws HsmError `ERR_REFUSED_BY_POLICY` if the daemon does not admit this user, `ERR_DEADLINE`,
   * `ERR_INVALID_MESSAGE`, `ERR_CONFLICT`; and the system's error if the socket cannot be opened
   */
  static async connect(path: string): Promise<DaemonProbe> {
    const socket = connect(path).on("error", () => undefined);
    try {
      await once(socket, "connect");
      const probe = new DaemonProbe(socket);
      const hello = new Writer().fixed(magic).u16(protocolVersion).u32(0).fixed(randomBytes(16));
      const welcome = await probe.#ask(hello.u32(process.pid).text("thsm-doctor"));
      if (!welcome.fixed(magic.length).equals(magic) || welcome.u16() !== protocolVersion)
        throw new HsmError("ERR_INVALID_MESSAGE", "another program or version listens there");
      probe.isActivated = (welcome.u32() & activated) !== 0;
      const verdict = welcome.u8();
      if (verdict === welcomes.welcome) return probe;
      if (verdict === welcomes.refused)
        throw new HsmError("ERR_REFUSED_BY_POLICY", "the daemon does not admit this user");
      throw new HsmError(
        "ERR_CONFLICT",
        "the daemon has reached a connection limit of pkcs11d.toml",
      );
    } catch (error) {
      socket.destroy();
      throw error;
    }
  }

  /** Returns the PKCS#11 return value. */
  async listKeys(token: string): Promise<number> {
    // Selecting by a handle that no object has saves the daemon from listing every key.
    return (
      await this.#call(
        "keys",
        new Writer().text(token).fixed(Buffer.alloc(16)).u32(0).u8(3).u64(0n),
      )
    ).u32();
  }

  /** Returns the number of PIN attempts left, or 0 if the daemon cannot determine it. */
  async attemptsLeft(token: string): Promise<number> {
    const reply = await this.#call("pin-state", new Writer().text(token));
    return reply.u32() === ckr.OK ? reply.fixed(8).readUInt32BE(4) : 0;
  }

  /** Returns the PKCS#11 return value. The login ends with the connection. */
  async logIn(token: string, pin: string): Promise<number> {
    return (await this.#call("login", new Writer().text(token).text(pin))).u32();
  }

  [Symbol.dispose](): void {
    this.#socket.destroy();
  }

  #call(op: OpName, body: Writer): Promise<Reader> {
    const head = new Writer()
      .u32(++this.#calls)
      .u8(opNames.indexOf(op) + 1)
      .u32(callMs);
    return this.#ask(head.fixed(body.finish()), true);
  }

  /** For a call, it waits for the final reply, and skips that reply's id and kind. */
  async #ask(request: Writer, isCall = false): Promise<Reader> {
    this.#socket.write(frame(request.finish()));
    const late = new HsmError(
      "ERR_DEADLINE",
      `the daemon did not answer within ${answerMs / 1000} s`,
    );
    using _ = setTimeout(() => this.#socket.destroy(late), answerMs);
    for (;;) {
      const { value, done } = await this.#frames.next();
      if (done === true)
        throw new HsmError("ERR_CONFLICT", "the daemon has exited, or has reached maxConnections");
      const reply = new Reader(value);
      if (!isCall || reply.fixed(5)[4] !== replyKinds.working) return reply;
    }
  }
}

async function* readFrames(socket: Socket): AsyncGenerator<Buffer> {
  const frames = new FrameReader();
  for await (const chunk of socket as AsyncIterable<Buffer>) yield* frames.push(chunk);
}
