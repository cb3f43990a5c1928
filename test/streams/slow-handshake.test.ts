import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { connect, createServer, type AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createUser } from "@nats-io/nkeys";
import { expect } from "chai";
import { Authority, createTlsKey } from "../../src/deployment/tls.js";
import { silentLogger } from "../../src/log.js";
import { connectNats } from "../../src/streams/connection.js";
import { startNatsServer } from "../support/nats-server.js";

describe("a command whose TLS handshake is too slow for the NATS server", () => {
  it("connects again", async () => {
    const dir = await mkdtemp(join(tmpdir(), "thsm-handshake-"));
    const write = async (name: string, content: string | Uint8Array): Promise<string> => {
      await writeFile(join(dir, name), content, { mode: 0o600 });
      return join(dir, name);
    };
    const [authority, { key, request }] = [Authority.create("test"), createTlsKey("s1")];
    const cert = authority.certify(request, { name: "s1", usage: "server", hosts: ["localhost"] });
    const tls = {
      caFile: await write("ca", authority.pem.cert),
      certFile: await write("cert", cert),
      keyFile: await write("key", key),
    };
    const config = `host: 127.0.0.1\ntls { cert_file: "${tls.certFile}", key_file: "${tls.keyFile}" }\n`;
    const server = await startNatsServer({ dir, config });
    let connections = 0;
    const proxy = createServer((near) => {
      const far = connect(Number(new URL(server.url).port), "127.0.0.1");
      near.on("error", () => far.destroy());
      far.on("error", () => near.destroy()).pipe(near);
      // The server never receives the first ClientHello, so its own deadline closes that connection.
      if (connections++ === 0) near.resume();
      else near.pipe(far);
    }).listen(0, "127.0.0.1");
    try {
      await once(proxy, "listening");
      const connection = await connectNats({
        servers: [`tls://127.0.0.1:${(proxy.address() as AddressInfo).port}`],
        name: "op",
        loginFile: await write("login", createUser().getSeed()),
        tls,
        log: silentLogger,
        timeoutMs: 3_600_000,
      });
      expect(connections).to.be.above(1);
      await connection.close();
    } finally {
      proxy.close();
      await server.stop();
      await rm(dir, { recursive: true });
    }
  });
});
