/** @module One of three NATS servers still accepts members, but has lost its routes to the other two. */
import { spawn, type ChildProcess } from "node:child_process";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import { connect, type HsmClient } from "../../../src/client/index.js";
import { openMember } from "../../../src/streams/members/member.js";
import { startServing, type NodeProcess } from "../../node/harness.js";
import { programOf } from "../../support/agents.js";
import { auditorName, startCluster, type TestCluster } from "../../support/cluster.js";
import { reservePorts } from "../../support/ports.js";
import { succeed } from "../../support/run.js";
import { until } from "../../support/until.js";
import { clusterStatus } from "../../../src/health/index.js";

describe("when one NATS server has lost its routes to the other two", function () {
  this.timeout(240_000);
  const names = ["n1", "n2"];
  let cluster: TestCluster;
  let nodes: NodeProcess[] = [];
  let tail: ChildProcess;
  let tailed = "";
  /** The daemon's client. */
  let idle: HsmClient;
  let writer: HsmClient;

  async function store(label: string): Promise<void> {
    const bytes = Uint8Array.of(1);
    const object = { token: "zones", kind: "data", label, id: bytes, value: bytes } as const;
    await writer.storeObject(object);
  }

  async function isOnFirstServer(pid: number | undefined): Promise<boolean> {
    const { host } = new URL(cluster.server.url);
    const { text } = await succeed("ss", ["-Htnp", "state", "established", "dst", host]);
    return text.includes(`pid=${pid},`);
  }

  before(async () => {
    // Without agents, which would undo the change of the routes.
    cluster = await startCluster({ copies: 3, nodes: names });
    nodes = await Promise.all(
      names.map(async (name) => startServing(await cluster.configure(name))),
    );
    const auditor = ["--as", await cluster.clientConfig(auditorName)];
    tail = spawn(process.execPath, [...programOf("thsm"), "audit", "tail", ...auditor]);
    for (const stream of [tail.stdout, tail.stderr])
      stream?.on("data", (chunk: Buffer) => (tailed += chunk.toString("utf8")));
    idle = await connect({ configFile: await cluster.clientConfig("alice") });
    await idle.objects("zones");
    await until("audit tail has started", () => tailed !== "");

    const others = cluster.servers.slice(1);
    for (const server of others) await server.kill();
    for (const pid of [tail.pid, ...nodes.map((node) => node.child.pid)])
      await until("the member is on the first server", () => isOnFirstServer(pid));
    await until("the client is on the first server", () => idle.connected);
    // The other two return with routes only to each other.
    const [port] = await reservePorts(1);
    for (const i of [1, 2]) {
      const file = join(cluster.dir, `nats-${i}/server.conf`);
      const conf = await readFile(file, "utf8");
      const [, old] = /advertise: "[\d.]+:(\d+)/.exec(conf)!;
      await writeFile(file, conf.replaceAll(`:${old}"`, `:${port}"`));
    }
    for (const server of others) await server.restart();
    writer = await connect({ configFile: await cluster.clientConfig("bob") });
    await until("the other two have elected leaders", async () => {
      const { streams = [] } = await clusterStatus(await cluster.clientConfig("op"));
      return streams.length === 5 && streams.every(({ away }) => away?.length === 1);
    });
  });
  after(async () => {
    tail?.kill("SIGKILL");
    await Promise.all([idle?.close(), writer?.close(), ...nodes.map((node) => node.kill())]);
    await cluster.stop();
  });

  it("idle members move to another server", async () => {
    await store("after the cut");
    await until(
      "the client knows the object",
      async () => (await idle.objects("zones")).length > 0,
    );
    await until(`audit tail shows the object: ${tailed}`, () =>
      tailed.includes("bob object stored"),
    );
    for (const { child } of nodes)
      await until("the node has moved", async () => !(await isOnFirstServer(child.pid)));
  });

  for (const name of ["op", auditorName, "alice"]) {
    it(`a command of ${name}, such as thsm status, asks another server`, async () => {
      const configFile = await cluster.clientConfig(name);
      const servers: string[] = [];
      // Each connection starts at a random server.
      while (servers.length < 15) {
        const { connection } = await openMember(configFile);
        servers.push(`nats://${connection.getServer()}`);
        await connection.close();
      }
      expect(servers).not.to.include(cluster.server.url);
    });
  }
});
