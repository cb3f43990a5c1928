import { setImmediate as turn } from "node:timers/promises";
import { expect } from "chai";
import { Pace } from "../../src/agent/pace.js";

describe("an agent's periodic task", () => {
  let pace: Pace;
  let stop: AbortController;
  let done: Promise<void>;
  let [runs, succeeds] = [0, true];

  async function runsIn(ticks: number, signs = "", entries = ""): Promise<number> {
    const before = runs;
    for (let tick = 0; tick < ticks; tick++) {
      pace.tick(signs, entries);
      await turn();
    }
    return runs - before;
  }

  beforeEach(async () => {
    [pace, stop, succeeds] = [new Pace(), new AbortController(), true];
    done = pace.repeat(() => Promise.resolve(++runs > 0 && succeeds), stop.signal);
    await turn();
    expect(await runsIn(15)).to.equal(9);
  });
  afterEach(async () => {
    stop.abort();
    await done;
  });

  it("runs four times a minute while nothing changes", async () => {
    expect(await runsIn(60)).to.equal(4);
  });

  it("runs at once when the agent notices a change, and again at the next timer ticks", async () => {
    expect([await runsIn(1, "new"), await runsIn(13, "new")]).to.deep.equal([1, 7]);
  });

  it("runs twice after a new entry, because the first run may have asked a replica that lags", async () => {
    expect([await runsIn(1, "", "new"), await runsIn(13, "", "new")]).to.deep.equal([1, 1]);
  });

  it("runs again if an entry has arrived while it ran", async () => {
    let [slowRuns, finish] = [0, (_succeeds: boolean): void => undefined];
    const work = (): Promise<boolean> =>
      ++slowRuns > 1 ? Promise.resolve(true) : new Promise((resolve) => (finish = resolve));
    void pace.repeat(work, stop.signal);
    await runsIn(2, "", "new");
    finish(true);
    await runsIn(10, "", "new");
    expect(slowRuns).to.equal(2);
  });

  it("runs every second while it fails", async () => {
    succeeds = false;
    await runsIn(15);
    expect(await runsIn(60)).to.equal(60);
  });
});
