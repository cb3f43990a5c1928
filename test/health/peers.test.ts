/** @module What status and the standby conclude from the other signer's silence, and from its reports. */
import { expect } from "chai";
import { viewPeer } from "../../src/health/cluster/peers.js";
import { machineRules } from "../../src/health/cluster/rules/machines.js";
import { applyRules } from "../../src/health/cluster/rules/rule.js";
import { zoneRules } from "../../src/health/cluster/rules/zones.js";
import { faultOf } from "../../src/health/faults.js";
import { clusterOf, viewOf, zoneOf, type Planted } from "./view-fixture.js";

const zonesOf = (...all: object[]) =>
  all.map((more, index) => zoneOf(`z${index}`, { token: undefined, ...more }));
const [active, standby] = [{ role: "active" }, { role: "standby" }];
const found = (code: string) => [{ code, text: "" }];

describe("status while the active signer is dead", () => {
  function pagesWith(report: NonNullable<Planted["report"]>, overdue = ["ns"]): string[] {
    const view = viewOf({
      overdue,
      silences: new Map([["ns", 400_000]]),
      report: { ns: { zones: zonesOf(active, active) }, ...report },
    });
    return applyRules([...machineRules, ...zoneRules], view)
      .findings.filter((one) => faultOf(one).urgency === "page")
      .map(({ code, zones = [] }) => [code, ...zones].join(" "));
  }
  const ready = { zones: zonesOf(standby, standby), findings: found("signer-down") };

  it("pages for nothing while the standby is about to take over, or has done so", () => {
    expect(pagesWith({ ns2: ready })).to.deep.equal([]);
    expect(pagesWith({ ns2: { ...ready, zones: zonesOf(active, active) } })).to.deep.equal([]);
  });

  it("pages if the standby does not stand in, has refused, or no longer reports", () => {
    expect(pagesWith({ ns2: { ...ready, findings: [] } })).to.have.members([
      "daemon-away",
      "zone-expiring z0 z1",
      "zone-unchecked z0 z1",
    ]);
    expect(pagesWith({ ns2: { ...ready, findings: found("takeover-refused") } })).to.include(
      "takeover-refused",
    );
    expect(pagesWith({ ns2: ready }, ["ns", "ns2"])).to.include("daemon-away");
  });

  it("pages for a zone that the standby lacks, or only shadows", () => {
    for (const zones of [zonesOf(active), zonesOf(active, { role: "shadow" })])
      expect(pagesWith({ ns2: { ...ready, zones } })).to.deep.equal(["zone-unchecked z1"]);
  });

  it("lets no client of another token stand in", () => {
    expect(pagesWith({ web: ready })).to.include("daemon-away");
  });
});

describe("the standby's view of the other signer", () => {
  function viewWith(ns: object, more: Planted = {}): unknown {
    const view = viewOf({ ...more, report: { ns, ns2: { zones: zonesOf(standby, standby) } } });
    const { silentMs, brokenMs } =
      viewPeer(
        view.reports.find(({ name }) => name === "ns2")!,
        view,
      ) ?? {};
    return [silentMs, brokenMs];
  }
  const down = { ...active, cause: "no-answer" };

  it("has the silence of its daemon, and none if no agent has ever heard it", () => {
    const ns = { zones: zonesOf(active) };
    expect(viewWith(ns, { silences: new Map([["ns", 7000]]) })).to.deep.equal([7000, undefined]);
    expect(viewWith(ns)).to.deep.equal([0, undefined]);
  });

  it("has the silence of a signer that died before it could report its first takeover", () => {
    const silences = new Map([["ns", 400_000]]);
    for (const zones of [zonesOf({ role: "shadow" }), []])
      expect(viewWith({ zones }, { silences })).to.deep.equal([400_000, undefined]);
    expect(viewWith({ zones: [], findings: found("daemon-away") })).to.deep.equal([0, undefined]);
  });

  it("has no silence while a client that may be the other signer is heard", () => {
    const cluster = clusterOf({ token: [{ name: "dns", clients: ["ns", "ns2", "web"] }] });
    const silences = new Map(Object.entries({ ns: 400_000, web: 5 }));
    expect(viewWith({ zones: [] }, { cluster, silences })).to.deep.equal([5, undefined]);
    expect(viewWith({ zones: zonesOf(active) }, { cluster, silences })).to.deep.equal([
      400_000,
      undefined,
    ]);
  });

  it("does not call it broken for a fault that this host reports too", () => {
    const view = viewOf({
      report: { ns: { zones: zonesOf(down) }, ns2: { zones: zonesOf({ ...down, ...standby }) } },
    });
    expect(
      viewPeer(
        view.reports.find(({ name }) => name === "ns2")!,
        view,
      ),
    ).to.include({ brokenMs: undefined });
  });

  it("calls it broken only by a current report of its daemon or of all zones", () => {
    expect(viewWith({ zones: zonesOf(down, down) })).to.deep.equal([0, 20_000]);
    expect(viewWith({ zones: zonesOf(active), findings: found("daemon-away") })).to.deep.equal([
      0, 20_000,
    ]);
    expect(viewWith({ zones: zonesOf(down, active) })).to.deep.equal([0, undefined]);
    expect(viewWith({ zones: zonesOf(down, down) }, { overdue: ["ns"] })).to.deep.equal([
      0,
      undefined,
    ]);
  });
});
