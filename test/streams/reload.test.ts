import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { createLogin } from "../../src/deployment/member-files.js";
import { silentLogger } from "../../src/log.js";
import { connectNats } from "../../src/streams/connection.js";
import { failure } from "../support/errors.js";
import { reservePort } from "../support/ports.js";

describe("a command's login during a reload of the server", () => {
  // A real server rejects it only if the reload falls between the greeting and the login.
  it("is tried once more, and only once", async () => {
    let rejections = 3;
    const server = createServer((socket) => {
      socket
        .on("error", () => undefined)
        .write('INFO {"version":"2.15.3","nonce":"n","max_payload":1024}\r\n');
      socket.on("data", (data) => {
        if (data.includes("PING"))
          socket.write(rejections-- > 0 ? "-ERR 'Authorization Violation'\r\n" : "PONG\r\n");
      });
    });
    const [port, dir] = [await reservePort(), await mkdtemp(join(tmpdir(), "thsm-reload-"))];
    try {
      await once(server.listen(port, "127.0.0.1"), "listening");
      const loginFile = join(dir, "login.nk");
      await createLogin(loginFile);
      const options = {
        servers: [`nats://127.0.0.1:${port}`],
        name: "op",
        loginFile,
        log: silentLogger,
        timeoutMs: 3_600_000,
      };
      await failure(connectNats(options), "ERR_BROKER_UNREACHABLE");
      expect(rejections).to.equal(1);
      await (await connectNats(options)).close();
    } finally {
      server.close();
      await rm(dir, { recursive: true });
    }
  });
});
