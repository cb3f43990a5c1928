/** @module The machines' reports, the names of keys in them, and their units. */
import { expect } from "chai";
import { renderDashboard } from "../../src/health/views/dashboard/page.js";
import { DoctorRun } from "../../src/health/host/doctor-run.js";
import { HostFacts } from "../../src/health/host/facts.js";
import { judgeUnits, parseUnits } from "../../src/health/host/services/units.js";
import { KeyNames } from "../../src/health/key-names.js";
import { currentUser } from "../../src/base/process/users.js";
import { MachineReport } from "../../src/streams/channels/machine-report.js";
import { keepNewest, type OpenedReport } from "../../src/streams/channels/signed-report.js";
import { dayMs } from "../../src/base/util/durations.js";
import { validated } from "../../src/base/validation/validate.js";
import { reportedZone } from "./reported-zone.js";

const nowMs = Date.parse("2027-01-10T00:00:00Z");
const ago = (seconds: number): string => new Date(nowMs - 1000 * seconds).toISOString();
const id = "cd".repeat(20);
const zones = [
  reportedZone({ zone: "example.com.", keys: [{ id: id.slice(0, 12), role: "KSK", tag: 12345 }] }),
];
const resident = {
  name: "ns",
  role: "client",
  configFile: "",
  owner: currentUser(),
  isJoined: true,
} as const;

function report(fields: Partial<MachineReport> = {}): MachineReport {
  const usual = {
    name: "ns",
    role: "client",
    time: ago(10),
    zonesTime: ago(10),
    mayBeOffline: false,
    findings: [],
  };
  return Object.assign(new MachineReport(), usual, fields);
}

function opened(seconds: number): OpenedReport {
  return {
    sender: "ns",
    payload: ago(seconds),
    signature: "",
    envelope: report({ time: ago(seconds) }),
  };
}

describe("a machine's health report", () => {
  it("stays within its size limits, whatever the checks find", () => {
    const warning = { warning: "machine-fault", code: "UNIT" } as const;
    const many = Array.from({ length: 100 }, (_, i) => ({
      ...warning,
      text: `${i}\nb`.repeat(1000),
    }));
    const made = new HostFacts().reportOf(resident, many, true);
    expect(validated(MachineReport, made, "ERR_INVALID_MESSAGE").findings).to.have.lengthOf(32);
  });

  it("is replaced only by a newer report, unless its own timestamp is in the future", () => {
    const held = new Map<string, OpenedReport>();
    const kept = [20, 10, 20, 10].map((seconds) => keepNewest(held, opened(seconds), nowMs));
    expect(kept).to.deep.equal([true, true, false, false]);
    expect(keepNewest(new Map([["ns", opened(-86_400)]]), opened(0), nowMs)).to.equal(true);
  });
});

describe("the zone name that is displayed for a key", () => {
  const names = KeyNames.of([report({ zones })]);
  const key = { id, isUser: (client: string) => client === "ns" };

  it("is the zone that the nodes enforce, if the name server reports a different zone", () => {
    expect(names.nameOf(key)).to.equal("example.com KSK 12345");
    expect(names.nameOf({ ...key, zone: "example.com." })).to.equal("example.com KSK 12345");
    expect(names.nameOf({ ...key, zone: "example.org." })).to.equal("example.org");
    expect(names.nameOf({ ...key, guard: { zone: "cl.", key: { tag: 7 } } })).to.equal("cl KSK 7");
  });

  it("does not come from a client of another token", () => {
    const foreign = report({
      name: "eve",
      zones: [reportedZone({ zone: "old.com.", keys: zones[0]!.keys })],
    });
    expect(KeyNames.of([foreign]).nameOf(key)).to.equal(undefined);
    expect(KeyNames.of([foreign, report({ zones })]).nameOf(key)).to.equal("example.com KSK 12345");
  });

  it("is marked as a claim on an approval screen if only a client asserts the name", () => {
    expect(names.claimOf(id)).to.include("unverified").and.include("client ns");
    expect(names.claimOf("ksk")).to.equal("");
  });
});

function unitFaults(timer: string, service = "", atMs = 0): string {
  const run = new DoctorRun();
  run.facts.units.set("thsm-archive.timer", "UNIT");
  const text = `Id=thsm-archive.timer\nLoadState=loaded\nUnitFileState=enabled\nActiveState=active\nUnit=thsm-archive.service\n${timer}\n\nId=thsm-archive.service\nActiveState=inactive\n${service}\n`;
  judgeUnits(run, parseUnits(text), atMs);
  return run.warnings.map((one) => `${one.warning} ${one.text}`).join();
}

describe("a recurring systemd job", () => {
  it("causes a finding if its timer is disabled or stopped, or does not start the job", () => {
    expect(unitFaults("X=")).to.equal("");
    expect(unitFaults("UnitFileState=disabled")).to.match(/^unit-fault .* is disabled/);
    expect(unitFaults("ActiveState=inactive")).to.include("is stopped");
    expect(unitFaults("NextElapseUSecRealtime=Sun 2999-06-06 00:00:00 UTC")).to.include(
      "at least daily",
    );
    expect(unitFaults("X=", "LoadState=masked")).to.include("is masked");
    expect(unitFaults("X=", "", 4 * dayMs)).to.include("has not run for 4 days");
    expect(unitFaults("X=", `ExecMainExitTimestampMonotonic=${3000 * dayMs}`, 4 * dayMs)).to.equal(
      "",
    );
  });
});

describe("the dashboard", () => {
  it("omits the id of a guard that awaits approval", () => {
    const findings = [
      { code: "guard-pending", text: "first guard 0123456789ab awaits n1" },
    ] as const;
    const standing = { signing: "works", summary: "SIGNING WORKS" } as const;
    expect(
      renderDashboard({ standing, findings, timeMs: nowMs, freshMs: 1, samples: [] }),
    ).to.include("first guard awaits n1");
  });
});
