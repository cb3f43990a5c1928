/** @module Which part of a signer's journal a check reads. test/system/install/hosts.test.ts has the real journalctl. */
import { appendFile, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { expect } from "chai";
import { DoctorRun } from "../../src/health/host/doctor-run.js";
import { readSignerLog } from "../../src/health/host/zones/signer-log.js";
import type { Signer, WatchedZone } from "../../src/health/host/zones/zone-types.js";
import { watchZones } from "../../src/health/host/zones/zone-watch.js";
import { currentUser } from "../../src/base/process/users.js";

const hoursAgo = (hours: number): number => Date.now() - hours * 3_600_000;

describe("the zone check of a signer that logs to the systemd journal", () => {
  const path = process.env["PATH"];
  let dir: string;
  const log = (hours: number, text: string): Promise<void> =>
    appendFile(`${dir}/journal`, `${hoursAgo(hours) / 1000} ns1 knotd[7]: ${text}\n`);

  async function check(saved?: WatchedZone, more: Partial<Signer> = {}): Promise<WatchedZone> {
    const running = { pid: 0, user: currentUser(), startedMs: hoursAgo(9), isFrozen: false };
    const signer: Signer = {
      source: "knot.conf",
      zones: new Map([["a.", { keys: "token" }]]),
      listeners: [],
      logsEndOf: ["rejected"],
      readLog: (sinceMs) => readSignerLog(running, [], sinceMs),
      ...more,
    };
    const known = new Map(saved && [["a.", saved]]);
    return (await watchZones(new DoctorRun("report"), undefined, {}, [signer], known))[0]!;
  }

  beforeEach(async () => {
    dir = await mkdtemp(`${tmpdir()}/thsm-journal-`);
    const script = `#!/bin/sh\nawk "\\$1 >= \${2#--since=@}" ${dir}/journal | tac\n`;
    await writeFile(`${dir}/journalctl`, script, { mode: 0o755 });
    process.env["PATH"] = `${dir}:${path}`;
    await log(8, "info: [a.] loaded, serial none -> 1, 1 bytes");
    await log(5, "error: [a.] zone event 'load' failed (failed)");
  });
  afterEach(async () => {
    process.env["PATH"] = path;
    await rm(dir, { recursive: true });
  });

  it("finds a load that failed hours before the first report", async () => {
    expect((await check()).failure).to.include({ outcome: "rejected", isOver: false });
  });

  it("finds a repair that was made while no report ran for hours", async () => {
    const saved = { ...(await check()), logReadMs: hoursAgo(4) };
    await log(3, "info: [a.] loaded, serial 1 -> 2, 1 bytes");
    expect((await check(saved)).failure).to.equal(undefined);
  });

  it("does not read old lines again", async () => {
    expect((await check({ ...(await check()), failure: undefined })).failure).to.equal(undefined);
  });

  it("ignores an old failure if the signer would not have logged its repair", async () => {
    expect((await check(undefined, { logsEndOf: [] })).failure).to.equal(undefined);
  });
});
