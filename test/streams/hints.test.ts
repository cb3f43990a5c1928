/** @module Hints make readers prompt, and cost little. */
import { expect } from "chai";
import type { NatsConnection } from "nats";
import { silentLogger } from "../../src/base/log.js";
import { messageHeaders } from "../../src/streams/connection/headers.js";
import { signMessage } from "../../src/streams/wire/envelope.js";
import { StreamFollower } from "../../src/streams/access/follow.js";
import { Publisher } from "../../src/streams/access/publish.js";
import { StreamReader } from "../../src/streams/access/read.js";
import { allKeys, storedSubject, type StreamName } from "../../src/streams/wire/subjects.js";
import { startCluster, type TestCluster } from "../support/cluster.js";
import { eventually } from "../support/eventually.js";

describe("the notifications that tell a stream's readers of newly stored messages", () => {
  const heard: string[] = [];
  let cluster: TestCluster;
  let auditor: NatsConnection;

  before(async () => {
    cluster = await startCluster({ nodes: ["n1", "n2"] });
    auditor = await cluster.connect("aud");
    auditor.subscribe("thsm.v1.stored.>", {
      callback: (_, { subject, data }) =>
        void heard.push(`${subject} ${Buffer.from(data).toString().replace(/^\d+$/, "SEQ")}`),
    });
    await auditor.flush();
  });
  after(() => cluster.stop());
  beforeEach(() => void (heard.length = 0));

  /** Like a short command, it disconnects right after the last acknowledgement. */
  async function publish(name: string, subjects: string[]): Promise<void> {
    const connection = await cluster.connect(name);
    const reader = new StreamReader(connection);
    const publisher = new Publisher(connection, reader, name);
    for (const subject of subjects) {
      const stream = `THSM_${subject.split(".")[0]?.toUpperCase()}` as StreamName;
      await publisher.publish(signMessage(cluster.key(name), stream, `thsm.v1.${subject}`, {}));
    }
    await connection.close();
  }

  for (const [name, unread, awaited] of [
    [
      "alice",
      ["req.alice.s.1", "audit.client.alice.s", "deal.n1.k"],
      ["key.k", "key.object.alice.zones.o", "audit.blame.alice.n1"],
    ],
    ["n1", ["share.n1.alice.s.1", "audit.node.n1", "audit.node.n1.checkpoint"], ["key.k"]],
    ["op", ["audit.operator.op"], ["key.tls", "audit.operator.op.n1"]],
  ] as const) {
    it(`are sent only for those messages of ${name} that readers wait for`, async () => {
      await publish(name, [...unread, ...awaited]);
      await eventually("the hints", () => heard.length >= awaited.length);
      expect(heard).to.deep.equal(awaited.map((subject) => `thsm.v1.stored.${subject} SEQ`));
    });
  }

  describe("for a reader that has caught up", () => {
    const subject = storedSubject("thsm.v1.key.k");
    const applied: number[] = [];
    let [alice, node]: NatsConnection[] = [];
    let follower: StreamFollower;
    let [ends, count, leaderEnd] = [0, 0, Infinity];
    let held: Promise<void> | undefined;

    /** Stores an event, and sends the hint only if `isHinted`. Returns its sequence number. */
    async function store(isHinted: boolean): Promise<number> {
      const body = { count: count++ };
      const message = signMessage(cluster.key("alice"), "THSM_KEY", "thsm.v1.key.k", body);
      if (isHinted)
        return (await new Publisher(alice!, new StreamReader(alice!), "alice").publish(message))
          .seq;
      const options = { headers: messageHeaders(message), timeout: 20_000 };
      return (await alice!.request(message.subject, message.payload, options)).json<{
        seq: number;
      }>().seq;
    }
    const reach = (seq: number) => eventually("the event", () => follower.applied === seq);

    before(async () => {
      [alice, node] = [await cluster.connect("alice"), await cluster.connect("n1")];
    });
    beforeEach(async () => {
      leaderEnd = Infinity;
      const reader = new StreamReader(node!);
      const end = async (): Promise<number> => {
        ends++;
        return Math.min(leaderEnd, (await reader.state("THSM_KEY"))!.last);
      };
      const common = { stream: "THSM_KEY", filter: allKeys, log: silentLogger } as const;
      const apply = ({ seq }: { seq: number }) => (applied.push(seq), held);
      follower = new StreamFollower({ ...common, connection: node!, reader, end, apply });
      await follower.catchUp();
      [ends, applied.length] = [0, 0];
    });
    afterEach(() => follower.close());

    it("spare it the request for the stream's end", async () => {
      for (let i = 0; i < 10; i++) await reach(await store(true));
      // A poll may fall into this time.
      expect(ends).to.be.below(3);
    });

    for (const [name, payloadOf] of [
      ["the newest number", (seq: number) => `${seq}`],
      ["no number, as a stream that republishes sends it", () => ""],
      ["a number beyond the stream's end", () => "999999999999999"],
      ["other content", (seq: number) => `{"stream":"THSM_KEY","seq":${seq}}`],
    ] as const) {
      it(`make it read each event once and in order, with ${name}`, async () => {
        const all = [await store(false), await store(false), await store(false)];
        const before = node!.stats().outMsgs;
        alice!.publish(subject, payloadOf(all[2]!));
        await reach(all[2]!);
        expect(applied).to.deep.equal(all);
        expect(node!.stats().outMsgs - before).to.be.below(20);
      });
    }

    it("do not make it read beyond the leader's end with a number that is too high", async () => {
      leaderEnd = follower.applied;
      const seq = await store(false);
      alice!.publish(subject, `${seq + 1}`);
      await eventually("the request for the end", () => ends > 0);
      await follower.catchUp();
      expect(applied).to.deep.equal([]);
    });

    it("do not stand in for the stream's end when it must catch up", async () => {
      let release = (): void => {};
      held = new Promise((resolve) => (release = resolve));
      await store(true);
      await eventually("the first event", () => applied.length > 0);
      await store(true);
      const unhinted = await store(false);
      const caughtUp = follower.catchUp();
      release();
      await caughtUp;
      expect(follower.applied).to.equal(unhinted);
    });
  });

  describe("when an attacker sends a flood of notifications", () => {
    let [alice, node]: NatsConnection[] = [];
    let follower: StreamFollower;

    function follow(end: () => Promise<number>): void {
      const common = { stream: "THSM_KEY", filter: allKeys, log: silentLogger } as const;
      const reader = new StreamReader(node!);
      follower = new StreamFollower({ ...common, connection: node!, reader, end, apply: () => {} });
    }
    /** Resolves when the follower has received the hint. */
    const hint = (): Promise<void> =>
      new Promise((resolve) => {
        const subject = storedSubject("thsm.v1.key.k");
        node!.subscribe(subject, { max: 1, callback: () => resolve() });
        void node!.flush().then(() => alice!.publish(subject));
      });

    before(async () => {
      [alice, node] = [await cluster.connect("alice"), await cluster.connect("n1")];
    });
    afterEach(() => follower.close());

    it("cause at most five reads in 100 ms", async () => {
      let reads = 0;
      follow(async () => (reads++, 0));
      const startMs = performance.now();
      for (let i = 0; i < 300; i++) await hint();
      expect(reads).to.be.within(1, 5 * Math.ceil((performance.now() - startMs) / 100) + 5);
    });

    it("do not hold up a reader that must catch up", async () => {
      follow(() => hint().then(() => new Promise((resolve) => setTimeout(resolve, 110, 0))));
      await follower.catchUp();
    });
  });
});
