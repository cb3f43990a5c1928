/** @module What status concludes from the machines' reports and their units. */
import { expect } from "chai";
import { renderDashboard } from "../../src/reports/dashboard/page.js";
import { findingsOfDeletions } from "../../src/diagnosis/cluster/keys-in-use.js";
import type { KeyOverview } from "../../src/diagnosis/cluster/key-overview.js";
import {
  findingsOfMachines,
  findingsOfSilence,
  isPendingStep,
  machinesOf,
  type Reports,
  findingsOfPulses,
} from "../../src/diagnosis/cluster/machines.js";
import { findingsOfZoneKeys } from "../../src/diagnosis/cluster/zones.js";
import { DoctorRun } from "../../src/diagnosis/host/doctor-run.js";
import { HostFacts } from "../../src/diagnosis/host/facts.js";
import { judgeUnits, parseUnits } from "../../src/diagnosis/host/services/units.js";
import { KeyNames } from "../../src/diagnosis/key-names.js";
import { currentUser } from "../../src/process/users.js";
import { MachineReport, type ReportedFinding } from "../../src/streams/channels/machine-report.js";
import { keepNewest, type OpenedReport } from "../../src/streams/channels/signed-report.js";
import { dayMs } from "../../src/util/durations.js";
import { validated } from "../../src/validation/validate.js";
import { reportedZone } from "./reported-zone.js";

const nowMs = Date.parse("2027-01-10T00:00:00Z");
const ago = (seconds: number): string => new Date(nowMs - 1000 * seconds).toISOString();
const [keyId, id] = ["ab".repeat(16), "cd".repeat(20)];
const zones = [
  reportedZone({ zone: "example.com.", keys: [{ id: id.slice(0, 12), role: "KSK", tag: 12345 }] }),
];
const said = (code: string, cause: string, text: string, address?: string): ReportedFinding => ({
  code,
  cause,
  text,
  ...(address && { address }),
});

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

function reports(fields: Partial<MachineReport>): Reports {
  return { all: [report(fields)], own: [], nowMs };
}

function codesOf(fields: Partial<MachineReport>): string[] {
  return findingsOfMachines(reports(fields), []).map(({ code }) => code);
}

