/**
 * @module A daemon that does to the module what a test says: for each call an answer, late, never, or the end of the
 * connection. Without a script it is a good one, with one key of 2048 bits on its token.
 */
import { createServer, type Server, type Socket } from "node:net";
import { setTimeout as delay } from "node:timers/promises";
import { cka, ckm, cko } from "../../src/pkcs11-bridge/ckr.js";
import { Writer } from "../../src/pkcs11-bridge/rpc/codec.js";
import { frame, FrameReader } from "../../src/pkcs11-bridge/rpc/framing.js";
import { encodeReply, encodeWelcome, parseRequest } from "../../src/pkcs11-bridge/rpc/messages.js";
import { opName, type OpName } from "../../src/pkcs11-bridge/rpc/ops.js";

/** A CKR value without a body, a body, or what else may happen. Signs of life come while a promise is waited for. */
export type Answer = number | Uint8Array | "good" | "retry" | "hang up";
export type Script = Partial<Record<OpName, () => Answer | Promise<Answer>>>;

const [publicHandle, privateHandle] = [2n, 3n];
const signOfLifeMs = 500;

export class ScriptedDaemon {
  readonly requests: {
    readonly op: OpName;
    readonly timeoutMs: number;
    readonly body: Uint8Array;
  }[] = [];
  script: Script = {};
  /** Connections that are welcome at a time. */
  limit: number = Infinity;
  revision = 1;
  readonly #server: Server;
  readonly #sockets = new Set<Socket>();

  private constructor() {
    this.#server = createServer((socket) => this.#serve(socket));
  }

  static async listen(path: string): Promise<ScriptedDaemon> {
    const daemon = new ScriptedDaemon();
    await new Promise<void>((resolve) => daemon.#server.listen(path, resolve));
    return daemon;
  }

  count(op: OpName): number {
    return this.requests.filter((request) => request.op === op).length;
  }

  close(): void {
    this.#server.close();
    for (const socket of this.#sockets) socket.destroy();
  }

  #serve(socket: Socket): void {
    const isWelcome = this.#sockets.size < this.limit;
    if (isWelcome) this.#sockets.add(socket);
    const frames = new FrameReader();
    let isGreeted = false;
    socket.on("error", () => {}).on("close", () => this.#sockets.delete(socket));
    socket.on("data", (chunk: Buffer) => {
      for (const payload of frames.push(chunk)) {
        if (isGreeted) void this.#answer(socket, payload);
        else if (isWelcome) socket.write(frame(encodeWelcome("welcome")));
        else socket.end(frame(encodeWelcome("busy")));
        isGreeted = true;
      }
    });
  }

  async #answer(socket: Socket, payload: Uint8Array): Promise<void> {
    const { id, op, timeoutMs, body: question } = parseRequest(payload);
    const name = opName(op);
    if (name === undefined) throw new Error(`no op ${op}`);
    this.requests.push({ op: name, timeoutMs, body: question });
    const alive = setInterval(
      () => void socket.write(frame(encodeReply(id, "working", 0))),
      signOfLifeMs,
    );
    const stop = (): void => clearInterval(alive);
    socket.once("close", stop);
    const answer = await (this.script[name]?.() ?? "good");
    socket.off("close", stop);
    stop();
    if (answer === "hang up") socket.destroy();
    else if (answer === "retry") socket.write(frame(encodeReply(id, "retry", 0)));
    else if (typeof answer === "number") socket.write(frame(encodeReply(id, "final", answer)));
    else {
      const body = answer === "good" ? this.#goodBody(name) : answer;
      socket.write(frame(encodeReply(id, "final", 0, body)));
    }
  }

  #goodBody(op: OpName): Uint8Array {
    if (op === "login" || op === "set-pin") return new Writer().bytes(Buffer.alloc(32, 7)).finish();
    if (op === "sign") return new Writer().bytes(Buffer.alloc(256, 9)).finish();
    if (op === "pin-state") return new Writer().u32(0).u32(3).finish();
    if (op !== "keys") return Buffer.alloc(0);
    const head = new Writer().fixed(Buffer.alloc(16, this.revision)).u8(1).u32(2).u16(2);
    return head.fixed(half(publicHandle)).fixed(half(privateHandle)).finish();
  }
}

/** An answer after so long. */
export function after(ms: number, answer: Answer = "good"): () => Promise<Answer> {
  return async () => delay(ms, answer);
}

/** No answer, only signs of life. */
export function never(): Promise<Answer> {
  return new Promise(() => {});
}

/** Of a key pair, as little as will do. */
function half(handle: bigint): Buffer {
  const isPrivate = handle === privateHandle;
  const objectClass = new Writer()
    .u64(BigInt(isPrivate ? cko.PRIVATE_KEY : cko.PUBLIC_KEY))
    .finish();
  const bool = (value: boolean): Uint8Array => Uint8Array.of(value ? 1 : 0);
  const attributes: readonly (readonly [type: number, kind: number, value: Uint8Array])[] = [
    [cka.CLASS, 2, objectClass],
    [cka.PRIVATE, 1, bool(isPrivate)],
    [cka.SIGN, 1, bool(isPrivate)],
    [cka.VERIFY, 1, bool(!isPrivate)],
    [cka.MODULUS, 0, Buffer.alloc(256, 0xc1)],
    [cka.PUBLIC_EXPONENT, 0, Buffer.of(1, 0, 1)],
    [cka.ALLOWED_MECHANISMS, 4, new Writer().u64(BigInt(ckm.RSA_PKCS)).finish()],
  ];
  const writer = new Writer().u64(handle).u16(attributes.length);
  for (const [type, kind, value] of attributes) writer.u32(type).u8(kind).bytes(value);
  return writer.finish();
}
