/** @module One direction of the network between two DNS servers on loopback, which a test can cut. */
import { once } from "node:events";
import { connect, createServer, type Server, type Socket } from "node:net";
import { reservePort } from "../../support/ports.js";

export class Link {
  /** The source uses this in place of the target's own address. */
  address = "";
  #isCut = false;
  readonly #sockets = new Set<Socket>();
  #server: Server | undefined;

  /** The target sees the source's host, by which Knot tells its remotes apart. */
  static async open(localAddress: string, host: string, port: number): Promise<Link> {
    const link = new Link();
    link.#server = createServer((near) => {
      if (link.#isCut) return void near.destroy();
      const far = connect({ host, port, localAddress });
      for (const [one, other] of [
        [near, far],
        [far, near],
      ] as const) {
        link.#sockets.add(one);
        one
          .setNoDelay()
          .on("error", () => other.destroy())
          .on("close", () => link.#sockets.delete(one))
          .pipe(other);
      }
    });
    const own = await reservePort();
    await once(link.#server.listen(own, host), "listening");
    link.address = `${host}@${own}`;
    return link;
  }

  cut(isCut: boolean = true): void {
    this.#isCut = isCut;
    for (const socket of isCut ? this.#sockets : []) socket.destroy();
  }

  close(): void {
    this.cut();
    this.#server?.close();
  }
}
