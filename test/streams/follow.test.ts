/** @module A follower whose replica receives entries later than their hints. */
import { expect } from "chai";
import type { Msg, NatsConnection } from "nats";
import { silentLogger } from "../../src/base/log.js";
import { StreamFollower } from "../../src/streams/access/follow.js";
import type { StreamReader } from "../../src/streams/access/read.js";
import { allKeys } from "../../src/streams/wire/subjects.js";
import { VirtualClock } from "../support/virtual-clock.js";

describe("a follower of a stream", () => {
  const clock = new VirtualClock();
  let replicaEnd = 0;
  let follower: StreamFollower;
  let hint: (seq: number) => void;

  const entries = (from: number, to: number): object[] =>
    Array.from({ length: to - from + 1 }, (_, i) => ({ seq: from + i, message: {} }));

  async function follow(): Promise<void> {
    replicaEnd = 8;
    clock.install();
    const subscribe = (_: string, { callback }: { callback: (e: null, m: Msg) => void }) => {
      hint = (seq) => callback(null, { data: Buffer.from(`${seq}`) } as unknown as Msg);
      return { unsubscribe: () => {} };
    };
    const reader = {
      peek: async (_: string, from: number, to: number) =>
        to <= replicaEnd ? entries(from, to) : [],
      replay: (_: string, from: number, to: number) => entries(from, to),
      lastSeq: async () => replicaEnd,
      reached: () => 0,
    };
    follower = new StreamFollower({
      connection: { subscribe } as unknown as NatsConnection,
      reader: reader as unknown as StreamReader,
      stream: "THSM_KEY",
      filter: allKeys,
      log: silentLogger,
      apply: () => {},
    });
    await follower.catchUp();
  }
  afterEach(() => follower.close());

  it("looks again for an entry that its replica lacked, although a lower hint has followed", async () => {
    await follow();
    hint(10);
    await clock.advance(20);
    replicaEnd = 9;
    hint(9);
    await clock.advance(60);
    replicaEnd = 10;
    await clock.advance(200);
    expect(follower.applied).to.equal(10);
  });
});
