/** Which server a connection stays with, and which it leaves for another one. */
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import type { NatsConnection } from "nats";
import { silentLogger } from "../../src/log.js";
import { connectBus } from "../../src/streams/connection.js";
import { Publisher } from "../../src/streams/publish.js";
import { StreamReader } from "../../src/streams/read.js";
import { startCluster, type TestCluster } from "../support/cluster.js";
import { Gate } from "../support/gate.js";
import { NatsProxy } from "../support/proxy.js";
import { request } from "./messages.js";

describe("a connection to one of three servers", function () {
  this.timeout(60_000);
  let cluster: TestCluster;
  let gates: Gate[];
  let connection: NatsConnection;
  let publisher: Publisher;

  before(async () => {
    cluster = await startCluster();
  });
  after(() => cluster.stop());
  beforeEach(async () => {
    // Three ways to one server: it is the connection that is tried here.
    gates = await Promise.all([0, 1, 2].map(() => Gate.open(cluster.server.url)));
  });
  afterEach(async () => {
    publisher.close();
    await connection.close();
    for (const gate of gates) gate.close();
  });

  async function connectTo(servers: readonly string[]): Promise<void> {
    const loginFile = join(cluster.dir, "alice.nk");
    const options = { name: "alice", loginFile, log: silentLogger, timeoutMs: 20_000 };
    connection = await connectBus({ ...options, servers });
    publisher = new Publisher(connection, new StreamReader(connection), "alice");
    await publisher.publish(request(cluster.key("alice")));
  }

  const urls = (): string[] => gates.map(({ url }) => url);
  const present = (): Gate | undefined =>
    gates.find(({ url }) => url.endsWith(`/${connection.getServer()}`));

  async function publishFor(): Promise<number> {
    const startMs = performance.now();
    await publisher.publish(request(cluster.key("alice")));
    return performance.now() - startMs;
  }

  it("leaves one that is silent after three seconds, for another one", async () => {
    await connectTo(urls());
    const first = present();
    first?.shut();
    expect(await publishFor()).to.be.within(2000, 4500);
    expect(present()).to.not.equal(first);
    expect(first?.count).to.equal(1);
  });

  it("leaves one that is silent although it has not taken all that was written", async () => {
    await connectTo(urls());
    present()?.shut();
    const long = { text: "x".repeat(60_000) };
    const stored = Array.from({ length: 200 }, () =>
      publisher.publish(request(cluster.key("alice"), long)),
    );
    await Promise.all(stored);
  });

  it("finds the one that is left of three", async () => {
    await connectTo(urls());
    const [second] = gates.filter((gate) => gate !== present());
    for (const gate of gates) if (gate !== second) gate.shut();
    expect(await publishFor()).to.be.below(7000);
    expect(present()).to.equal(second);
  });

  it("connects at the start although two are silent, and knows them later", async () => {
    const [first, second, third] = gates;
    first?.shut();
    second?.shut();
    await connectTo(urls());
    expect(present()).to.equal(third);
    first?.reopen();
    third?.shut();
    await publishFor();
    expect(present()).to.equal(first);
  });

  it("does not wait for one that has hung up during the login", async () => {
    await connectTo(urls().slice(0, 1));
    const only = present();
    only?.hangUp(3);
    // The three logins would be given 2, 4 and 8 s.
    expect(await publishFor()).to.be.below(4000);
    expect(only?.count).to.equal(5);
  });

  it("stays with one that is 150 ms away", async () => {
    for (const gate of gates) gate.delayMs = 150;
    await connectTo(urls());
    await sleep(6000);
    expect(gates.reduce((sum, { count }) => sum + count, 0)).to.equal(1);
  });

  it("leaves one whose streams do not answer as soon as another one is there", async () => {
    const isolated = await NatsProxy.start(cluster.server.url);
    const url = `nats://127.0.0.1:${isolated.port}`;
    for (const gate of gates) gate.shut();
    await connectTo([...urls(), url]);
    // Pings are answered: only what the streams' leaders would say does not come.
    isolated.lie = (packet) => (packet.subject.startsWith("thsm.v1.req.") ? [] : [packet]);
    const [link] = isolated.links;
    const published = publishFor();
    await sleep(4500);
    expect([...isolated.links]).to.deep.equal([link]);
    for (const gate of gates) gate.reopen();
    expect(await published).to.be.below(8000);
    expect(present()).to.not.equal(undefined);
    isolated.close();
  });
});
