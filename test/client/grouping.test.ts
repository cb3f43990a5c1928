import { setImmediate as nextTurn } from "node:timers/promises";
import { expect } from "chai";
import { Batcher } from "../../src/client/signing/batcher.js";
import { Grouping } from "../../src/client/signing/grouping.js";
import { replacements } from "../support/replace.js";
import { VirtualClock } from "../support/virtual-clock.js";

describe("the client's adaptive choice whether to batch concurrent signing calls", () => {
  let clock: number;
  let grouping: Grouping;
  beforeEach(() => {
    clock = 0;
    grouping = new Grouping(() => clock);
  });

  /** Eight callers, in one request or in two; returns which part of the requests had them all. */
  const partTogether = (requests: number, ms: (isTogether: boolean, at: number) => number) => {
    let together = 0;
    for (let at = 0; at < requests; at++) {
      const { isTogether } = grouping;
      clock += ms(isTogether, at) / (isTogether ? 1 : 2);
      grouping.learn(isTogether ? 8 : 4, 8);
      if (isTogether) together++;
    }
    return together / requests;
  };
  const oneMachine = (isTogether: boolean) => (isTogether ? 12 : 18);
  const manyMachines = (isTogether: boolean) => (isTogether ? 12 : 9);

  it("is reached within a few requests, and the slower mode is rarely retried", () => {
    expect(partTogether(100, oneMachine)).to.be.above(0.7);
    expect(partTogether(10_000, oneMachine)).to.be.within(0.97, 0.999);
  });

  it("is against batching if separate requests are at least as fast", () => {
    expect(partTogether(10_000, manyMachines)).to.be.within(0.001, 0.03);
    expect(partTogether(10_000, () => 10)).to.be.below(0.03);
  });

  it("adapts in both directions when conditions change", () => {
    for (const [world, wanted] of [
      [oneMachine, 1],
      [manyMachines, 0],
      [oneMachine, 1],
    ] as const) {
      partTogether(7000, world);
      expect(partTogether(5000, world)).to.be.closeTo(wanted, 0.03);
    }
  });

  it("is not swayed if one request in a hundred hangs", () => {
    const hanging = (isTogether: boolean, at: number) =>
      at % 101 === 0 ? 2000 : oneMachine(isTogether);
    expect(partTogether(50_000, hanging)).to.be.above(0.9);
  });

  it("is mostly against batching if two callers finish in 6 ms separately and in 7 ms as a batch", () => {
    let together = 0;
    for (let turn = 0; turn < 2000; turn++) {
      const { isTogether } = grouping;
      clock += isTogether ? 7 : 6;
      grouping.learn(isTogether ? 2 : 1, 2);
      if (isTogether) together++;
      else grouping.learn(1, 1);
    }
    expect(together).to.be.below(200);
  });

  it("never batches a single caller, and tolerates a stopped clock", () => {
    for (let at = 0; at < 100; at++) {
      clock += 5;
      grouping.learn(1, 1);
      expect(grouping.isTogether).to.equal(false);
    }
    partTogether(100, () => 0);
    partTogether(7000, oneMachine);
    expect(partTogether(1000, oneMachine)).to.be.above(0.9);
  });
});

describe("concurrent signing calls that the client batches", () => {
  let sizes: number[];
  let ends: (() => void)[];
  let answered: number;
  const replace = replacements();
  const clock = new VirtualClock();
  beforeEach(() => {
    [sizes, ends, answered] = [[], [], 0];
    clock.install();
  });

  const callersOf = (gatherMs: number) => {
    const batcher = new Batcher({
      window: 4,
      batch: 16,
      batchBytes: 1000,
      gatherMs: () => gatherMs,
      grouping: { isTogether: true, count: () => undefined, learn: () => undefined },
      sign: (items) => {
        sizes.push(items.length);
        return new Promise(
          (resolve) => void ends.push(() => resolve(items.map(({ data }) => data))),
        );
      },
    });
    const data = Uint8Array.of(1);
    const item = {
      data,
      encoded: data,
      salt: undefined,
      deadlineMs: Infinity,
      call: { isOver: false },
    };
    return async (count: number): Promise<void> => {
      for (let i = 0; i < count; i++)
        batcher.add({ ...item, resolve: () => answered++, reject: () => undefined });
      await nextTurn();
    };
  };
  const end = async (): Promise<void> => {
    ends.shift()?.();
    await nextTurn();
    await nextTurn();
  };

  it("use as few requests as possible", async () => {
    for (const [callers, wanted] of [
      [8, [8]],
      [16, [16]],
      [30, [15, 15]],
      [70, [16, 16, 16, 16]],
    ] as const) {
      sizes = [];
      await callersOf(1)(callers);
      expect(sizes).to.deep.equal(wanted);
    }
  });

  it("wait for the request in flight, and for the next calls of that request's callers", async () => {
    const waitsMs: number[] = [];
    const startTimer = setTimeout;
    replace.value(globalThis, "setTimeout", ((callback: () => void, ms: number) => {
      waitsMs.push(ms);
      return startTimer(callback, ms);
    }) as never);
    const call = callersOf(5);
    await call(1);
    await clock.advance(40);
    await end();
    await call(1);
    await call(3);
    await end();
    expect(sizes).to.deep.equal([1, 1]);
    await call(1);
    await end();
    for (let i = 0; i < 4; i++) await call(1);
    expect(sizes).to.deep.equal([1, 1, 4, 4]);
    await end();
    expect(answered).to.equal(10);
    // Twice what a request takes for one under way, three times as long as others for who was answered.
    expect(waitsMs).to.deep.equal([80, 15, 15]);
  });

  it("do not wait for callers that never return, or for a request that hangs", async () => {
    const call = callersOf(2);
    await call(8);
    await end();
    await call(3);
    await clock.advance(1000);
    expect(sizes).to.deep.equal([8, 3]);
    await call(2);
    await clock.advance(1000);
    expect(sizes).to.deep.equal([8, 3, 2]);
  });
});
