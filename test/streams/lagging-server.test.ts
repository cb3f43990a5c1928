/**
 * Of several servers any may answer a direct get, also one that has not got the newest messages yet: measured with
 * three servers of 2.9.10, one in twenty gets right behind an acknowledgement finds nothing.
 */
import { expect } from "chai";
import type { StreamInfo } from "@nats-io/jetstream";
import { headers, type Msg, type NatsConnection } from "nats";
import { liveHistory } from "../../src/audit/history/sources.js";
import { entryHash, isContinuedBy } from "../../src/streams/topics/receipts.js";
import type { Archived } from "../../src/streams/wire/receipt-event.js";
import { silentLogger } from "../../src/base/log.js";
import type { StoredMessage } from "../../src/streams/wire/envelope.js";
import { StreamFollower } from "../../src/streams/access/follow.js";
import { Publisher } from "../../src/streams/access/publish.js";
import { StreamReader, type Entry } from "../../src/streams/access/read.js";
import { mayLag } from "../../src/streams/access/replies.js";
import { allKeys, streamNames, storedSubject } from "../../src/streams/wire/subjects.js";
import { startCluster, type TestCluster } from "../support/cluster.js";
import { eventually } from "../support/eventually.js";
import { failure } from "../support/errors.js";
import { keyMessage } from "./messages.js";
import { VirtualClock } from "../support/virtual-clock.js";

const stream = streamNames.keys;
const nowhere = 1_000_000;

