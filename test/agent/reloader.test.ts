import { spawn } from "node:child_process";
import { hash } from "node:crypto";
import { createServer, type AddressInfo } from "node:net";
import { once } from "node:events";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import type { NatsConnection } from "nats";
import { Reloader } from "../../src/agent/reloader.js";
import type { ServerConf } from "../../src/deployment/server-conf.js";
import { silentLogger } from "../../src/base/log.js";

describe("an agent whose NATS server was down", () => {
  for (const [what, isLong, afterMs, signal] of [
    ["does not reload the server while the server starts", true, 1000, "SIGTERM"],
    [
      "does not reload the server while the server starts after a short outage",
      false,
      1000,
      "SIGTERM",
    ],
    ["reloads the server if the server still refuses the agent's login", true, 60_000, "SIGHUP"],
  ] as const) {
    it(what, async () => {
      const dir = await mkdtemp(join(tmpdir(), "thsm-reload-"));
      const [file, pidFile] = [join(dir, "server.conf"), join(dir, "pid")];
      await writeFile(file, "");
      const reloader = new Reloader(file, silentLogger);
      const conf = { text: "", agent: { probe: "probe", pidFile } } as ServerConf;
      const passAt = (ms: number): Promise<unknown> =>
        reloader.apply(conf, undefined, () => ms).catch(String);
      // The first signal ends this process.
      const server = spawn("bash", ["-c", "echo; read"], { argv0: "nats-server" });
      const ended = once(server, "exit");
      try {
        await once(server.stdout, "data");
        await passAt(0);
        if (isLong) expect(await passAt(10_000)).to.include("cannot reload");
        await writeFile(pidFile, String(server.pid));
        await passAt(10_000 + afterMs);
      } finally {
        server.kill("SIGTERM");
        await rm(dir, { recursive: true });
      }
      expect(await ended).to.deep.equal([null, signal]);
    });
  }
});

describe("an agent whose server gets a new monitoring port", () => {
  it("keeps server.conf while another program has that port, because the server would not start", async () => {
    const dir = await mkdtemp(join(tmpdir(), "thsm-reload-"));
    const other = createServer().listen(0, "127.0.0.1");
    try {
      await once(other, "listening");
      const file = join(dir, "server.conf");
      const found = `port: -1\n# Checksum of the lines above: ${hash("sha256", "port: -1\n")}\n`;
      await writeFile(file, found);
      const text = `http: "127.0.0.1:${(other.address() as AddressInfo).port}"\n`;
      const conf = { text, agent: { probe: "probe", pidFile: join(dir, "pid") } } as ServerConf;
      const apply = () => new Reloader(file, silentLogger).apply(conf, undefined).catch(String);
      expect(await apply()).to.include("set another monitorPort");
      expect(await readFile(file, "utf8")).to.equal(found);
      await once(other.close(), "close");
      await apply();
      expect(await readFile(file, "utf8")).to.equal(text);
    } finally {
      other.close();
      await rm(dir, { recursive: true });
    }
  });
});

describe("an agent that finds the right server.conf, which the server has not loaded", () => {
  for (const [what, jetstream, signal] of [
    ["reloads a server with JetStream", true, "SIGHUP"],
    ["restarts a server that is still isolated", undefined, "SIGTERM"],
  ] as const) {
    it(what, async () => {
      const dir = await mkdtemp(join(tmpdir(), "thsm-reload-"));
      const [file, pidFile] = [join(dir, "server.conf"), join(dir, "pid")];
      const conf = { text: "", agent: { probe: "probe", pidFile } } as ServerConf;
      const withoutEcho = {
        info: { jetstream },
        isClosed: () => false,
        subscribe: () => ({ unsubscribe: () => undefined }),
        publish: () => undefined,
        flush: () => Promise.resolve(),
      } as unknown as NatsConnection;
      const server = spawn("bash", ["-c", "echo; read"], { argv0: "nats-server" });
      const ended = once(server, "exit");
      try {
        await once(server.stdout, "data");
        await Promise.all([writeFile(file, ""), writeFile(pidFile, String(server.pid))]);
        await new Reloader(file, silentLogger).apply(conf, withoutEcho);
        expect(await ended).to.deep.equal([null, signal]);
      } finally {
        server.kill("SIGKILL");
        await rm(dir, { recursive: true });
      }
    });
  }
});

describe("an agent whose server hangs for a moment", () => {
  it("sends the server no reload signal if the connection is lost while the agent checks which configuration is loaded", async () => {
    const dir = await mkdtemp(join(tmpdir(), "thsm-reload-"));
    const [file, pidFile] = [join(dir, "server.conf"), join(dir, "pid")];
    const conf = { text: "", agent: { probe: "probe", pidFile } } as ServerConf;
    const lost = {
      info: { jetstream: true } as object | undefined,
      isClosed: () => false,
      subscribe: () => ({ unsubscribe: () => undefined }),
      publish: () => undefined,
      // The library forgets the server's greeting when it dials again.
      flush: () => Promise.resolve((lost.info = undefined)),
    };
    const server = spawn("bash", ["-c", "echo; read"], { argv0: "nats-server" });
    const ended = once(server, "exit");
    try {
      await once(server.stdout, "data");
      await Promise.all([writeFile(file, ""), writeFile(pidFile, String(server.pid))]);
      await new Reloader(file, silentLogger).apply(conf, lost as unknown as NatsConnection);
    } finally {
      server.stdin.end("\n");
      await rm(dir, { recursive: true });
    }
    expect(await ended).to.deep.equal([0, null]);
  });
});

describe("an agent whose settings change while it tests a new server.conf", () => {
  it("does not overwrite the server.conf that thsm join has written meanwhile", async () => {
    const dir = await mkdtemp(join(tmpdir(), "thsm-reload-"));
    const file = join(dir, "server.conf");
    const joins = (): Promise<boolean> => writeFile(file, "port: 2").then(() => true);
    const conf = {
      text: "port: 1",
      agent: { probe: "probe", pidFile: join(dir, "pid") },
    } as ServerConf;
    try {
      const outcome = await new Reloader(file, silentLogger, joins)
        .apply(conf, undefined)
        .catch(String);
      expect(outcome).to.equal(false);
      expect(await readFile(file, "utf8")).to.equal("port: 2");
    } finally {
      await rm(dir, { recursive: true });
    }
  });
});
