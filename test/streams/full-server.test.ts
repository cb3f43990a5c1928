import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { connect as startTls } from "node:tls";
import { createUser } from "@nats-io/nkeys";
import { expect } from "chai";
import { Authority } from "../../src/deployment/tls.js";
import { silentLogger } from "../../src/base/log.js";
import { connectNats } from "../../src/streams/connection/connection.js";
import { limitErrorOf } from "../../src/streams/connection/greetings.js";
import { startNatsServer } from "../support/nats-server.js";

describe("a NATS server with TLS that has reached max_connections", function () {
  this.timeout(60_000);

  it("is named as the cause of the failed connection", async () => {
    const dir = await mkdtemp(join(tmpdir(), "thsm-full-"));
    const [certFile, keyFile, loginFile] = [
      join(dir, "cert"),
      join(dir, "key"),
      join(dir, "login"),
    ];
    const { cert, key } = Authority.create("test").pem;
    await writeFile(certFile, cert);
    await writeFile(keyFile, key, { mode: 0o600 });
    await writeFile(loginFile, createUser().getSeed(), { mode: 0o600 });
    const config = `host: 127.0.0.1\nmax_connections: 1\ntls { cert_file: "${certFile}", key_file: "${keyFile}", timeout: 60 }\n`;
    const server = await startNatsServer({ dir, config });
    const holder = connect(Number(new URL(server.url).port), "127.0.0.1");
    try {
      await once(holder, "data");
      // The server greets before it counts a connection, and starts TLS after that.
      await once(
        startTls({ socket: holder, rejectUnauthorized: false }).on("error", () => undefined),
        "secureConnect",
      );
      expect((await limitErrorOf(server.url, 30_000))?.message).to.match(/maximum connections/);
      const tls = { caFile: certFile, certFile, keyFile };
      const options = { servers: [server.url], name: "op", loginFile, tls, log: silentLogger };
      const outcome = await connectNats({ ...options, timeoutMs: 10_000 }).catch(String);
      expect(outcome).to.include("the server has reached its connection limit");
    } finally {
      holder.destroy();
      await server.stop();
      await rm(dir, { recursive: true });
    }
  });
});
