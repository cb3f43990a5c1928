/** @module After a hint, a follower only requests the next messages. Everything else still asks where the stream ends. */
import { expect } from "chai";
import type { NatsConnection } from "nats";
import { silentLogger } from "../../src/log.js";
import type { StoredMessage } from "../../src/streams/envelope.js";
import { StreamFollower } from "../../src/streams/follow.js";
import type { Entry, StreamReader } from "../../src/streams/read.js";
import { allKeys, streamNames } from "../../src/streams/subjects.js";
import { codeOf } from "../support/errors.js";
import { VirtualClock } from "../support/virtual-clock.js";

const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

describe("a follower that gets a hint", () => {
  const clock = new VirtualClock();
  let follower: StreamFollower;
  let hint: () => void;
  /** The stream's end, and that of the replica which answers batch requests. */
  let ends: { leader: number; replica: number };
  let [applied, requests]: [number[], string[]] = [[], []];
  let answer: Promise<void>;

  const range = (from: number, to: number): Entry[] =>
    Array.from({ length: to - from + 1 }, (_, i) => {
      return { seq: from + i, message: { seq: from + i } as StoredMessage };
    });

  beforeEach(async () => {
    [ends, applied, answer] = [{ leader: 0, replica: 0 }, [], Promise.resolve()];
    const subscribe = (_: string, { callback }: { callback: () => void }): object => {
      hint = callback;
      return { unsubscribe() {} };
    };
    const reader = {
      getsBatches: true,
      reached: () => 0,
      replay: (_: string, from: number, to: number) => range(from, to),
      async next(_: string, from: number) {
        requests.push("next");
        const entries = range(from, ends.replica);
        await answer;
        return entries;
      },
    };
    clock.install();
    follower = new StreamFollower({
      connection: { subscribe } as unknown as NatsConnection,
      reader: reader as unknown as StreamReader,
      stream: streamNames.keys,
      filter: allKeys,
      log: silentLogger,
      end: async () => (requests.push("end"), ends.leader),
      apply: ({ seq }) => void applied.push(seq),
    });
    await follower.catchUp();
    requests = [];
  });
  afterEach(async () => {
    await follower.close();
    clock.uninstall();
  });

  it("needs one request", async () => {
    ends = { leader: 2, replica: 2 };
    hint();
    await turn();
    expect([applied, requests]).to.deep.equal([[1, 2], ["next"]]);
  });

  it("finds what a lagging replica lacked, without another hint", async () => {
    ends = { leader: 2, replica: 1 };
    hint();
    await turn();
    expect(applied).to.deep.equal([1]);
    await clock.advance(100);
    await turn();
    expect(applied).to.deep.equal([1, 2]);
  });

  it("lets a replica be ahead of the leader, but not the leader fall back", async () => {
    ends = { leader: 1, replica: 2 };
    hint();
    await follower.catchUp();
    ends.leader = 2;
    await follower.catchUp();
    expect(applied).to.deep.equal([1, 2]);
    ends.leader = 1;
    expect(await codeOf(follower.catchUp())).to.equal("ERR_AUDIT_MISMATCH");
  });

  it("catches up with the leader, although further hints start further reads", async () => {
    let release = (): void => {};
    answer = new Promise((resolve) => (release = resolve));
    ends = { leader: 3, replica: 1 };
    hint();
    hint();
    const caughtUp = follower.catchUp();
    release();
    await caughtUp;
    expect(applied).to.deep.equal([1, 2, 3]);
  });
});
