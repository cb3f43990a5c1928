import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import { Batcher, type Item } from "../../src/client/signing/batcher.js";
import { codeOf, HsmError, QuorumError } from "../../src/errors.js";
import { VirtualClock } from "../support/virtual-clock.js";

describe("the client's batching of signing calls into requests", () => {
  const clock = new VirtualClock();
  let sent: number[][];
  let release: (() => void)[];
  let done: number[];
  beforeEach(() => {
    [sent, release, done] = [[], [], []];
    clock.install();
  });
  /** Lets a short wait for more callers pass, but not one of a minute. */
  async function soon(what: string, condition: () => boolean): Promise<void> {
    for (let ms = 0; ms < 100 && !condition(); ms++) await clock.advance(1);
    expect(condition(), what).to.equal(true);
  }
  const batcherOf = (window: number, batch: number, gatherMs = 1, isDistant = false): Batcher =>
    new Batcher({
      batchBytes: 1000,
      window,
      batch,
      gatherMs: () => gatherMs,
      isDistant: () => isDistant,
      sign: (items) => {
        sent.push(items.map(({ data }) => data[0] ?? 0));
        return new Promise((resolve) => {
          release.push(() => resolve(items.map(({ data }) => data)));
        });
      },
    });
  const item = (n: number, call = { isOver: false }): Item => ({
    data: Uint8Array.of(n),
    encoded: new Uint8Array(),
    salt: undefined,
    deadlineMs: Infinity,
    resolve: (signature) => void done.push(signature[0] ?? 0),
    reject: () => void done.push(-n),
    call,
  });

  it("batches simultaneous calls, and spreads them over the allowed concurrent requests", async () => {
    const batcher = batcherOf(2, 3);
    for (let n = 1; n <= 9; n++) batcher.add(item(n));
    await soon("two requests", () => sent.length === 2);
    expect(sent).to.deep.equal([
      [1, 2, 3],
      [4, 5, 6],
    ]);
    release[0]?.();
    await soon("the third", () => sent.length === 3);
    expect(sent[2]).to.deep.equal([7, 8, 9]);
    for (const one of release) one();
    await soon("answers", () => done.length === 9);
    expect(done.toSorted((a, b) => a - b)).to.deep.equal([1, 2, 3, 4, 5, 6, 7, 8, 9]);
    expect(batcher.isIdle).to.equal(true);
  });

  for (const [own, leftMs, reported] of [
    ["ERR_BROKER_UNREACHABLE", 5, "ERR_QUORUM_NOT_REACHED"],
    ["ERR_EXPIRED", 5, "ERR_QUORUM_NOT_REACHED"],
    ["ERR_BROKER_UNREACHABLE", 5000, "ERR_BROKER_UNREACHABLE"],
    ["ERR_REFUSED_BY_POLICY", 5, "ERR_REFUSED_BY_POLICY"],
  ] as const) {
    it(`fails a call with ${reported} if its own request fails with ${own}, ${leftMs} ms after an earlier request found no quorum`, async () => {
      const errors = [new QuorumError({}, "two nodes are silent"), new HsmError(own, "its own")];
      const batcher = new Batcher({
        batchBytes: 1000,
        window: 1,
        batch: 1,
        gatherMs: () => 0,
        sign: ([first]) =>
          new Promise((_, reject) => {
            setTimeout(reject, first!.deadlineMs - Date.now(), errors.shift());
          }),
      });
      const codes: unknown[] = [];
      const reject = (error: Error): void => void codes.push(codeOf(error));
      for (const ms of [2000, 2000 + leftMs])
        batcher.add({ ...item(1), deadlineMs: Date.now() + ms, reject });
      for (const ms of [1, 1, 2000, 1, 1, leftMs]) await clock.advance(ms);
      await soon("both failures", () => codes.length === 2);
      expect(codes).to.deep.equal(["ERR_QUORUM_NOT_REACHED", reported]);
    });
  }

  it("does not queue callers behind earlier requests on a high-latency link, up to four times the usual concurrency", async () => {
    const batcher = batcherOf(2, 16, 1, true);
    for (let n = 1; n <= 9; n++) {
      batcher.add(item(n));
      await clock.advance(1);
      await clock.advance(15);
    }
    expect(sent).to.deep.equal([[1], [2], [3], [4], [5], [6], [7], [8]]);
  });

  it("combines a session's first calls into few requests on a high-latency link", async () => {
    const batcher = batcherOf(4, 64, 0, true);
    for (let n = 1; n <= 64; n++) {
      batcher.add(item(n));
      await clock.advance(0.5);
    }
    await soon("all inputs", () => sent.flat().length === 64);
    expect(sent.length).to.be.within(7, 8);
  });

  it("keeps requests full on a high-latency link, although callers return one by one", async () => {
    const batcher = batcherOf(4, 16, 10, true);
    for (let n = 1; n <= 64; n++) batcher.add(item(n));
    await soon("all inputs", () => sent.flat().length === 64);
    await clock.advance(400);
    for (const one of release) one();
    await soon("the answers", () => done.length === 64);
    for (let n = 1; n <= 64; n++) {
      batcher.add(item(n));
      await clock.advance(0.25);
    }
    await soon("all inputs again", () => sent.flat().length === 128);
    expect(sent).to.have.length(8);
  });

  it("grows its requests from 20 to 30 calls when 60 callers share two concurrent requests", async () => {
    const batcher = batcherOf(2, 64, 10);
    for (let n = 1; n <= 60; n++) {
      batcher.add(item(n));
      if (n === 40) await soon("two requests", () => sent.length === 2);
    }
    release[0]?.();
    await clock.advance(1);
    await clock.advance(1);
    for (let n = 1; n <= 20; n++) batcher.add(item(n));
    await soon("the next request", () => sent.length === 3);
    expect(sent[2]).to.have.length(30);
  });

  it("sends eight calls as two requests of four, and starts a third request only for a ninth call", async () => {
    const batcher = batcherOf(4, 16);
    for (let n = 1; n <= 9; n++) {
      batcher.add(item(n));
      if (n === 8) await soon("two requests", () => sent.length === 2);
    }
    expect(sent.map(({ length }) => length)).to.deep.equal([4, 4]);
    await soon("the ninth caller's", () => sent.length === 3);
  });

  it("holds a call back until a second call arrives, if four callers share two concurrent requests", async () => {
    const batcher = batcherOf(2, 8, 60_000);
    for (const n of [1, 2, 3, 4]) batcher.add(item(n));
    await soon("all", () => sent.length === 2);
    release[0]?.();
    await soon("answers", () => done.length === 2);
    batcher.add(item(5));
    await clock.advance(5);
    expect(sent).to.deep.equal([
      [1, 2],
      [3, 4],
    ]);
    batcher.add(item(6));
    await soon("they are sent", () => sent.length === 3);
    expect(sent[2]).to.deep.equal([5, 6]);
  });

  it("sends at once while each caller can have its own request", async () => {
    const batcher = batcherOf(2, 8, 60_000);
    batcher.add(item(1));
    await soon("the first", () => sent.length === 1);
    batcher.add(item(2));
    await soon("the second", () => sent.length === 2);
  });

  it("stops waiting for earlier callers that make no further call", async () => {
    const batcher = batcherOf(2, 8);
    for (const n of [1, 2, 3, 4]) batcher.add(item(n));
    await soon("all", () => sent.length === 2);
    release[0]?.();
    await soon("answers", () => done.length === 2);
    batcher.add(item(5));
    await soon("it is sent", () => sent.length === 3);
    expect(sent[2]).to.deep.equal([5]);
  });

  it("omits calls that were cancelled", async () => {
    const batcher = batcherOf(1, 8);
    const call = { isOver: false };
    batcher.add(item(1));
    await soon("the first", () => sent.length === 1);
    batcher.add(item(2, call));
    batcher.add(item(3));
    call.isOver = true;
    release[0]?.();
    await soon("the last", () => sent.length === 2);
    expect(sent).to.deep.equal([[1], [3]]);
  });

  it("counts preimages towards the size of a request", async () => {
    const batcher = batcherOf(1, 8);
    for (const n of [1, 2, 3]) batcher.add({ ...item(n), preimage: new Uint8Array(400) });
    await soon("a request", () => sent.length === 1);
    expect(sent).to.deep.equal([[1, 2]]);
  });

  it("keeps batches within the request size limit, and sends a larger input alone", async () => {
    const batcher = batcherOf(4, 8);
    const lengths = [600, 300, 200, 5000, 1];
    for (const [n, length] of lengths.entries()) {
      batcher.add({ ...item(n), data: new Uint8Array(length).fill(n) });
    }
    await soon("the last", () => {
      for (const one of release) one();
      return sent.flat().length === lengths.length;
    });
    expect(sent.flat()).to.deep.equal([0, 1, 2, 3, 4]);
    for (const together of sent) {
      const bytes = together.reduce((sum, n) => sum + (lengths[n] ?? 0), 0);
      expect(bytes <= 1000 || together.length === 1, String(together)).to.equal(true);
    }
  });

  it("still uses over 70 % of its capacity for calls that meet their deadlines under tenfold overload", async () => {
    const [servedMs, allowedMs, inRequest] = [20, 200, 4];
    const batcher = new Batcher({
      batchBytes: 1000,
      window: 1,
      batch: inRequest,
      gatherMs: () => 1,
      sign: async (items) => {
        await sleep(servedMs);
        return items.map(({ data }) => data);
      },
    });
    let [inTime, requests] = [0, 0];
    const endMs = Date.now() + 2000;
    while (Date.now() < endMs) {
      // Ten times as many as there can be answers.
      for (let i = 0; i < 10 * inRequest; i++) {
        const call = { isOver: false };
        const deadlineMs = Date.now() + allowedMs;
        const resolve = (): void => void (inTime += Date.now() <= deadlineMs ? 1 : 0);
        setTimeout(() => (call.isOver = true), allowedMs);
        batcher.add({ ...item(1, call), deadlineMs, resolve });
      }
      requests += 1;
      await clock.advance(servedMs);
    }
    expect(inTime).to.be.above(0.7 * requests * inRequest);
  });

  it("fails only the call in a batch that got no signature", async () => {
    const batcher = new Batcher({
      batchBytes: 1000,
      window: 1,
      batch: 4,
      gatherMs: () => 1,
      require: (items) => expect(items.map(({ data }) => data[0])).not.to.include(2),
      sign: (items) => Promise.resolve(items.map(({ data }) => data)),
    });
    for (const n of [1, 2, 3]) batcher.add(item(n));
    await soon("all", () => done.length === 3);
    expect(done).to.deep.equal([-2, 1, 3]);
  });

  it("fails all calls of a failed request, and continues with later calls", async () => {
    let calls = 0;
    const batcher = new Batcher({
      batchBytes: 1000,
      window: 1,
      batch: 1,
      gatherMs: () => 1,
      sign: (items) =>
        ++calls === 1
          ? Promise.reject(new HsmError("ERR_BROKER", "no"))
          : Promise.resolve(calls === 2 ? [] : items.map(({ data }) => data)),
    });
    for (const n of [1, 2, 3]) batcher.add(item(n));
    await soon("all", () => done.length === 3);
    expect(done).to.deep.equal([-1, -2, 3]);
  });
});
