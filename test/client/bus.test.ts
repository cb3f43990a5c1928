import { once } from "node:events";
import { connect as connectTo, createServer, type AddressInfo } from "node:net";
import { join } from "node:path";
import { expect } from "chai";
import type { NatsConnection } from "nats";
import { Collector, type Answer } from "../../src/client/signing/collector.js";
import { connect } from "../../src/client/index.js";
import type { HsmError } from "../../src/base/errors.js";
import { silentLogger } from "../../src/base/log.js";
import { connectNats, isConnected } from "../../src/streams/connection/connection.js";
import { consume, type Delivery } from "../../src/streams/access/consume.js";
import { signMessage, type SignedMessage } from "../../src/streams/wire/envelope.js";
import { joinParts } from "../../src/streams/wire/parts.js";
import { Publisher } from "../../src/streams/access/publish.js";
import { StreamReader } from "../../src/streams/access/read.js";
import { nodeConsumer } from "../../src/streams/layout/settings.js";
import { answeredSubject, formatSubject, streamNames } from "../../src/streams/wire/subjects.js";
import { startCluster, type TestCluster } from "../support/cluster.js";
import { eventually } from "../support/eventually.js";
import { failure } from "../support/errors.js";
import { examples } from "../streams/examples.js";
import { reservePort } from "../support/ports.js";

const hourMs = 3_600_000;

