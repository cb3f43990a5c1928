/** @module What the doctor makes of the report of thsm-knot-watch.service. */
import { mkdir, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { DoctorRun } from "../../src/diagnosis/host/doctor-run.js";
import type { Knot } from "../../src/diagnosis/host/token/applications.js";
import { checkPair } from "../../src/diagnosis/host/zones/knot-pair.js";
import { writeReport } from "../../src/knot/report.js";
import { directoryIn } from "../../src/knot/setup.js";
import { currentUser } from "../../src/process/users.js";
import { hourMs } from "../../src/util/durations.js";

describe("a KSK rollover that waits for the parent", () => {
  let storage: string;
  before(async () => {
    storage = await mkdtemp(join(tmpdir(), "thsm-pair-"));
    await mkdir(directoryIn(storage));
  });
  after(() => rm(storage, { recursive: true }));

  async function warningsAfter(hours: number): Promise<string[]> {
    const [timeMs, run] = [Date.now(), new DoctorRun()];
    const active = { role: "active", rollovers: "automatic" } as const;
    const zones = [
      { ...active, zone: "a.test.", awaitedSinceMs: timeMs - hours * hourMs },
      { ...active, zone: "b.test." },
    ];
    await writeReport(directoryIn(storage), { timeMs, stamp: "", zones, problems: [] });
    const settings = { section: () => ({ has: () => true }), get: () => storage };
    const knot = { settings, user: currentUser(), running: {} } as unknown as Knot;
    await checkPair(run.of("signer"), knot);
    return run.warnings.map(({ warning, text }) => `${warning} ${text}`);
  }

  it("is reported after a day", async () => {
    expect(await warningsAfter(23)).to.deep.equal([]);
    expect((await warningsAfter(25)).join()).to.match(
      /^ds-awaited the KSK rollover of a\.test has waited/,
    );
  });
});
