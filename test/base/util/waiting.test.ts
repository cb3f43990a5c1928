/** @module Pauses, bounded waits and polling. */
import { expect } from "chai";
import { pause, poll, pollUntil, waitAtMost } from "../../../src/base/util/waiting.js";

describe("waiting", () => {
  it("ends a pause without an error when its signal fires", async () => {
    const stop = new AbortController();
    const paused = pause(3_600_000, stop.signal);
    stop.abort();
    expect(await paused).to.equal(undefined);
  });

  it("returns the result of work that is in time, and undefined for work that is late", async () => {
    const stop = new AbortController();
    const late = pause(3_600_000, stop.signal).then(() => "late");
    expect(await waitAtMost(3_600_000, Promise.resolve("done"))).to.equal("done");
    expect(await waitAtMost(1, late)).to.equal(undefined);
    stop.abort();
  });

  it("polls until the value is final", async () => {
    let reads = 0;
    const polling = { everyMs: 1, limitMs: 3_600_000 };
    expect(
      await poll(
        () => Promise.resolve(++reads),
        (count) => count === 3,
        polling,
      ),
    ).to.equal(3);
  });

  it("makes one attempt if no time is left", async () => {
    let attempts = 0;
    const isDone = (): Promise<boolean> => Promise.resolve(++attempts > 1);
    expect(await pollUntil(isDone, { everyMs: 1, limitMs: 0 })).to.equal(false);
    expect(attempts).to.equal(1);
  });
});