function keys(state: string, changedAt: string): KeyOverview {
  const key = { keyId, id, token: "dns", state, letGo: [] };
  const times = {
    deleted: new Map([[keyId, changedAt]]),
  };
  return { summaries: [key], records: [{ ...key, proposal: {} }], times } as unknown as KeyOverview;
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
  it("is reported missing when it is overdue, unless the host may be offline", () => {
    const findings = [said("unit-fault", "UNIT", "it has failed")];
    expect(codesOf({ findings })).to.deep.equal(["unit-fault"]);
    expect(codesOf({ findings, time: ago(121) })).to.deep.equal(["report-missing"]);
    expect(codesOf({ findings, time: ago(-86_400) })).to.deep.equal(["report-missing"]);
    expect(codesOf({ findings, time: ago(121), mayBeOffline: true })).to.deep.equal([]);
  });

  it("that has never come causes a warning, except for an operator, or if no machine must report", () => {
    const machines = (["client", "operator"] as const).map(
      (role) => ({ name: role, role, state: "unknown" }) as const,
    );
    const warned = (mayBeOffline: boolean) =>
      findingsOfSilence(machines, [report({ mayBeOffline })]).map(({ machine }) => machine);
    expect([warned(false), warned(true)]).to.deep.equal([["client"], []]);
  });

  it("is not reported missing in the first minute after its machine or most nodes have booted", () => {
    const overdue = reports({ name: "n1", role: "node", time: ago(600) });
    const missed = (...beats: number[]): number => {
      const nodes = beats.map((beat, i) => ({ node: `n${i + 1}`, alive: true, beat }));
      return findingsOfMachines(overdue, [], nodes).length;
    };
    expect([missed(6, 900, 900), missed(900, 6, 6)]).to.deep.equal([0, 0]);
    expect([missed(900, 6, 900), missed(61, 61, 61)]).to.deep.equal([1, 1]);
  });

  it("is not reported missing in the first minute after all NATS servers have started", () => {
    const missed = (...uptimes: number[]): number => {
      const unchangedMs = new Map(uptimes.map((ms, i) => [`s${i}:4222`, ms]));
      return findingsOfMachines(reports({ time: ago(600) }), [], [], { unchangedMs }).length;
    };
    expect([missed(9000, 9000, 9000), missed(9000, Infinity, Infinity)]).to.deep.equal([0, 0]);
    expect([missed(9000, 9000, 900_000), missed(61_000), missed(Infinity)]).to.deep.equal([
      1, 1, 1,
    ]);
  });

  it("that is outdated is shown as awaited in the first minute after the nodes start, and then as missing", () => {
    const old = reports({ name: "s1", role: "server", time: ago(600), jobs: [] });
    const stateAt = (beat: number) => {
      const findings = findingsOfMachines(old, [], [{ node: "n1", alive: true, beat }]);
      return machinesOf({ members: [] }, [], old, findings)[0]?.state;
    };
    expect([stateAt(6), stateAt(61)]).to.deep.equal(["awaited", "missing"]);
  });

  it("is reported missing after a restart of all agents, if a node has kept running", () => {
    const nodes = [{ node: "n1", alive: true, beat: 900 }];
    const servers = { unchangedMs: new Map([["s1:4222", 9000]]) };
    const findings = findingsOfMachines(reports({ time: ago(600) }), [], nodes, servers);
    expect(findings.map(({ code }) => code)).to.deep.equal(["report-missing"]);
  });

  it("causes no finding about an unreachable NATS server on other hosts if that server has since started or loaded a roster", () => {
    const findings = [
      said(
        "server-away",
        "SERVER_REFUSES",
        "ns cannot connect to the NATS server a:4222: it refuses the login",
        "a:4222",
      ),
      said(
        "server-away",
        "SERVER_AWAY",
        "the NATS server b:4222 is unreachable: no answer",
        "b:4222",
      ),
      said(
        "server-away",
        "CERTIFICATE_CA",
        "ns cannot connect to the NATS server a:4222: another CA",
      ),
    ];
    const causes = (unchangedMs: Record<string, number>, own: string[] = []) =>
      findingsOfMachines({ ...reports({ findings }), own }, [], [], {
        unchangedMs: new Map(Object.entries(unchangedMs)),
      }).map(({ cause }) => cause);
    expect(causes({ "a:4222": 5000 })).to.deep.equal(["SERVER_AWAY", "CERTIFICATE_CA"]);
    expect(causes({ "a:4222": 40_000, "b:4222": 5000 })).to.deep.equal([
      "SERVER_REFUSES",
      "CERTIFICATE_CA",
    ]);
    expect(causes({ "a:4222": 5000, "b:4222": 5000 }, ["ns"])).to.have.lengthOf(3);
  });

  it("states its age, unless this host has just made it", () => {
    const findings = [said("unit-fault", "UNIT", "it has failed")];
    const textOf = (fields: Partial<MachineReport>, own: string[] = []) =>
      findingsOfMachines({ ...reports({ findings, ...fields }), own }, [])[0]?.text;
    expect(textOf({ time: ago(22) })).to.match(/^client ns reported 22 seconds ago: it has failed/);
    expect(textOf({ time: ago(-5) })).to.match(/^client ns reported 0 seconds ago: /);
    expect(textOf({}, ["ns"])).to.match(/^client ns reports: it has failed/);
  });

  it("causes the advice to run thsm join --settings if the report has a NATS address that this host does not know", () => {
    const findings = [
      said(
        "server-away",
        "SERVER_REFUSES",
        "ns cannot connect to the NATS server old:4222: check the firewall",
        "old:4222",
      ),
      said(
        "server-away",
        "SERVER_AWAY",
        "the NATS server b:4222 is unreachable: check the firewall",
        "b:4222",
      ),
    ];
    const addresses = ["a:4222", "b:4222"];
    const [moved, current] = findingsOfMachines(reports({ findings }), [], [], { addresses });
    expect(moved?.text).to.match(/old:4222.*thsm join --settings on the host of ns/);
    expect(moved).to.include({ code: "server-away", machine: "ns", cause: "SERVER_REFUSES" });
    expect(current?.text).to.include("check the firewall").and.not.include("--settings");
  });

  it("causes one finding about a moved NATS server for a host with two roles, and no finding for the admin workstation", () => {
    const findings = ["n4", "aud"].map((name) =>
      said(
        "server-away",
        "SERVER_REFUSES",
        `${name} cannot connect to the NATS server old:4222: no`,
        "old:4222",
      ),
    );
    const found = (role: MachineReport["role"]) =>
      findingsOfMachines(reports({ findings, role }), [], [], { addresses: ["a:4222"] });
    expect(found("node")).to.have.lengthOf(1);
    expect(found("operator")).to.deep.equal([]);
  });

  it("about a zone that awaits its first SKR causes only a note on other machines", () => {
    const findings = [
      said("knot-setup", "KNOT_NO_SKR", "import it"),
      said("knot-fault", "KNOT_ZONE", "not loaded"),
    ];
    const areNotes = (own: string[]): boolean[] => {
      const all = { ...reports({ findings }), own };
      return findingsOfMachines(all, []).map((one) => isPendingStep(one, all));
    };
    expect(areNotes([])).to.deep.equal([true, false]);
    expect(areNotes(["ns"])).to.deep.equal([false, false]);
  });

  it("that is current does not suppress daemon-away after 6 s of the daemon's silence, unless the host may be offline", () => {
    const found = (ms: number, fields = {}) =>
      findingsOfPulses(reports(fields), new Map([["ns", ms]]));
    expect(found(2000)).to.deep.equal([]);
    expect(found(6000, { mayBeOffline: true })).to.deep.equal([]);
    expect(found(6000)[0]).to.include({ code: "daemon-away", machine: "ns" });
    const unreported = findingsOfPulses(reports({}), new Map([["container", 6000]]));
    expect(unreported[0]).to.include({ code: "daemon-away", machine: "container" });
  });

  it("that contains a cluster-wide warning code causes only a machine-fault finding", () => {
    expect(codesOf({ findings: [said("key-needs-restore", "X", "restore it")] })).to.deep.equal([
      "machine-fault",
    ]);
  });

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

  it("causes a finding if its zone uses a key that was destroyed before the report was made, but not after", () => {
    const found = (overview: KeyOverview): string =>
      findingsOfZoneKeys(reports({ zones }), overview)
        .map(({ text }) => text)
        .join();
    expect(found(keys("active", ago(60)))).to.equal("");
    expect(found(keys("destroyed", ago(60))))
      .to.include("example.com KSK 12345")
      .and.include("was destroyed");
    expect(found(keys("destroyed", ago(5)))).to.equal("");
  });

  it("shows that a zone uses a key which only other clients may sign with", () => {
    const found = (clients: string[]) => {
      const overview = { ...keys("active", ago(60)), records: [{ keyId, proposal: { clients } }] };
      return findingsOfZoneKeys(reports({ zones }), overview as unknown as KeyOverview);
    };
    expect(found(["ns", "other"])).to.deep.equal([]);
    expect(found(["other"])[0]?.text).to.include("--client");
  });
});

