/** @module Which requests reach a node, when its sources lose, repeat and reorder them. The stream and the clock are simulated. */
import { expect } from "chai";
import * as fc from "fast-check";
import { HsmError } from "../../src/base/errors.js";
import type { Cluster } from "../../src/identity/cluster.js";
import { RequestFeed } from "../../src/node/signing/request-feed.js";
import { RequestPoll } from "../../src/node/signing/request-poll.js";
import { ReadDenied } from "../../src/streams/access/questions.js";
import type { Entry, StreamReader } from "../../src/streams/access/read.js";
import type { StoredMessage } from "../../src/streams/wire/envelope.js";
import { VirtualClock } from "../support/virtual-clock.js";

const members = ["alice", "bob"].map((name) => ({ name, role: "client" }));
const upTo = (last: number, first = 1): number[] =>
  Array.from({ length: last - first + 1 }, (_, at) => first + at);
/** A nanosecond apart. */
const timeOf = (seq: number): string => `2027-01-01T00:00:00.${String(seq).padStart(9, "0")}Z`;

class World {
  readonly stream: StoredMessage[] = [];
  /** Of the current run of the node. */
  handled: number[] = [];
  readonly recorded = new Set<number>();
  first = 1;
  /** Requests up to this one have expired. */
  expired = 0;
  failure: Error | undefined;
  /** How far the server that reports the state is behind. */
  lag = 0;
  reads = 0;
  feed!: RequestFeed;
  poll!: RequestPoll;
  #run = new AbortController();

  store(count = 1, client = "alice"): number {
    for (let i = 0; i < count; i++) {
      const seq = this.stream.length + 1;
      const subject = `thsm.v1.req.${client}.session.${seq}`;
      this.stream.push({ seq, subject, hash: `hash ${seq}`, time: timeOf(seq) } as StoredMessage);
    }
    return this.stream.length;
  }

