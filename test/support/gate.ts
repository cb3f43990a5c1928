/**
 * @module The way to a server, in trouble: it carries everything, late if told to, or nothing at all, as a cable that
 * was pulled or a machine that stands still does. Connections are taken all the same, for a kernel does that alone.
 */
import { once } from "node:events";
import { connect, createServer, type Server, type Socket } from "node:net";

export class Gate {
  /** On each way. */
  delayMs = 0;
  /** How many connections were made through it. */
  count = 0;
  /** How many of them did more than read the greeting. */
  logins = 0;
  #isShut = false;
  #hangUps = 0;
  readonly #pairs = new Set<readonly [Socket, Socket]>();
  readonly #server: Server;

  private constructor(target: URL) {
    this.#server = createServer((near) => {
      this.count += 1;
      const far = connect(Number(target.port), target.hostname);
      const pair = [near, far] as const;
      this.#pairs.add(pair);
      if (this.#hangUps-- > 0) near.once("data", () => near.destroy());
      near.once("data", () => (this.logins += 1));
      this.#carry(near, far);
      this.#carry(far, near);
      near.on("close", () => this.#pairs.delete(pair));
      if (this.#isShut) for (const socket of pair) socket.pause();
    });
  }

  /** In front of a server such as `nats://127.0.0.1:4222`. */
  static async open(url: string): Promise<Gate> {
    const gate = new Gate(new URL(url));
    gate.#server.listen(0, "127.0.0.1");
    await once(gate.#server, "listening");
    return gate;
  }

  get url(): string {
    const address = this.#server.address();
    return `nats://127.0.0.1:${typeof address === "object" ? address?.port : ""}`;
  }

  /** Nothing goes through from now on, and nobody is told. */
  shut(): void {
    this.#isShut = true;
    for (const socket of [...this.#pairs].flat()) socket.pause();
  }

  /** What was kept goes through now. */
  reopen(): void {
    this.#isShut = false;
    for (const socket of [...this.#pairs].flat()) socket.resume();
  }

  /** As a server that is being stopped: it ends every connection, and greets so many more before it ends them, too. */
  hangUp(logins: number): void {
    this.#hangUps = logins;
    for (const socket of [...this.#pairs].flat()) socket.destroy();
  }

  close(): void {
    this.hangUp(0);
    this.#server.close();
  }

  #carry(from: Socket, to: Socket): void {
    from.on("data", (chunk: Buffer) => {
      if (this.delayMs === 0) to.write(chunk);
      else setTimeout(() => to.write(chunk), this.delayMs);
    });
    from.on("error", () => to.destroy());
    from.on("close", () => to.destroy());
  }
}
