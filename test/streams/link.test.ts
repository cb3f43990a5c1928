/** Which server a connection stays with, and which it leaves for another one. */
import { join } from "node:path";
import { expect } from "chai";
import type { NatsConnection } from "nats";
import { silentLogger } from "../../src/base/log.js";
import { connectNats, isConnected } from "../../src/streams/connection/connection.js";
import { dialMs } from "../../src/streams/connection/link.js";
import { Publisher } from "../../src/streams/access/publish.js";
import { StreamReader } from "../../src/streams/access/read.js";
import { startCluster, type TestCluster } from "../support/cluster.js";
import { Gate } from "../support/gate.js";
import { NatsProxy } from "../support/proxy.js";
import { request } from "./messages.js";
import { settled, VirtualClock } from "../support/virtual-clock.js";

describe("a member's connection to one of three NATS servers", function () {
  this.timeout(60_000);
  const clock = new VirtualClock();
  const silent = new Set<Gate>();
  let cluster: TestCluster;
  let gates: Gate[];
  let connection: NatsConnection;
  let publisher: Publisher;

  before(async () => {
    cluster = await startCluster({ nodes: ["n1", "n2"] });
  });
  after(() => cluster.stop());
  beforeEach(async () => {
    // Three ways to one server: it is the connection that is tried here.
    gates = await Promise.all([0, 1, 2].map(() => Gate.open(cluster.server.url)));
    silent.clear();
    clock.install();
  });
  afterEach(async () => {
    publisher.close();
    await connection.close();
    for (const gate of gates) gate.close();
  });

  function shut(...some: (Gate | undefined)[]): void {
    for (const gate of some.filter((one) => one !== undefined)) {
      gate.shut();
      silent.add(gate);
    }
  }
  function reopen(...some: (Gate | undefined)[]): void {
    for (const gate of some.filter((one) => one !== undefined)) {
      gate.reopen();
      silent.delete(gate);
    }
  }
  const dials = (of: Iterable<Gate>): number => [...of].reduce((sum, { count }) => sum + count, 0);

  /** Lets one dial timeout pass for each dial to a silent server, and no other time. */
  async function pastSilentServers(work: Promise<unknown>, before = 0): Promise<void> {
    const isOver = settled(work);
    for (let seen = before; !isOver(); seen++) {
      await clock.until("a connection", () => isOver() || dials(silent) > seen);
      if (!isOver()) await clock.advance(dialMs);
    }
    await work;
  }

  /** Lets the gates' delays and the library's pauses between dials pass, but no dial timeout. */
  async function pastShortWaits(work: Promise<unknown>): Promise<void> {
    for (const isOver = settled(work); ; await clock.advance(clock.nextTimeoutMs)) {
      await clock.until("a result or a short wait", () => isOver() || clock.nextTimeoutMs < 500);
      if (isOver()) break;
    }
    await work;
  }

  const publish = (body = {}): Promise<unknown> =>
    publisher.publish(request(cluster.key("alice"), body));

  async function connectTo(servers: readonly string[], name = "alice"): Promise<void> {
    const loginFile = join(cluster.dir, `${name}.nk`);
    const options = { name, loginFile, log: silentLogger, timeoutMs: 20_000 };
    connection = await connectNats({ ...options, servers });
    publisher = new Publisher(connection, new StreamReader(connection), name);
    if (name === "alice") await publish();
  }

  /** Publishes while the present server is silent for three seconds, and then the next ones that are dialled. */
  async function publishElsewhere(): Promise<void> {
    const seen = dials(silent);
    const published = publish();
    await clock.advance(3000);
    await pastSilentServers(published, seen);
  }

  const urls = (): string[] => gates.map(({ url }) => url);
  const present = (): Gate | undefined =>
    gates.find(({ url }) => url.endsWith(`/${connection.getServer()}`));

  it("switches servers after three seconds of silence", async () => {
    await connectTo(urls());
    const first = present();
    shut(first);
    const published = publish();
    await clock.advance(2500);
    expect([isConnected(connection), present()]).to.have.ordered.members([true, first]);
    await clock.advance(500);
    await published;
    expect(present()).to.not.equal(first);
    expect(first?.count).to.equal(1);
  });

  it("rarely pings a server that sends messages", async () => {
    await connectTo(urls());
    const flush = connection.flush.bind(connection);
    const pings: Promise<void>[] = [];
    connection.flush = () => pings[pings.push(flush()) - 1]!;
    for (let tick = 0; tick < 20; tick++) {
      await publish({ tick });
      await clock.advance(500);
      await Promise.all(pings);
    }
    expect(pings.length).to.be.within(1, 3);
  });

  it("leaves a silent server even while writes are pending", async () => {
    await connectTo(urls());
    shut(present());
    const long = { text: "x".repeat(60_000) };
    const stored = Array.from({ length: 200 }, () => publish(long));
    await clock.advance(3000);
    await Promise.all(stored);
  });

  it("finds the only server that is still running", async () => {
    await connectTo(urls());
    const [second] = gates.filter((gate) => gate !== present());
    shut(...gates.filter((gate) => gate !== second));
    await publishElsewhere();
    expect(clock.elapsedMs).to.be.below(7000);
    expect(present()).to.equal(second);
  });

  it("is established although two servers are silent at the start, and can use those servers later", async () => {
    const [first, second, third] = gates;
    shut(first, second);
    await pastSilentServers(connectTo(urls()));
    expect(present()).to.equal(third);
    reopen(first);
    shut(third);
    await publishElsewhere();
    expect(present()).to.equal(first);
  });

  it("does not wait for a server that has closed the connection during the login", async () => {
    await connectTo(urls().slice(0, 1));
    const only = present();
    only?.hangUp(3);
    await pastShortWaits(publish());
    // The three logins would be given 2, 4 and 8 s.
    expect(clock.elapsedMs).to.be.below(4000);
    expect(only?.count).to.equal(5);
  });

  it("stays with a server that has 150 ms of latency", async () => {
    for (const gate of gates) gate.delayMs = 150;
    await pastShortWaits(connectTo(urls()));
    const endMs = clock.elapsedMs + 6000;
    while (clock.elapsedMs < endMs) await pastShortWaits(connection.flush());
    expect(gates.reduce((sum, { logins }) => sum + logins, 0)).to.equal(1);
  });

  it("leaves a server whose streams do not answer as soon as another is available", async () => {
    const isolated = await NatsProxy.start(cluster.server.url);
    try {
      shut(...gates);
      await pastSilentServers(connectTo([...urls(), `nats://127.0.0.1:${isolated.port}`]));
      // Pings are answered: only what the streams' leaders would say does not come.
      isolated.lie = (packet) => (packet.subject.startsWith("thsm.v1.req.") ? [] : [packet]);
      const [link] = isolated.links;
      const published = publish();
      for (let ms = 0; ms < 4500; ms += 500) {
        await clock.advance(500);
        await connection.flush();
      }
      expect([...isolated.links]).to.deep.equal([link]);
      // The clock stands still from here on: the search for another server has begun.
      reopen(...gates);
      await published;
      expect(present()).to.not.equal(undefined);
    } finally {
      isolated.close();
    }
  });

  it("leaves a server that reports leaderless streams, even while nothing is published", async () => {
    const isolated = await NatsProxy.start(cluster.server.url);
    try {
      shut(...gates);
      await pastSilentServers(connectTo([...urls(), `nats://127.0.0.1:${isolated.port}`], "n1"));
      reopen(...gates);
      isolated.lie = (packet) => {
        if (!packet.payload.includes("stream_info_response")) return [packet];
        const info = { ...JSON.parse(packet.payload.toString()), cluster: { name: "zones" } };
        return [{ ...packet, payload: Buffer.from(JSON.stringify(info)) }];
      };
      // The reader waits for a leader's answer, which only another server gives.
      const state = new StreamReader(connection).state("THSM_KEY");
      for (let ms = 0; ms < 3000; ms += 500) {
        await connection.flush();
        await clock.advance(500);
      }
      await clock.until("another server", () => present() !== undefined && isConnected(connection));
      await pastShortWaits(state);
    } finally {
      isolated.close();
    }
  });
});