  start(seen = 0): this {
    this.stop();
    [this.#run, this.handled] = [new AbortController(), []];
    const cluster = { members } as unknown as Cluster;
    const common = { cluster, reader: this.#reader(), signal: this.#run.signal };
    this.feed = new RequestFeed({
      ...common,
      stored: this.stream.length,
      seen,
      isOver: (time) => time <= timeOf(this.expired),
      record: ({ seq }) => Promise.resolve(void this.recorded.add(seq)),
      handle: ({ seq }) => this.handled.push(seq),
    });
    this.poll = new RequestPoll({ ...common, feed: this.feed });
    void this.poll.run();
    return this;
  }

  stop(): void {
    this.#run.abort();
  }

  push(seq: number, changes: Partial<StoredMessage> = {}, pending = 0): void {
    const message = { ...this.stream[seq - 1]!, ...changes };
    this.poll.delivered(seq, pending);
    if (this.feed.admits(seq, message.subject)) this.feed.take({ seq, message });
  }

  get sorted(): number[] {
    return this.handled.toSorted((one, other) => one - other);
  }

  #reader(): StreamReader {
    const read = (from: number, to = Infinity): Entry[] => {
      this.reads += 1;
      if (this.failure) throw this.failure;
      const found = this.stream.slice(Math.max(from, this.first) - 1, to);
      return found.map((message) => ({ seq: message.seq, message }));
    };
    return {
      state: () => Promise.resolve({ first: this.first, last: this.stream.length - this.lag }),
      replay: (_stream: string, from: number, to: number) => read(from, to),
      nextEntry: (_stream: string, filter: string, from: number) =>
        Promise.resolve(
          read(from).find(({ seq }) =>
            this.stream[seq - 1]!.subject.startsWith(filter.slice(0, -1)),
          ),
        ),
    } as unknown as StreamReader;
  }
}

describe("a node's reader of signing requests from THSM_REQ", () => {
  const clock = new VirtualClock();
  let world: World;
  beforeEach(() => {
    clock.install();
    world = new World();
  });
  afterEach(() => world.stop());

  it("passes on every stored request exactly once, although deliveries are lost or repeated and reads fail for a while", async () => {
    const steps = fc.array(
      fc.tuple(fc.constantFrom("push", "lose", "repeat", "fail", "heal", "wait"), fc.nat(700)),
      { maxLength: 25 },
    );
    const property = fc.property(steps, async (all) => {
      world.stop();
      world = new World().start();
      for (const [step, size] of all) {
        const before = world.stream.length;
        if (step === "push") for (const seq of upTo(world.store(size), before + 1)) world.push(seq);
        if (step === "lose") world.store(size % 50);
        if (step === "repeat" && before > 0) world.push(before - (size % before));
        if (step === "fail") world.failure = new HsmError("ERR_BROKER_UNREACHABLE", "no answer");
        if (step === "heal") world.failure = undefined;
        if (step === "wait") await clock.advance(size);
      }
      world.failure = undefined;
      await clock.advance(10_000);
      expect(world.sorted).to.deep.equal(upTo(world.stream.length));
      expect(world.recorded.size).to.equal(world.stream.length);
    });
    await fc.assert(property, { numRuns: 8 });
  }).timeout(60_000);

  it("passes on requests that the node saw before a restart, but may not have answered", async () => {
    world.store(3000);
    world.start(2990);
    await clock.advance(1000);
    expect(world.sorted).to.deep.equal(upTo(3000, 2990 - 1023));
  });

  it("needs no more reads after a long downtime than after a short downtime", async () => {
    world.expired = world.store(100_000) - 40;
    world.start(10);
    await clock.advance(900);
    expect(world.sorted).to.deep.equal(upTo(100_000, 99_961));
    expect(world.reads).to.be.below(6);
  });

  it("passes on no request if all have expired, but still records the last one for checkpoints", async () => {
    world.expired = world.store(100);
    world.start();
    await clock.advance(100);
    expect([world.handled, world.recorded.has(100)]).to.deep.equal([[], true]);
  });

  it("skips requests that the stream has removed", async () => {
    world.start();
    world.store(100);
    world.first = 90;
    world.push(100);
    await clock.advance(100);
    expect(world.sorted).to.deep.equal(upTo(100, 90));
  });

  it("drops a repeated delivery, but passes on a different message with the same sequence number", () => {
    world.start().push(world.store());
    world.push(1);
    world.push(1, { hash: "other" });
    expect(world.handled).to.deep.equal([1, 1]);
  });

  for (const flooder of ["bob", "invented names"]) {
    it(`passes on another client's request at once during a flood from ${flooder}, and reads the rest of the flood later`, async () => {
      world.start();
      for (let i = 0; i < 3000; i++)
        world.push(world.store(1, flooder === "bob" ? "bob" : `x${i}`));
      world.push(world.store());
      expect(world.handled).to.deep.equal([...upTo(512), 3001]);
      await clock.advance(2000);
      expect(world.sorted).to.deep.equal(upTo(3001));
    });
  }

  describe("during a flood that was stored faster than the node reads", () => {
    /** Bob's requests were stored `apartMs` apart, and the node needs a millisecond for each. */
    async function admitted(count: number, apartMs: number, fromMs = 0): Promise<number> {
      let sum = 0;
      for (let i = 0; i < count; i++) {
        const time = new Date(fromMs + i * apartMs).toISOString();
        if (world.feed.admits(world.store(1, "bob"), "thsm.v1.req.bob.session.0", time)) sum++;
        if (i % 100 === 99) await clock.advance(100);
      }
      return sum;
    }

    it("passes on only the flood's first requests until the flood has ended", async () => {
      world.start();
      expect(await admitted(1900, 0.4)).to.equal(512);
      await clock.advance(2000);
      expect(await admitted(10, 1, 10_000)).to.equal(10);
    });

    it("does not reset the flooding client's rate limit when a poll returns requests with older timestamps", async () => {
      world.start();
      let sum = 0;
      for (let i = 0; i < 15; i++) {
        sum += await admitted(100, 0.1, 1000 + 10 * i);
        world.feed.admits(1, "thsm.v1.req.bob.session.0", new Date(i).toISOString(), "poll");
      }
      expect(sum).to.equal(512);
    });

    it("passes on all requests of a client that stays within the rate limit", async () => {
      world.start();
      expect(await admitted(1900, 0.5)).to.equal(1900);
    });

    it("keeps passing on requests if the stream's timestamps stop advancing", async () => {
      world.start();
      expect(await admitted(4000, 0)).to.equal(1024);
    });
  });

  it("fetches an undelivered request at once, however long another client's flood has lasted", async () => {
    world.start();
    for (let i = 0; i < 20_000; i++) world.push(world.store(1, i % 50 === 0 ? "alice" : "bob"));
    const lost = world.store();
    world.push(world.store());
    await clock.advance(30);
    expect(world.handled).to.include(lost).and.to.have.length.below(2000);
  });

  it("retries fetching undelivered requests until a lagging NATS server has them", async () => {
    world.start().lag = 4;
    world.push(world.store(5));
    await clock.advance(100);
    world.lag = 0;
    await clock.advance(1000);
    expect(world.sorted).to.deep.equal(upTo(5));
  });

  it("fetches the requests that it missed in many separate delivery gaps", async () => {
    world.start();
    for (let i = 0; i < 200; i++) world.push(world.store(2));
    await clock.advance(2000);
    expect(world.sorted).to.deep.equal(upTo(400));
  });

  it("retries a failed fetch of an undelivered request before it works through another client's later flood", async () => {
    world.start();
    const lost = world.store();
    world.failure = new HsmError("ERR_BROKER_UNREACHABLE", "no answer");
    for (let i = 0; i < 20_000; i++) world.push(world.store(1, "bob"));
    await clock.advance(100);
    world.failure = undefined;
    await clock.advance(500);
    expect(world.handled).to.include(lost).and.to.have.length.below(2000);
  });

  it("polls each client's requests separately during a flood that no consumer delivers, and stops soon afterwards", async () => {
    world.start();
    world.store(5000, "bob");
    const asked = world.store();
    await clock.advance(1500);
    expect(world.handled.slice(0, 1000)).to.include(asked);
    await clock.advance(30_000);
    world.reads = 0;
    await clock.advance(5000);
    expect(world.reads).to.be.within(4, 6);
  });

  it("polls each client's requests separately while the consumer is far behind", async () => {
    world.start();
    world.store(50_000, "bob");
    world.push(1, {}, 49_999);
    const asked = world.store();
    await clock.advance(200);
    expect(world.handled).to.include(asked).and.to.have.length.below(5000);
  });

  it("polls once a second while idle, quickly while the consumer is silent, and not at all while the consumer delivers", async () => {
    world.start();
    await clock.advance(9500);
    expect(world.reads).to.be.within(10, 11);
    world.store();
    await clock.advance(1000);
    world.store();
    await clock.advance(100);
    expect(world.handled).to.deep.equal([1, 2]);
    world.push(world.store());
    world.reads = 0;
    for (let i = 0; i < 10; i++) {
      await clock.advance(500);
      world.push(world.store());
    }
    expect(world.reads).to.equal(0);
  });

  it("reports a fault if requests arrive only by polling for a minute", async () => {
    world.start();
    const states = [];
    for (let i = 0; i < 5; i++) {
      world.store();
      await clock.advance(25_000);
      states.push(world.poll.isOnlySource);
    }
    world.push(world.store());
    expect([...states, world.poll.isOnlySource].join()).to.equal(
      "false,false,false,true,true,false",
    );
  });

  it("polls again once an agent has restored the permission to read the stream", async () => {
    world.failure = new ReadDenied("THSM_REQ");
    world.start().store();
    await clock.advance(5000);
    world.failure = undefined;
    await clock.advance(1000);
    expect(world.handled).to.deep.equal([1]);
  });
});
