import { expect } from "chai";
import { headers, type NatsConnection } from "nats";
import { silentLogger } from "../../src/base/log.js";
import { StreamFollower } from "../../src/streams/access/follow.js";
import { Publisher } from "../../src/streams/access/publish.js";
import { StreamReader, type Entry } from "../../src/streams/access/read.js";
import { allKeys, streamNames } from "../../src/streams/wire/subjects.js";
import { startCluster, type TestCluster } from "../support/cluster.js";
import { eventually } from "../support/eventually.js";
import { failure } from "../support/errors.js";
import { messageHeaders } from "../../src/streams/connection/headers.js";
import { keyMessage } from "./messages.js";
import { VirtualClock } from "../support/virtual-clock.js";

const stream = streamNames.keys;

async function all(entries: AsyncIterable<Entry>): Promise<Entry[]> {
  const found: Entry[] = [];
  for await (const entry of entries) found.push(entry);
  return found;
}

describe("reading a stream", () => {
  const clock = new VirtualClock();
  let cluster: TestCluster;
  let connection: NatsConnection;
  let reader: StreamReader;
  let publisher: Publisher;

  beforeEach(async () => {
    cluster = await startCluster({ nodes: ["n1", "n2"] });
    connection = await cluster.connect("alice");
    reader = new StreamReader(connection);
    publisher = new Publisher(connection, reader, "alice");
  });
  afterEach(async () => {
    publisher.close();
    await cluster.stop();
  });

  async function publish(count: number): Promise<string[]> {
    const messages = Array.from({ length: count }, (_, i) =>
      keyMessage(cluster.key("alice"), { i }),
    );
    await Promise.all(messages.map((message) => publisher.publish(message)));
    return messages.map(({ hash }) => hash);
  }

  function follow(applied: string[]): StreamFollower {
    return new StreamFollower({
      connection,
      reader,
      stream,
      filter: allKeys,
      log: silentLogger,
      apply: ({ hash }) => void applied.push(hash),
    });
  }

  it("finds an entry by its time, unless the nats-server release is too old", async () => {
    await publish(3);
    const time = new Date(Date.now() + 2);
    await eventually("that time", () => Date.now() > time.getTime());
    const last = await reader.lastSeq(stream, allKeys);
    await publisher.publish(keyMessage(cluster.key("alice"), { i: 3 }));
    const isOld = /^2\.(9|10)\./.test(connection.info?.version ?? "");
    expect((await reader.nextEntry(stream, allKeys, time))?.seq).to.equal(isOld ? 1 : last + 1);
  });

  it("replays 2,000 messages in order", async () => {
    const hashes = await publish(2000);
    const entries = await all(reader.replay(stream, 1, 2000));
    expect(entries.map((entry) => ("message" in entry ? entry.message.hash : ""))).to.deep.equal(
      hashes,
    );
    expect(entries.map(({ seq }) => seq)).to.deep.equal(hashes.map((_, i) => i + 1));
  });

  it("retries until it gets a key event, if the first answers come from a replica that lacks the event", async () => {
    const [hash] = await publish(2);
    const send = connection.publish.bind(connection);
    let answers = 0;
    connection.info!.cluster = "three";
    connection.publish = (subject, query, options) => {
      const isDamaged = subject.includes("DIRECT.GET") && ++answers <= 18;
      const moved = (query as string)
        .replace('"seq":1}', '"seq":9}')
        .replace('"seq":1,', '"seq":2,');
      send(subject, isDamaged ? moved : query, options);
    };
    expect(await reader.at(stream, 1)).to.have.nested.property("message.hash", hash);
  });

  it("reports a junk entry at its position, and continues after it", async () => {
    await publish(1);
    connection.publish("thsm.v1.key.junk", "no signature");
    connection.publish("thsm.v1.key.junk", "two", {
      headers: (() => {
        const h = messageHeaders(keyMessage(cluster.key("alice")));
        h.append("Thsm-Sig", h.get("Thsm-Sig"));
        return h;
      })(),
    });
    await connection.flush();
    await publish(1);
    const entries = await all(reader.replay(stream, 1, 4));
    expect(entries.map((entry) => ("junk" in entry ? entry.junk.code : "ok"))).to.deep.equal([
      "ok",
      "ERR_INVALID_SIGNATURE",
      "ERR_INVALID_SIGNATURE",
      "ok",
    ]);
  });

  it("is not stopped by a stored message that looks like the server's own answer", async () => {
    await publish(1);
    for (const status of [404, 408, 503]) {
      for (const text of ["", "x"]) {
        connection.publish("thsm.v1.key.poison", text, { headers: headers(status, "Gone") });
      }
    }
    await connection.flush();
    await publish(1);
    const entries = await all(reader.replay(stream, 1, 8));
    expect(entries.map((entry) => "junk" in entry)).to.deep.equal(
      [1, 2, 3, 4, 5, 6, 7, 8].map((seq) => seq > 1 && seq < 8),
    );
    expect(await reader.lastSeq(stream, allKeys)).to.equal(8);
    expect(await reader.last(stream, "thsm.v1.key.poison")).to.equal(undefined);
  });

  it("trusts the headers that the NATS server adds, not forged copies that a sender put before them", async () => {
    const message = keyMessage(cluster.key("alice"));
    const h = messageHeaders(message);
    for (const name of ["Nats-Stream", "Nats-Subject", "Nats-Sequence", "Nats-Time-Stamp"]) {
      h.append(name, "777");
    }
    await connection.request(message.subject, message.payload, { headers: h, timeout: 20_000 });
    const entry = await reader.at(stream, 1);
    expect(entry).to.deep.include({ seq: 1 });
    expect(entry !== undefined && "message" in entry && entry.message.hash).to.equal(message.hash);
    await publish(1);
    expect((await all(reader.replay(stream, 1, 2)))[0]).to.deep.equal(entry);
  });

  it("rejects a returned message whose subject is not the requested subject", async () => {
    const [one, other] = [keyMessage(cluster.key("alice")), keyMessage(cluster.key("alice"))];
    await publisher.publish(one);
    await publisher.publish(other);
    for (const asked of [one.subject, "thsm.v1.key.*", "thsm.v1.key.>"]) {
      expect((await reader.last(stream, asked))?.subject, asked).to.match(
        /^thsm\.v1\.key\.\w{32}$/,
      );
    }
    const send = connection.publish.bind(connection);
    connection.publish = (subject, ...rest) =>
      send(subject.replace(one.subject, other.subject), ...rest);
    const error = await failure(reader.last(stream, one.subject), "ERR_BROKER");
    expect(error.message).to.equal(
      `asked for a message on ${one.subject}, got one on ${other.subject}`,
    );
  });

  it("returns nothing if no message matches", async () => {
    expect(await reader.lastSeq(stream, allKeys)).to.equal(0);
    expect(await all(reader.replay(stream, 1, 0))).to.deep.equal([]);
  });

  it("reports a missing read permission at once", async () => {
    // No timeout can end the wait.
    clock.install();
    const error = await failure(reader.lastSeq(streamNames.audit, "thsm.v1.audit.>"), "ERR_BROKER");
    expect(error.message).to.include("not permitted");
  });

  it("delivers the messages from the beginning, and continues after the NATS server is killed and restarted", async function () {
    this.timeout(120_000);
    const before = await publish(50);
    const applied: string[] = [];
    const follower = follow(applied);
    await follower.catchUp();
    expect(applied).to.deep.equal(before);
    const during = publish(200);
    await cluster.server.kill();
    await cluster.server.restart();
    const hashes = new Set([...before, ...(await during)]);
    await follower.catchUp();
    expect(applied).to.have.lengthOf(hashes.size);
    expect(new Set(applied)).to.deep.equal(hashes);
    // And live, without being asked.
    const [live = ""] = await publish(1);
    await eventually("the live message", () => applied.at(-1) === live || undefined);
    await follower.close();
  });

  it("has applied, when catchUp returns, everything that was stored before the call", async () => {
    const applied: string[] = [];
    const follower = follow(applied);
    for (let round = 0; round < 20; round++) {
      const hashes = await publish(5);
      await Promise.all([
        follower.catchUp(),
        follower.catchUp().then(() => expect(applied).to.include.members(hashes)),
      ]);
    }
    await follower.close();
  });

  it("continues after an event that cannot be applied", async () => {
    const hashes = await publish(3);
    const applied: string[] = [];
    const follower = new StreamFollower({
      connection,
      reader,
      stream,
      filter: allKeys,
      log: silentLogger,
      apply: ({ seq, hash }) => {
        if (seq === 2) throw new TypeError("a defect");
        applied.push(hash);
      },
    });
    await follower.catchUp();
    expect(applied).to.deep.equal([hashes[0], hashes[2]]);
    expect(follower.applied).to.equal(3);
    await follower.close();
  });

  it("notices that a stream has become shorter", async () => {
    await publish(3);
    const applied: string[] = [];
    const follower = follow(applied);
    await follower.catchUp();
    const shorter = await startCluster({ nodes: ["n1", "n2"] });
    try {
      const other = await shorter.connect("alice");
      const rolledBack = new StreamReader(other);
      reader.lastSeq = (...where) => rolledBack.lastSeq(...where);
      const error = await failure(follower.catchUp(), "ERR_AUDIT_MISMATCH");
      expect(error.message).to.equal(
        "THSM_KEY ends at message 0, but this process has already read up to message 3",
      );
    } finally {
      await follower.close();
      await shorter.stop();
    }
  });

  it("does not claim to have caught up when it was closed meanwhile", async () => {
    await publish(300);
    const applied: string[] = [];
    const follower = follow(applied);
    // With batches, all 300 can arrive in one turn, so the first message closes it.
    applied.push = () => {
      void follower.close();
      return 0;
    };
    await failure(follower.catchUp(), "ERR_ABORTED");
  });

  it("reports that a closed connection does not answer", async () => {
    await connection.close();
    await failure(reader.at(stream, 1), "ERR_BROKER_UNREACHABLE");
  });
});
