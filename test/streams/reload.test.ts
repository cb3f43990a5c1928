import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { createLogin } from "../../src/deployment/member-files.js";
import { silentLogger } from "../../src/base/log.js";
import { connectNats, type NatsOptions } from "../../src/streams/connection/connection.js";
import { failure } from "../support/errors.js";
import { reservePort } from "../support/ports.js";

async function withServer(
  onConnection: (socket: Socket) => void,
  use: (options: NatsOptions) => Promise<unknown>,
): Promise<void> {
  const server = createServer((socket) => onConnection(socket.on("error", () => undefined)));
  const [port, dir] = [await reservePort(), await mkdtemp(join(tmpdir(), "thsm-reload-"))];
  try {
    await once(server.listen(port, "127.0.0.1"), "listening");
    const loginFile = join(dir, "login.nk");
    await createLogin(loginFile);
    await use({ servers: [`nats://127.0.0.1:${port}`], name: "op", loginFile, log: silentLogger });
  } finally {
    server.close();
    await rm(dir, { recursive: true });
  }
}

function onLogin(answer: (socket: Socket) => void): (socket: Socket) => void {
  return (socket) => {
    socket.write('INFO {"version":"2.15.3","nonce":"n","max_payload":1024}\r\n');
    socket.on("data", (data) => data.includes("PING") && answer(socket));
  };
}

describe("a command's login while the NATS server reloads its configuration", () => {
  // A real server rejects it only if the reload falls between the greeting and the login.
  it("is retried exactly once if the server rejects it", async () => {
    let rejections = 3;
    const reject = onLogin((socket) =>
      socket.write(rejections-- > 0 ? "-ERR 'Authorization Violation'\r\n" : "PONG\r\n"),
    );
    await withServer(reject, async (login) => {
      const options = { ...login, timeoutMs: 3_600_000 };
      await failure(connectNats(options), "ERR_BROKER_UNREACHABLE");
      expect(rejections).to.equal(1);
      await (await connectNats(options)).close();
    });
  });

  it("is retried once if the server drops it silently and the timeout expires", async () => {
    let drops = 1;
    await withServer(
      onLogin((socket) => (drops-- > 0 ? socket.end() : socket.write("PONG\r\n"))),
      async (options) => (await connectNats({ ...options, timeoutMs: 3000 })).close(),
    );
  });
});
