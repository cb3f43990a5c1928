/** @module What the doctor makes of the report of thsm-knot-watch.service. */
import { mkdir, mkdtemp, rm, type FileHandle } from "node:fs/promises";
import { hostname, tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { DoctorRun } from "../../src/health/host/doctor-run.js";
import type { Knot } from "../../src/health/host/token/applications.js";
import { publicText } from "../../src/health/host/public-text.js";
import { checkPair, pairedZone } from "../../src/health/host/zones/knot-pair.js";
import { entriesOf } from "../../src/health/host/zones/zone-entries.js";
import { zoneFieldsOf } from "../../src/health/host/zones/zone-lines.js";
import type { WatchedZone } from "../../src/health/host/zones/zone-types.js";
import { applyRules } from "../../src/health/cluster/rules/rule.js";
import { zoneRules } from "../../src/health/cluster/rules/zones.js";
import { KnotSettings } from "../../src/knot/settings.js";
import { pairCauses, type PairCause } from "../../src/knot/problems.js";
import {
  lockWatchFile,
  writeReport,
  type Trouble,
  type ZoneReport,
} from "../../src/knot/report.js";
import { directoryIn } from "../../src/knot/setup.js";
import { hourMs } from "../../src/base/util/durations.js";
import { viewOf } from "./view-fixture.js";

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
    const settings = { section: () => ({ has: () => true }), storage };
    const knot = { settings, isRunning: true } as unknown as Knot;
    await checkPair(run.of("signer"), knot);
    return run.warnings.map((one) => `${one.warning} ${publicText(one, run.facts.checked)}`);
  }

  it("have each problem that has lasted ten minutes, with its zones and its host", async () => {
    const causes = Object.keys(pairCauses) as PairCause[];
    const troublesOf = (minutes: number): Trouble[] =>
      causes.map((cause) => ({ cause, zone: "a.test.", sinceMs: Date.now() - 60_000 * minutes }));
    expect(await warningsAfter(0, troublesOf(9)))
      .to.have.lengthOf(1)
      .and.match(/fault in Knot's setup/);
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
    expect((await warningsAfter(25)).join())
      .to.match(/^ds-awaited the KSK rollover of a\.test has waited/)
      .and.include(`thsm knot status prints on signer ${hostname()}`);
  });
});

describe("the rollovers of two signers in the status of another machine", () => {
  const ds = `a.test. DS 12345 13 2 ${"AB".repeat(32)}`;

  function watch(fields: Partial<ZoneReport>, known: WatchedZone[] = []): WatchedZone[] {
    const report = { zone: "a.test.", role: "active", rollovers: "automatic", ...fields } as const;
    const knot = { settings: KnotSettings.exported("") } as Knot;
    const told = pairedZone(knot, new Map([["serial-modulo", "0/2"]]), report, undefined);
    const signer = { source: "knot.conf", zones: new Map([[report.zone, told]]) };
    const saved = new Map(known.map((one) => [one.zone, one]));
    return entriesOf({}, [signer], saved).map(({ watched }) => watched);
  }

  function notesOn(all: WatchedZone[], overdue: string[] = []): string[] {
    const checked = all.map((watched) => ({ watched }));
    const view = viewOf({ overdue, report: { ns: zoneFieldsOf(checked, new Set()) } });
    return applyRules(zoneRules, view).notes;
  }

  it("are noted if the active signer starts none", () => {
    for (const rollovers of ["paused", "manual"] as const)
      expect(notesOn(watch({ rollovers }))).to.deep.equal([
        `the active signer ns has ${rollovers} rollovers, so it starts none for a.test`,
      ]);
    expect(notesOn(watch({}))).to.deep.equal([]);
    expect(notesOn(watch({ role: "standby", rollovers: "paused" }))).to.deep.equal([]);
  });

  it("name the signer that prints an awaited DS record, but never show a record from a report", () => {
    const waiting = watch({ awaitedDs: ds });
    expect(notesOn(waiting)).to.deep.equal([
      "the KSK rollover of a.test waits for the parent's new DS record, which thsm knot status prints on ns",
    ]);
    const { zones } = zoneFieldsOf(
      waiting.map((watched) => ({ watched })),
      new Set(),
    );
    expect(JSON.stringify(zones)).to.include("a.test.").and.not.include(ds.slice(-64));
    expect(notesOn(watch({}, waiting))).to.deep.equal([]);
    expect(notesOn(waiting, ["ns"])).to.deep.equal([]);
  });
});

describe("a signer that the service only monitors", () => {
  async function warningsFor(submission: string): Promise<string[]> {
    const run = new DoctorRun();
    const settings = KnotSettings.running(
      `policy[p].keystore = hsm\npolicy[p].ksk-submission = s\n${submission}`,
    );
    const knot = { settings, keystores: new Map([["hsm", undefined]]), change: "edit" };
    await checkPair(run.of("signer"), knot as unknown as Knot);
    return run.warnings.map((one) => publicText(one, run.facts.checked));
  }

  it("gets a finding if the old KSK could leave before the DS record's TTL has passed", async () => {
    const parent = "submission[s].parent = resolver\n";
    for (const delay of ["", "submission[s].parent-delay = 3600"])
      expect((await warningsFor(parent + delay)).join()).to.include("set parent-delay: 8d");
    expect(await warningsFor(`${parent}submission[s].parent-delay = 691200`)).to.deep.equal([]);
    expect(await warningsFor("")).to.deep.equal([]);
  });
});
