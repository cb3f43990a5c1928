/** @module What the doctor makes of the report of thsm-knot-watch.service. */
import { mkdir, mkdtemp, rm, type FileHandle } from "node:fs/promises";
import { hostname, tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { DoctorRun } from "../../src/diagnosis/host/doctor-run.js";
import type { Knot } from "../../src/diagnosis/host/token/applications.js";
import { publicText } from "../../src/diagnosis/host/public-text.js";
import { checkPair } from "../../src/diagnosis/host/zones/knot-pair.js";
import { pairCauses, type PairCause } from "../../src/knot/problems.js";
import { lockWatchFile, writeReport, type Trouble } from "../../src/knot/report.js";
import { directoryIn } from "../../src/knot/setup.js";
import { hourMs } from "../../src/util/durations.js";

describe("the findings that other machines get from one of two signers", () => {
  let storage: string, lock: FileHandle | undefined;
  before(async () => {
    storage = await mkdtemp(join(tmpdir(), "thsm-pair-"));
    await mkdir(directoryIn(storage));
    lock = await lockWatchFile(directoryIn(storage), "exclusive");
  });
  after(() => Promise.all([lock?.close(), rm(storage, { recursive: true })]));

  async function warningsAfter(hours: number, troubles: Trouble[] = []): Promise<string[]> {
    const [timeMs, run] = [Date.now(), new DoctorRun()];
    const active = { role: "active", rollovers: "automatic" } as const;
    const zones = [
      { ...active, zone: "a.test.", awaitedSinceMs: timeMs - hours * hourMs },
      { ...active, zone: "b.test." },
    ];
    await writeReport(directoryIn(storage), { timeMs, stamp: "", zones, problems: [], troubles });
    const settings = { section: () => ({ has: () => true }), get: () => storage };
    const knot = { settings, isRunning: true } as unknown as Knot;
    await checkPair(run.of("signer"), knot);
    return run.warnings.map((one) => `${one.warning} ${publicText(one, run.facts.checked)}`);
  }

  it("have each problem that has lasted ten minutes, with its zones and its host", async () => {
    const causes = Object.keys(pairCauses) as PairCause[];
    const troublesOf = (minutes: number): Trouble[] =>
      causes.map((cause) => ({ cause, zone: "a.test.", sinceMs: Date.now() - 60_000 * minutes }));
    expect(await warningsAfter(0, troublesOf(9))).to.deep.equal([]);
    const texts = await warningsAfter(0, troublesOf(11));
    expect(texts).to.have.lengthOf(causes.length);
    for (const text of texts)
      expect(text)
        .to.include(`on signer ${hostname()}`)
        .and.include("(a.test)")
        .and.not.match(/…|this signer/);
    expect(texts.join()).to.include(`run thsm knot takeover on signer ${hostname()}`);
  });

  it("have a KSK rollover that has waited a day for the parent", async () => {
    expect(await warningsAfter(23)).to.deep.equal([]);
    expect((await warningsAfter(25)).join()).to.match(
      /^ds-awaited the KSK rollover of a\.test has waited/,
    );
  });
});
