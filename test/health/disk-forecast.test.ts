import promises, { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { syncBuiltinESMExports } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { checkSpace } from "../../src/health/host/files/directories.js";
import { forecastDisks } from "../../src/health/host/files/disk-forecast.js";
import { DoctorRun } from "../../src/health/host/doctor-run.js";
import { dayMs } from "../../src/base/util/durations.js";
import { replacements } from "../support/replace.js";

describe("the forecast of when a 1,000 GiB disk will be full", () => {
  const replace = replacements();
  let dir: string;
  beforeEach(async () => (dir = await mkdtemp(join(tmpdir(), "thsm-disks-"))));
  afterEach(async () => {
    syncBuiltinESMExports();
    await rm(dir, { recursive: true });
  });

  /** The warnings of a report on that day. */
  async function report(day: number, used: number, blocks = 1000): Promise<string> {
    const disk = { bsize: 2 ** 30, blocks, bfree: blocks - used, bavail: blocks - used };
    replace.value(promises, "statfs", (() => Promise.resolve(disk)) as never);
    syncBuiltinESMExports();
    replace.value(Date, "now", () => (20_000 + day) * dayMs);
    const run = new DoctorRun("report");
    await checkSpace(run, dir);
    await forecastDisks(run, join(dir, "disks"));
    return run.warnings.map(({ warning, code, text }) => `${warning} ${code} ${text}`).join();
  }

  it("warns a year ahead, until the disk is enlarged", async () => {
    for (let day = 0; day <= 630; day += 30) expect(await report(day, day)).to.equal("");
    expect(await report(635, 635)).to.match(/^machine-fault DISK_SMALL .* in about 365 days/);
    expect(await report(635, 635, 2000)).to.equal("");
    expect((await readFile(join(dir, "disks"), "utf8")).match(/\n/g)).to.have.length(5);
  });

  it("ignores a single jump in usage, and shrinking usage", async () => {
    for (const [month, used] of [10, 11, 800, 801, 700, 600].entries())
      expect(await report(31 * month, used)).to.equal("");
  });

  it("recovers from a damaged file, and from a clock that was ahead", async () => {
    await writeFile(join(dir, "disks"), "\0junk\n1 2");
    await report(5000, 0);
    await report(0, 0);
    await report(31, 310);
    expect(await report(62, 620)).to.include("in about 38 days");
  });
});
