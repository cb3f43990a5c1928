/** A call ends once, is counted once, and leaves nothing behind. */
import { getEventListeners } from "node:events";
import { expect } from "chai";
import { Call, CallMeasures } from "../../src/client/signing/call.js";
import { HsmError } from "../../src/base/errors.js";
import { failure } from "../support/errors.js";

const signature = Uint8Array.of(1);
const timers = () => process.getActiveResourcesInfo().filter((one) => one === "Timeout").length;

describe("a client call", () => {
  let measures: CallMeasures;
  let abort: AbortController;
  const open = new Set<Call>();
  const call = (timeoutMs: number) =>
    new Call(
      { measures, open, late: (ms) => new HsmError("ERR_DEADLINE", `${ms}`) },
      timeoutMs,
      abort.signal,
    );
  beforeEach(() => ([measures, abort] = [new CallMeasures(), new AbortController()]));

  /** Whatever else comes after its end. */
  function expectCounted(ended: Call, results: number, failures: object): void {
    expect(ended.isOver).to.equal(true);
    expect(getEventListeners(abort.signal, "abort")).to.deep.equal([]);
    ended.succeed(signature);
    ended.fail(new Error("again"));
    abort.abort();
    expect([measures.inFlight, open.size]).to.deep.equal([0, 0]);
    expect(measures.whole.count).to.equal(results);
    expect(Object.fromEntries(measures.failures.all)).to.deep.equal(failures);
  }

  it("returns its result, and does not keep the process alive", async () => {
    const before = timers();
    const one = call(Infinity);
    expect([one.isOver, measures.inFlight, timers()]).to.deep.equal([false, 1, before + 1]);
    one.succeed(signature);
    expect(timers()).to.equal(before);
    expect(await one.result).to.equal(signature);
    expectCounted(one, 1, {});
  });

  it("fails if the nodes' result cannot be converted, and converts nothing once it is over", async () => {
    const one = call(Infinity);
    let conversions = 0;
    one.finish = () => {
      conversions++;
      throw new HsmError("ERR_INVALID_ARGUMENT", "wrong padding");
    };
    one.succeed(signature);
    await failure(one.result, "ERR_INVALID_ARGUMENT");
    expectCounted(one, 0, { ERR_INVALID_ARGUMENT: 1 });
    expect(conversions).to.equal(1);
  });

  for (const timeoutMs of [10, -1000, Number.NaN]) {
    it(`times out after ${timeoutMs} ms`, async () => {
      const one = call(timeoutMs);
      expect((await failure(one.result, "ERR_DEADLINE")).message).to.equal(`${timeoutMs}`);
      expectCounted(one, 0, { ERR_DEADLINE: 1 });
    });
  }

  it("is cancelled by its AbortSignal, even one that was already aborted", async () => {
    const first = call(Infinity);
    abort.abort();
    const second = call(Infinity);
    await Promise.all([first, second].map(({ result }) => failure(result, "ERR_ABORTED")));
    expectCounted(second, 0, { ERR_ABORTED: 2 });
  });
});
