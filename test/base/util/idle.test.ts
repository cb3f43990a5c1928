import { mkdtemp, readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import { every } from "../../../src/base/util/every.js";
import { StampedRead } from "../../../src/base/util/file-stamp.js";
import { replacements } from "../../support/replace.js";
import { VirtualClock } from "../../support/virtual-clock.js";

describe("periodic timers", () => {
  const replace = replacements();
  const clock = new VirtualClock();

  it("fire at the same moments although they were started at different times, until they are stopped", async () => {
    clock.install();
    const times: number[] = [];
    const stops = [];
    for (const intervalMs of [500, 1000, 2000]) {
      await clock.advance(110);
      stops.push(every(intervalMs, () => times.push(clock.elapsedMs)));
    }
    await clock.advance(2000);
    for (const stop of stops) stop();
    await clock.advance(5000);
    expect(times).to.deep.equal([500, 1000, 1000, 1500, 2000, 2000, 2000]);
  });

  it("fire at the same moments in processes that were started at different times", async () => {
    clock.install();
    const wallClock = Date.now;
    replace.value(Date, "now", () => wallClock() + 300);
    const times: number[] = [];
    const stop = every(1000, () => times.push(Date.now() % 1000));
    await clock.advance(3000);
    stop();
    expect(times).to.deep.equal([0, 0, 0]);
  });
});

describe("the cached listing of a folder that is polled every second", () => {
  const clock = new VirtualClock();
  let dir: string;
  beforeEach(async () => (dir = await mkdtemp(join(tmpdir(), "thsm-stamp-"))));
  afterEach(() => rm(dir, { recursive: true }));

  it("is read from disk only four times in 40 seconds, but at once after the folder changes", async () => {
    // The file system's clock stays real, and must advance.
    await sleep(20);
    clock.install();
    let reads = 0;
    const names = new StampedRead(dir, (path) => (reads++, readdir(path)));
    for (let second = 0; second < 40; second++) {
      await names.get();
      await clock.advance(1000);
    }
    expect(reads).to.equal(4);
    await writeFile(join(dir, "verdict"), "");
    expect(await names.get()).to.deep.equal(["verdict"]);
  });
});