describe("the warning on a key that an application has deleted", () => {
  function textOf(
    letGo: string[],
    deletedAt: string,
    fields: Partial<MachineReport> = { zones },
  ): string {
    const overview = keys("active", deletedAt);
    Object.assign(overview.summaries[0]!, { letGo, label: "ksk" });
    const cluster = { mayUse: (client: string) => client !== "eve", roster: {} as never };
    return findingsOfDeletions(cluster, reports(fields), overview)
      .map(({ text }) => text)
      .join();
  }

  it("names the zone of another client's signer that has listed the key since", () => {
    expect(textOf(["other"], ago(60))).to.match(/example.com KSK 12345.*on ns needs it/);
  });

  it("is absent after the end of a rollover, and for the report of another token's client", () => {
    expect(textOf(["ns"], ago(60))).to.equal("");
    expect(textOf(["other"], ago(5))).to.equal("");
    expect(textOf(["other"], ago(60), { zones: [] })).to.equal("");
    expect(textOf(["other"], ago(60), { zones, name: "eve" })).to.equal("");
  });

  it("lasts for a week after a daemon has cancelled the deletion, even if no zone is watched", () => {
    expect(textOf([], ago(6 * 86_400), {})).to.match(/key ksk .*was cancelled/);
    expect(textOf([], ago(8 * 86_400), {})).to.equal("");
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
