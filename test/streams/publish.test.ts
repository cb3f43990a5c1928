import { expect } from "chai";
import type { NatsConnection } from "nats";
import { provisioner } from "../../src/deployment/nats-permissions.js";
import { burstUnits } from "../../src/streams/access/budget.js";
import { isConnected } from "../../src/streams/connection/connection.js";
import { signMessage } from "../../src/streams/wire/envelope.js";
import { provision } from "../../src/streams/layout/provision.js";
import { Publisher } from "../../src/streams/access/publish.js";
import { StreamReader } from "../../src/streams/access/read.js";
import { formatSubject, streamNames } from "../../src/streams/wire/subjects.js";
import { startCluster, testLimits, type TestCluster } from "../support/cluster.js";
import { failure } from "../support/errors.js";
import { request } from "./messages.js";
import { randomId } from "../support/ids.js";
import { eventually } from "../support/eventually.js";

describe("publishing into a stream", () => {
  let cluster: TestCluster;
  let connection: NatsConnection;
  let reader: StreamReader;
  let publisher: Publisher;

  before(async () => {
    cluster = await startCluster({
      limits: { ...testLimits, audit: 16 * 1024, keys: 16 * 1024 },
      nodes: ["n1", "n2"],
    });
    connection = await cluster.connect("alice");
    reader = new StreamReader(connection);
    publisher = new Publisher(connection, reader, "alice");
  });
  afterEach(() => eventually("the connection", () => isConnected(connection)));
  after(async () => {
    publisher.close();
    await cluster.stop();
  });

  const noticeLoss = (): Promise<unknown> =>
    eventually("the loss of the server", () => !isConnected(connection));

  it("delays a message while the member exceeds its rate limit, and then stores it", async () => {
    const own = await cluster.connect("alice");
    const paced = new Publisher(own, new StreamReader(own), "alice", "client");
    const real = own.stats.bind(own);
    own.stats = () => ({ ...real(), outMsgs: real().outMsgs + 100 * burstUnits });
    const sent = real().outMsgs;
    const stored = paced.publish(request(cluster.key("alice")));
    expect(real().outMsgs).to.equal(sent);
    own.stats = real;
    await stored.finally(() => paced.close());
    await own.close();
  });

  it("stores 2,000 messages exactly once although the server is killed in the middle", async function () {
    this.timeout(120_000);
    const { seq: before } = await publisher.publish(request(cluster.key("alice")));
    const messages = Array.from({ length: 2000 }, (_, i) => request(cluster.key("alice"), { i }));
    const stored = messages.map((message) => publisher.publish(message, { timeoutMs: 60_000 }));
    await stored[300];
    await cluster.server.kill();
    await noticeLoss();
    await cluster.server.restart();
    const seqs = (await Promise.all(stored)).map(({ seq }) => seq);
    expect(new Set(seqs).size).to.equal(2000);
    expect(publisher.pending).to.equal(0);
    // The requests' own subjects hold what was sent, and the stream holds nothing else.
    const last = await reader.last(streamNames.requests, messages.at(-1)?.subject ?? "");
    expect(last?.hash).to.equal(messages.at(-1)?.hash);
    expect(Math.max(...seqs)).to.equal(before + 2000);
  });

  it("treats a repeated message as stored", async () => {
    const message = request(cluster.key("alice"));
    const first = await publisher.publish(message);
    expect(await publisher.publish(message)).to.deep.equal(first);
  });

  it("stores a repeated key event only once, unless the caller sets isRepeat", async () => {
    const subject = formatSubject({ kind: "key", key: randomId() });
    const message = signMessage(cluster.key("alice"), streamNames.keys, subject, {});
    const { seq } = await publisher.publish(message);
    expect(await publisher.publish(message)).to.deep.equal({ seq });
    expect(await publisher.publish(message, { isRepeat: true })).to.deep.equal({ seq: seq + 1 });
  });

  it("does not advise archiving if the full stream is THSM_KEY", async () => {
    const subject = formatSubject({ kind: "key", key: randomId() });
    const fill = async (): Promise<void> => {
      for (let i = 0; i < 40; i++) {
        const filler = { i, text: "x".repeat(1000) };
        await publisher.publish(signMessage(cluster.key("alice"), "THSM_KEY", subject, filler));
      }
    };
    const error = await failure(fill(), "ERR_STREAM_FULL");
    expect(error.message).to.match(/^THSM_KEY is full .*: run thsm agent set --key-storage/);
  });

  it("reports that a stream is full, and how to continue", async () => {
    const session = randomId();
    const subject = formatSubject({ kind: "client-audit", client: "alice", session });
    const fill = async (): Promise<void> => {
      for (let i = 0; i < 40; i++) {
        const filler = { i, text: "x".repeat(1000) };
        await publisher.publish(signMessage(cluster.key("alice"), "THSM_AUDIT", subject, filler));
      }
    };
    const error = await failure(fill(), "ERR_STREAM_FULL");
    expect(error.message).to.match(/^THSM_AUDIT is full .*: archive it, or raise/);
  });

  it("does not report a stream as full when a message is merely too long", async () => {
    const long = request(cluster.key("alice"), { text: "x".repeat(200 * 1024) });
    const error = await failure(publisher.publish(long), "ERR_BROKER");
    expect(error.message).to.include("message size exceeds maximum");
  });

  it("reports at once that a login may not publish on the subject", async () => {
    const foreign = request(cluster.key("alice"), {}, "bob");
    const error = await failure(publisher.publish(foreign, { timeoutMs: 3_600_000 }), "ERR_BROKER");
    expect(error.message).to.include("does not permit");
  });

  it("does not accept an acknowledgement that names another stream", async () => {
    const message = { ...request(cluster.key("alice")), stream: "THSM_KEY" } as const;
    const error = await failure(publisher.publish(message), "ERR_BROKER");
    expect(error.message).to.equal("expected an ack of THSM_KEY, got one of THSM_REQ");
  });

  it("ends with the caller's AbortSignal, before or during the wait", async () => {
    const abort = new AbortController();
    await cluster.server.stop();
    await noticeLoss();
    const waiting = publisher.publish(request(cluster.key("alice")), { signal: abort.signal });
    expect(publisher.pending).to.equal(1);
    abort.abort();
    await failure(waiting, "ERR_ABORTED");
    const { signal } = abort;
    await failure(publisher.publish(request(cluster.key("alice")), { signal }), "ERR_ABORTED");
    expect(publisher.pending).to.equal(0);
    await cluster.server.restart();
  });

  it("times out at its deadline, and does not buffer abandoned messages during an outage", async function () {
    this.timeout(120_000);
    await cluster.server.stop();
    await noticeLoss();
    const lost = request(cluster.key("alice"));
    await failure(publisher.publish(lost, { timeoutMs: 300 }), "ERR_BROKER_UNREACHABLE");
    await cluster.server.restart();
    await publisher.publish(request(cluster.key("alice")));
    expect(await reader.last(streamNames.requests, lost.subject)).to.equal(undefined);
  });

  it("resends a lost message even if the clock is set back meanwhile", async () => {
    const send = connection.publish.bind(connection);
    connection.publish = () => void (connection.publish = send);
    const stored = publisher.publish(request(cluster.key("alice")));
    const { now } = Date;
    Date.now = () => now() - 3_600_000;
    try {
      expect((await stored).seq).to.be.above(0);
    } finally {
      Date.now = now;
    }
  });

  it("fails pending and new messages once the publisher is closed", async () => {
    const own = await cluster.connect("bob");
    const closing = new Publisher(own, new StreamReader(own), "bob");
    await own.flush();
    const waiting = closing.publish(request(cluster.key("bob"), {}, "bob"));
    closing.close();
    await failure(waiting, "ERR_ABORTED");
    await failure(closing.publish(request(cluster.key("bob"), {}, "bob")), "ERR_ABORTED");
  });
});

describe("publishing into a stream that has not been created yet", () => {
  it("waits until the stream exists", async () => {
    const cluster = await startCluster({ isBare: true, nodes: ["n1", "n2"] });
    try {
      const connection = await cluster.connect("alice");
      const publisher = new Publisher(connection, new StreamReader(connection), "alice");
      const stored = publisher.publish(request(cluster.key("alice")));
      await eventually("the answer that no stream listens", () => connection.stats().inMsgs > 0);
      await provision(await cluster.connect(provisioner), testLimits, [], 1);
      expect(await stored).to.deep.equal({ seq: 1 });
      publisher.close();
    } finally {
      await cluster.stop();
    }
  });
});
