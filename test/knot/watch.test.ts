/** @module What the service beside Knot logs and reports while a problem lasts, or its rounds fail. */
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { Failover } from "../../src/knot/failover.js";
import { problemOf } from "../../src/knot/problems.js";
import { readReport } from "../../src/knot/report.js";
import { Roles } from "../../src/knot/roles.js";
import { keyZones } from "../../src/knot/setup.js";
import type { Signer } from "../../src/knot/signer.js";
import { Watch } from "../../src/knot/watch.js";
import { silentLogger } from "../../src/base/log.js";
import { replacements } from "../support/replace.js";

describe("the rounds of thsm knot watch", () => {
  const replace = replacements();
  let [directory, nowMs, logged] = ["", 0, [] as string[]];
  /** The text of the zone's problem in the next round, or that round's error. */
  let next: string | Error | undefined;

  const started: Watch[] = [];

  beforeEach(() => {
    [directory, nowMs, logged] = [mkdtempSync(join(tmpdir(), "thsm-watch-")), 0, []];
    replace.value(Date, "now", () => nowMs);
    replace.value(Roles.prototype, "round", () => {
      if (next instanceof Error) return Promise.reject(next);
      return Promise.resolve({
        report: { timeMs: nowMs, stamp: "", zones: [], problems: [] },
        survey: { setup: { directory, zones: [], secondaries: [] }, state: {} },
        problems: next ? [{ ...problemOf("secondary-stuck", next), zone: "a." }] : [],
      } as never);
    });
  });
  afterEach(async () => {
    await Promise.all(started.splice(0).map((one) => one.close()));
    replace.restore();
    rmSync(directory, { recursive: true });
  });

  function start(): Watch {
    const signer = {
      directory,
      control: { zones: () => new Map([[keyZones[0], new Map()]]), attempt: () => ({ text: "" }) },
      startFaults: () => Promise.resolve([]),
      exclusively: (action: () => unknown) => action(),
    };
    const warn = (fields: object): void => void logged.push(Reflect.get(fields, "reason"));
    const failover = new Failover({ socket: "", knotConfig: "" }, 300, silentLogger);
    const watch = new Watch(signer as unknown as Signer, failover, { ...silentLogger, warn });
    started.push(watch);
    return watch;
  }

  /** Runs a round every 30 s. Returns since when the last report has the zone's problem, in seconds. */
  async function rounds(watch: Watch, ...all: (typeof next)[]): Promise<number | undefined> {
    for (next of all) {
      nowMs += 30_000;
      await watch.round();
    }
    const trouble = (await readReport(directory))?.troubles?.find(({ zone }) => zone === "a.");
    return trouble && trouble.sinceMs / 1000;
  }

  it("keep a problem's age through a new text, a failed round and a restart, until a round is free of it", async () => {
    expect(await rounds(start(), "serial 1", "serial 2", new Error("busy"), "serial 3")).to.equal(
      30,
    );
    expect(logged).to.include("a. serial 3");
    expect(await rounds(start(), "serial 4")).to.equal(30);
    expect(await rounds(start(), undefined, "serial 5")).to.equal(210);
  });

  it("leave no report to trust once the service has ended", async () => {
    const [watch, stop] = [start(), new AbortController()];
    await rounds(watch, undefined);
    expect(await readReport(directory)).to.not.equal(undefined);
    stop.abort();
    await watch.run(stop.signal);
    expect(await readReport(directory)).to.equal(undefined);
  });

  it("show that a restarted service runs, although its first round fails", async () => {
    const ended = start();
    await rounds(ended, undefined);
    await ended.close();
    await rounds(start(), new Error("busy"));
    expect((await readReport(directory))?.timeMs).to.equal(30_000);
  });

  it("are trusted again after their directory was emptied", async () => {
    const watch = start();
    await rounds(watch, undefined);
    rmSync(directory, { recursive: true });
    mkdirSync(directory);
    expect(await rounds(watch, "stuck")).to.equal(60);
  });

  it("log and report that they cannot store their result", async () => {
    const watch = start();
    await rounds(watch, undefined);
    mkdirSync(join(directory, "status.new"));
    await rounds(watch, "stuck", "stuck", "stuck", "stuck");
    expect(logged.filter((one) => /a\. stuck|EISDIR/.test(one))).to.have.lengthOf(2);
    const report = await readReport(directory);
    expect(report?.problems.join()).to.include("EISDIR");
    expect(report?.timeMs).to.equal(30_000);
  });

  it("report a failure only once it has lasted, whatever its text", async () => {
    const watch = start();
    const problems = async (): Promise<unknown> => (await readReport(directory))?.problems.join();
    await rounds(watch, undefined, new Error("first"), new Error("second"));
    expect(await problems()).not.to.include("second");
    await rounds(watch, new Error("third"));
    expect(await problems()).to.include("third");
    await rounds(watch, undefined);
    expect(await problems()).not.to.include("third");
  });
});
