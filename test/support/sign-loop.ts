/** @module sign-loop.c: an application that signs through the module and knows of no outage. */
import { spawn, type ChildProcess } from "node:child_process";
import { createPublicKey, publicDecrypt, type KeyObject } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import type { KeyInfo } from "../../src/client/index.js";
import { toBase64url } from "../../src/base/util/encoding.js";
import { compile } from "./compile.js";
import type { TestCluster } from "./dev-cluster.js";
import { until } from "./until.js";

/** Compiles an application of this directory, `sign-loop` or another, below the cluster's directory. */
export async function buildApplication(cluster: TestCluster, name: string): Promise<string> {
  const program = cluster.path(name);
  await compile(`test/support/${name}.c`, program);
  return program;
}

export interface SignLoopOptions {
  /** The pause before each signature. With `Infinity` the application signs only as often as `goOn` allows. */
  readonly pauseMs?: number;
  /** After its last signature it says "ready", and logs out at the next `goOn`. */
  readonly logsOut?: boolean;
}

/** One running application. */
export class SignLoop {
  readonly child: ChildProcess;
  readonly #file: string;
  readonly #key: KeyObject;
  readonly #size: number;
  readonly #closed: Promise<[number | null]>;
  #said = "";

  constructor(
    cluster: TestCluster,
    program: string,
    key: KeyInfo,
    signatures: number,
    file: string,
    { pauseMs = 0, logsOut = false }: SignLoopOptions = {},
  ) {
    this.#file = cluster.path(file);
    this.#size = key.modulus.length;
    this.#key = publicKeyOf(key);
    const more = [String(pauseMs === Infinity ? -1 : pauseMs), ...(logsOut ? ["logout"] : [])];
    const parameters = [cluster.module, cluster.pin, String(signatures), this.#file, ...more];
    this.child = cluster.adopt(spawn(program, parameters, { env: cluster.env, stdio: "pipe" }));
    for (const stream of [this.child.stdout, this.child.stderr]) {
      stream?.setEncoding("utf8").on("data", (text: string) => {
        this.#said += text;
      });
    }
    // A test learns from the exit code that the application ended early.
    this.child.stdin?.on("error", () => {});
    this.#closed = once(this.child, "close") as Promise<[number | null]>;
  }

  get said(): string {
    return this.#said;
  }

  /** How many signatures it has. */
  get count(): number {
    return Math.floor(this.#bytes.length / this.#size);
  }

  /** Numbers of signatures that are wrong. */
  get wrong(): number[] {
    const bytes = this.#bytes;
    return Array.from({ length: this.count }, (_, index) => index).filter((index) => {
      const signature = bytes.subarray(index * this.#size, (index + 1) * this.#size);
      const info = publicDecrypt(this.#key, signature);
      return info.length !== 51 || info.readUInt16BE(49) !== index % 65_536;
    });
  }

  /** Ends the next `pauses` pauses at once. */
  goOn(pauses = 1): void {
    this.child.stdin?.write("\n".repeat(pauses));
  }

  /** Waits until it has `count` signatures, or has exited. */
  async reaches(count: number): Promise<void> {
    await until(`${count} signatures`, () => this.count >= count || this.child.exitCode !== null);
  }

  /** Has it make `more` further signatures without a pause, and waits for them. */
  async signs(more: number): Promise<void> {
    const { count } = this;
    this.goOn(more);
    await this.reaches(count + more);
  }

  /** Exit code, −1 after a signal. */
  async end(): Promise<number> {
    const [code] = await this.#closed;
    return code ?? -1;
  }

  get #bytes(): Buffer {
    try {
      return readFileSync(this.#file);
    } catch {
      return Buffer.alloc(0);
    }
  }
}

export function publicKeyOf({ modulus, publicExponent }: KeyInfo): KeyObject {
  const jwk = { kty: "RSA", n: toBase64url(modulus), e: toBase64url(publicExponent) };
  return createPublicKey({ key: jwk, format: "jwk" });
}