describe("reading a stream from a NATS server whose replica lags", () => {
  const clock = new VirtualClock();
  let cluster: TestCluster;
  let connection: NatsConnection;
  let reader: StreamReader;
  let publisher: Publisher;

  before(async () => {
    cluster = await startCluster({ nodes: ["n1", "n2"] });
  });
  after(() => cluster.stop());
  beforeEach(async () => {
    connection = await cluster.connect("n1");
    reader = new StreamReader(connection);
    publisher = new Publisher(connection, reader, "n1");
  });
  afterEach(() => publisher.close());

  async function publish(count: number): Promise<number> {
    let last = 0;
    for (let i = 0; i < count; i++) {
      last = (await publisher.publish(keyMessage(cluster.key("alice"), { i }))).seq;
    }
    return last;
  }

  /** The next `answers` answers come from a server that ends at message `end`. */
  function lag(end: number, answers: number): void {
    const publishIt = connection.publish.bind(connection);
    let left = answers;
    connection.publish = (subject, payload, options) => {
      const isGet = subject === `$JS.API.DIRECT.GET.${stream}`;
      if (!isGet || left === 0) {
        publishIt(subject, payload, options);
        return;
      }
      left--;
      const query = JSON.parse(String(payload)) as { seq?: number; next_by_subj?: string };
      // Who asks for the end gets its own.
      const { seq = end, next_by_subj } = query;
      const shown = { seq: seq > end ? nowhere : seq, next_by_subj };
      publishIt(subject, JSON.stringify(shown), options);
    };
  }

  describe("the stream's state, while such a server answers in place of the leader,", () => {
    /** The next `answers` infos lack the last message, and have this `cluster`. */
    function answerStale(answers: number, raft: object): void {
      const subscribe = connection.subscribe.bind(connection);
      const alter = (reply: Msg): Msg => {
        if (!reply.string().includes("stream_info_response") || answers-- <= 0) return reply;
        const info = { ...reply.json<StreamInfo>(), cluster: raft };
        info.state.last_seq -= 1;
        return Object.assign(reply, { json: () => info });
      };
      connection.subscribe = (subject, options) =>
        subscribe(subject, {
          ...options,
          callback: (error, reply) => options?.callback?.(error, error ? reply : alter(reply)),
        });
    }
    const followers = (...seconds: number[]) => seconds.map((one) => ({ active: one * 1e9 }));

    for (const [name, raft] of [
      ["knows no leader", { replicas: followers(1, 1) }],
      ["leads, but hears no follower", { leader: "s1", replicas: followers(5, 0) }],
    ] as const) {
      it(`is no rollback if that server ${name}`, async () => {
        const last = await publish(2);
        const hash = entryHash(await reader.at(stream, last));
        answerStale(2, raft);
        const receipt = { streams: [`${stream} 1 ${last} ${hash}`] } as unknown as Archived;
        expect(await isContinuedBy(new StreamReader(connection), receipt, stream)).to.equal(true);
      });
    }

    it("is the leader's in an audit, although that server always answers first", async () => {
      const last = await publish(2);
      const stale = (reply: Msg): Msg => {
        const info = { ...reply.json<StreamInfo>(), cluster: {} };
        info.state.last_seq -= 1;
        const data = Buffer.from(JSON.stringify(info));
        return { subject: reply.subject, data, json: () => info } as unknown as Msg;
      };
      const request = connection.request.bind(connection);
      connection.request = async (...all) => stale(await request(...all));
      const subscribe = connection.subscribe.bind(connection);
      connection.subscribe = (subject, options) =>
        subscribe(subject, {
          ...options,
          callback(error, reply) {
            if (!error) void options?.callback?.(error, stale(reply));
            void options?.callback?.(error, reply);
          },
        });
      expect((await liveHistory(connection).bounds())[stream].last).to.equal(last);
    });

    it("counts while the other replicas have not joined yet", () => {
      const replicas = [{ active: 0, current: false, pending: true }];
      expect(mayLag({ cluster: { leader: "s1", replicas } } as unknown as StreamInfo)).to.equal(
        false,
      );
    });

    it("counts if that server leads a majority, or if the caller accepts any replica", async () => {
      const last = await publish(2);
      answerStale(1, { leader: "s1", replicas: followers(5, 1) });
      expect((await new StreamReader(connection).state(stream))?.last).to.equal(last - 1);
      answerStale(1, {});
      expect((await new StreamReader(connection).state(stream, "any"))?.last).to.equal(last - 1);
    });
  });

  it("finds a message that this server does not have yet", async () => {
    const last = await publish(3);
    lag(last - 1, 4);
    const entries: Entry[] = [];
    for await (const entry of reader.replay(stream, last - 2, last)) entries.push(entry);
    expect(entries.map(({ seq }) => seq)).to.deep.equal([last - 2, last - 1, last]);
  });

  it("does not skip a message that reaches the server, together with a later message, just after the last retry", async () => {
    const last = await publish(2);
    // Each of the eight tries asks twice.
    lag(last - 2, 16);
    expect((await reader.at(stream, last - 1))?.seq).to.equal(last - 1);
  });

  it("soon asks another server if the first does not answer", async () => {
    const last = await publish(1);
    const publishIt = connection.publish.bind(connection);
    connection.publish = () => void (connection.publish = publishIt);
    clock.install();
    const entry = reader.at(stream, last);
    // The first question times out only after two seconds.
    await clock.advance(1000);
    expect((await entry)?.seq).to.equal(last);
  });

  it("fails with ERR_BROKER_UNREACHABLE if the replica never catches up and no other server is available", async () => {
    const last = await publish(2);
    lag(last - 1, Infinity);
    await failure(reader.at(stream, last), "ERR_BROKER_UNREACHABLE");
  });

  it("does not mistake the lag for a truncated stream", async () => {
    const last = await publish(3);
    lag(last - 2, 3);
    expect(await reader.lastSeq(stream, allKeys, last)).to.equal(last);
  });

  describe("a reader that follows the stream continuously", () => {
    let applied: number[];
    let follower: StreamFollower;

    beforeEach(async () => {
      applied = [];
      // Its periodic poll never fires, and so finds nothing in place of what is tested.
      clock.install();
      follower = new StreamFollower({
        connection,
        reader,
        stream,
        filter: allKeys,
        log: silentLogger,
        apply: ({ seq }) => void applied.push(seq),
      });
      clock.uninstall();
      await follower.catchUp();
    });
    afterEach(() => follower.close());

    /** By another process. */
    async function storeElsewhere(): Promise<void> {
      const { subject, payload, signature } = keyMessage(cluster.key("alice"));
      const elsewhere = await cluster.connect("bob");
      const h = headers();
      h.set("Thsm-Sig", signature);
      await elsewhere.request(subject, payload, { headers: h, timeout: 20_000 });
      elsewhere.publish(storedSubject(subject));
    }

    it("applies every event promptly", async () => {
      const before = follower.applied;
      // The end that it is told is the old one: only a second look finds the message.
      lag(before, 1);
      await storeElsewhere();
      await eventually("the event", () => applied.at(-1) === before + 1);
    });

    it("counts as caught up only once it has read what this process has stored", async () => {
      const before = follower.applied;
      lag(before, 4);
      await publish(1);
      await follower.catchUp();
      expect(applied.at(-1)).to.equal(before + 1);
    });

    it("catches up to the last sequence number that its caller supplies, although the replica does not have that message at first", async () => {
      await storeElsewhere();
      const end = async (): Promise<number> => (await reader.state(stream))?.last ?? 0;
      const known = await end();
      lag(known - 1, 4);
      const seen: number[] = [];
      const apply = ({ seq }: StoredMessage): void => void seen.push(seq);
      const common = { connection, reader, stream, filter: allKeys, log: silentLogger };
      const another = new StreamFollower({ ...common, end, apply });
      await another.catchUp();
      await another.close();
      expect(seen.at(-1)).to.equal(known);
    });
  });
});