describe("the client's NATS layer", () => {
  let cluster: TestCluster;
  let alice: NatsConnection;
  let n1: NatsConnection;
  before(async () => {
    cluster = await startCluster({ nodes: ["n1", "n2"] });
    alice = await cluster.connect("alice");
    n1 = await cluster.connect("n1");
  });
  afterEach(() => eventually("the connections", () => [alice, n1].every(isConnected)));
  after(() => cluster.stop());

  const { subject = "", body = {} } = examples["shares"] ?? {};
  const rid = String(body["rid"]);
  const asked = { subject: answeredSubject(subject) } as SignedMessage;
  const answer = (who: string, more: object = {}): SignedMessage =>
    signMessage(cluster.key(who), streamNames.shares, subject, { ...body, ...more });

  it("collects authentic answers to pending requests, delivered or fetched, and counts other messages", async () => {
    const reader = new StreamReader(alice);
    const collector = new Collector({
      cluster: cluster.cluster,
      client: "alice",
      connection: alice,
      reader,
      log: silentLogger,
    });
    const publisher = new Publisher(n1, new StreamReader(n1), "n1");
    const got: Answer[] = [];
    const end = collector.listen(String(body["session"]));
    await alice.flush();
    await publisher.publish(answer("n1", { n: 1 }));
    // The live copy has passed by when the answer is awaited.
    await alice.flush();
    const take = (one: Answer): void => void got.push(one);
    collector.expect(asked, rid, take);
    await collector.fetch("n1", asked);
    expect(got.map((one) => one.body.n)).to.deep.equal([1]);
    await publisher.publish(answer("n2"));
    await publisher.publish(answer("n1", { node: "n2" }));
    await publisher.publish({ ...answer("n1"), signature: answer("n1", { n: 3 }).signature });
    n1.publish(subject, "junk");
    // An ordinary request has no answer with parts.
    const inParts = joinParts("answer", [{ ...body, part: 0, n: 5 }]);
    await publisher.publish(signMessage(cluster.key("n1"), streamNames.shares, subject, inParts));
    await publisher.publish(answer("n1", { n: 2 }));
    await eventually("the answer", () => got.some((one) => one.body.n === 2));
    expect(Object.fromEntries(collector.refused)).to.deep.equal({
      ERR_UNKNOWN_SENDER: 1,
      ERR_INVALID_MESSAGE: 1,
      ERR_INVALID_SIGNATURE: 2,
    });
    collector.forget(asked, take);
    await publisher.publish(answer("n1", { n: 4 }));
    expect(got).to.have.lengthOf(2);
    end();
    collector.close();
    publisher.close();
  });

  it("is not woken by answers to the client's other sessions, or to a session that has ended", async () => {
    const collector = new Collector({
      cluster: cluster.cluster,
      client: "alice",
      connection: alice,
      reader: new StreamReader(alice),
      log: silentLogger,
    });
    const heard = async (): Promise<number> => {
      await alice.flush();
      const before = alice.stats().inMsgs;
      n1.publish(subject, "junk");
      await n1.flush();
      await alice.flush();
      return alice.stats().inMsgs - before;
    };
    const ends = [collector.listen("another-session-of-its")];
    expect(await heard()).to.equal(0);
    ends.push(collector.listen(String(body["session"])));
    expect(await heard()).to.equal(1);
    for (const end of ends) end();
    expect(await heard()).to.equal(0);
  });

  it("reconnects after a login timeout, and fails if the server does not exist", async () => {
    let tries = 0;
    const server = createServer((near) => {
      near.on("error", () => undefined);
      if (tries++ > 0) {
        const far = connectTo(Number(new URL(cluster.server.url).port), "127.0.0.1");
        near.pipe(far).pipe(near);
        far.on("error", () => near.destroy());
        return;
      }
      near.write('INFO {"server_id":"a","version":"2.10.27","headers":true,"nonce":"n"}\r\n');
      near.end("-ERR 'Authentication Timeout'\r\n");
    }).listen(0, "127.0.0.1");
    await once(server, "listening");
    const { port } = server.address() as AddressInfo;
    const options = { name: "alice", loginFile: join(cluster.dir, "alice.nk"), log: silentLogger };
    const servers = [`nats://127.0.0.1:${port}`];
    const connection = await connectNats({ ...options, servers, timeoutMs: 20_000 });
    expect(tries).to.equal(2);
    await connection.close();
    server.close();
    const nobody = [`nats://127.0.0.1:${await reservePort()}`];
    await failure(
      () => connectNats({ ...options, servers: nobody, timeoutMs: hourMs }),
      "ERR_BROKER_UNREACHABLE",
    );
  });

  it("receives unacknowledged messages again, and acknowledges junk messages", async () => {
    const publisher = new Publisher(alice, new StreamReader(alice), "alice");
    const messages = [1, 2, 3].map((i) => {
      const deal = formatSubject({ kind: "deal", node: "n1", key: String(i).repeat(32) });
      return signMessage(cluster.key("alice"), streamNames.deals, deal, { i });
    });
    const ignored: string[] = [];
    const run = (handle: (delivery: Delivery) => void): AbortController => {
      const stop = new AbortController();
      const { signal } = stop;
      const ignore = (error: HsmError): void => void ignored.push(error.code);
      void consume({
        connection: n1,
        stream: streamNames.deals,
        consumer: nodeConsumer("n1"),
        log: silentLogger,
        signal,
        handle,
        ignore,
      });
      return stop;
    };
    const early = new AbortController();
    const first: string[] = [];
    const crashed = run(({ message, retry }) => {
      first.push(message.hash);
      retry(100);
    });
    await Promise.all(messages.map((message) => publisher.publish(message)));
    alice.publish(messages[0]?.subject.replace(/.$/, "x") ?? "", "junk");
    await eventually("all", () => first.length >= 3 || undefined);
    crashed.abort();
    const second = new Set<string>();
    const again = run(({ message, ack }) => {
      second.add(message.hash);
      ack();
    });
    await eventually("all again", () => second.size === 3 || undefined);
    expect(second).to.deep.equal(new Set(messages.map(({ hash }) => hash)));
    await eventually("the junk", () => ignored.length === 1 || undefined);
    again.abort();
    // A signal that fires while the consumer is looked up ends it all the same.
    const ended = consume({
      connection: n1,
      stream: streamNames.deals,
      consumer: nodeConsumer("n1"),
      log: silentLogger,
      signal: early.signal,
      handle: ({ ack }) => ack(),
      ignore: (_, junk) => junk.ack(),
    });
    early.abort();
    await ended;
    publisher.close();
  });

  it("starts while NATS is down, fails calls meanwhile, works once NATS is up, and can be closed", async () => {
    await cluster.server.stop();
    const configFile = await cluster.clientConfig("bob");
    const client = await connect({ configFile });
    expect(client.connected).to.equal(false);
    await failure(client.keys("zones", { timeoutMs: 300 }), "ERR_BROKER_UNREACHABLE");
    const { signal } = new AbortController();
    const closing = await connect({ configFile });
    const waiting = closing.keys("zones", { signal, timeoutMs: hourMs });
    waiting.catch(() => undefined);
    await closing.close();
    await failure(waiting, "ERR_ABORTED");
    await cluster.server.restart();
    expect(await client.keys("zones", { timeoutMs: 30_000 })).to.deep.equal([]);
    expect(client.connected).to.equal(true);
    await client.close();
    expect(client.connected).to.equal(false);
  });
});
