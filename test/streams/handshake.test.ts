import dns from "node:dns";
import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { connect, createServer, type AddressInfo, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createUser } from "@nats-io/nkeys";
import { expect } from "chai";
import { getTransportFactory, type NatsConnection } from "nats";
import { Authority, createTlsKey } from "../../src/deployment/tls.js";
import { silentLogger } from "../../src/base/log.js";
import type { TlsFiles } from "../../src/streams/connection/certificates.js";
import { connectNats } from "../../src/streams/connection/connection.js";
import { startNatsServer, type NatsServer } from "../support/nats-server.js";
import { replacements } from "../support/replace.js";
import { failure } from "../support/errors.js";
import { eventually } from "../support/eventually.js";

describe("a TLS connection to NATS", () => {
  const replace = replacements();
  let dir: string;
  let tls: TlsFiles;
  let server: NatsServer;
  let connection: NatsConnection | undefined;
  /** The proxy's end of each connection. */
  let sockets: Socket[];
  let isFirstMuted: boolean;
  const proxy = createServer((near) => {
    const far = connect(Number(new URL(server.url).port), "127.0.0.1");
    near.on("error", () => undefined).on("close", () => far.destroy());
    far.on("error", () => near.destroy()).pipe(near);
    if (sockets.push(near) === 1 && isFirstMuted) near.resume();
    else near.pipe(far);
  });

  async function write(name: string, content: string | Uint8Array): Promise<string> {
    await writeFile(join(dir, name), content, { mode: 0o600 });
    return join(dir, name);
  }

  before(async () => {
    dir = await mkdtemp(join(tmpdir(), "thsm-handshake-"));
    const [authority, { key, request }] = [Authority.create("test"), createTlsKey("s1")];
    const cert = authority.certify(request, {
      name: "s1",
      usage: "server",
      hosts: ["127.0.0.1", "nats.test"],
    });
    tls = {
      caFile: await write("ca", authority.pem.cert),
      certFile: await write("cert", cert),
      keyFile: await write("key", key),
    };
    const config = `host: 127.0.0.1\ntls { cert_file: "${tls.certFile}", key_file: "${tls.keyFile}" }\n`;
    server = await startNatsServer({ dir, config });
    await once(proxy.listen(0, "127.0.0.1"), "listening");
  });
  beforeEach(() => void ([sockets, isFirstMuted] = [[], false]));
  afterEach(() => connection?.close());
  after(async () => {
    proxy.close();
    await server.stop();
    await rm(dir, { recursive: true });
  });

  async function open(host = "127.0.0.1", timeoutMs = 3_600_000): Promise<NatsConnection> {
    return (connection = await connectNats({
      servers: [`tls://${host}:${(proxy.address() as AddressInfo).port}`],
      name: "op",
      loginFile: await write("login", createUser().getSeed()),
      tls,
      log: silentLogger,
      timeoutMs,
    }));
  }

  async function reconnect(one: NatsConnection): Promise<void> {
    const statuses = one.status();
    for (const socket of sockets) socket.destroy();
    for await (const { type } of statuses) if (type === "reconnect") break;
    await one.flush();
  }

  it("is made again if its handshake is too slow for the server", async () => {
    // The server never receives the first ClientHello, so its own deadline closes that connection.
    isFirstMuted = true;
    await open();
    expect(sockets.length).to.be.above(1);
  });

  it("waits for a DNS lookup that takes longer than a dial may, also when it reconnects", async () => {
    let lookups = 0;
    const { lookup } = dns;
    replace.value<{ lookup: Function }, "lookup">(
      dns,
      "lookup",
      (name: string, options: never, done: Function) => {
        if (name !== "nats.test") return lookup(name, options, done as never);
        setTimeout(() => (lookups++, done(null, [{ address: "127.0.0.1", family: 4 }])), 2200);
      },
    );
    await reconnect(await open("nats.test", 2000));
    expect(lookups).to.be.at.least(2);
  }).timeout(30_000);

  it("is refused if the certificate lacks the address that was dialled", async () => {
    const other = createServer((near) => void proxy.emit("connection", near));
    await once(other.listen((proxy.address() as AddressInfo).port, "127.0.0.2"), "listening");
    const { message } = await failure(open("127.0.0.2"), "ERR_BROKER_UNREACHABLE").finally(() =>
      other.close(),
    );
    expect(message).to.include("certificate is for another host name");
  });

  for (const step of ["peekInfo", "loadFile", "setupHandlers"] as const) {
    it(`recovers from a TCP reset at the step ${step}, both when it first connects and when it reconnects`, async () => {
      await (await open()).close();
      const prototype = Object.getPrototypeOf(getTransportFactory().factory!());
      const original = Reflect.get(prototype, step) as (...all: unknown[]) => unknown;
      let resets = 1;
      function resetting(this: { socket: Socket }, ...all: unknown[]): unknown {
        const [result, { socket }] = [original.apply(this, all), this];
        if (resets === 0) return result;
        resets -= 1;
        const [{ localPort }, isGreeting] = [socket, step === "peekInfo"];
        const reset = (near?: Socket): unknown => near?.resetAndDestroy();
        const near = sockets.find((one) => !one.destroyed && one.remotePort === localPort);
        if (near === undefined) proxy.once("connection", reset);
        else reset(near);
        // The reset arrives while the file is being read.
        return isGreeting
          ? result
          : eventually("the reset", () => socket.destroyed).then(() => result);
      }
      replace.value(prototype, step, resetting);
      const opened = await open();
      expect(resets++).to.equal(0);
      await reconnect(opened);
      expect(resets).to.equal(0);
    });
  }

  for (const hours of [-2, 2]) {
    it(`is made again after the clock has moved by ${hours} hours`, async () => {
      const [opened, now] = [await open(), Date.now];
      replace.value(Date, "now", () => now() + hours * 3_600_000);
      await reconnect(opened);
      expect(sockets.length).to.be.above(1);
    });
  }
});
