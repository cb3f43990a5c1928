/** @module When the signers' reports permit the destruction of a zone's keys. */
import { expect } from "chai";
import type { KeyInfo } from "../../src/client/index.js";
import { codeOf, reasonOf } from "../../src/base/errors.js";
import { keysOfRemoved } from "../../src/admin/key/removed-zones.js";
import { MachineReport, type ReportedZone } from "../../src/streams/channels/machine-report.js";
import { reportedZone } from "../health/reported-zone.js";
import { ago, nowMs } from "../health/view-fixture.js";

// The first key of RFC 8080, section 6.1, whose tag is 3613 as a KSK.
const point = Buffer.from("l02Woi0iS8Aa25FQkUd9RMzZHJpBoRQwAQEX1SxZJA4=", "base64");
const policy = { encodings: [], hashes: [] };
const keyOf = (keyId: string, more: object = {}): KeyInfo =>
  ({ keyId, id: Buffer.alloc(20, 0xaa), point, policy, createdAt: ago(900), ...more }) as never;
const ksk = { id: "a".repeat(12), role: "KSK", tag: 3613 };
const foreign = { id: "b".repeat(12), role: "KSK", tag: 1, isPublished: true };

function removed(secondary = "cleared", parent = "cleared", cause = "removed"): ReportedZone {
  const servers = Object.entries({ secondary, parent }).map(([kind, state]) => ({
    kind,
    state,
    address: "192.0.2.1",
  }));
  return reportedZone({ cause, keys: [ksk], servers });
}
const live = (zone: string, ...keys: ReportedZone["keys"]): ReportedZone =>
  reportedZone({ zone, keys: [foreign, ...keys] });

function reportOf(name: string, zones: ReportedZone[], more: object = {}): MachineReport {
  const times = { time: ago(20), zonesTime: ago(60) };
  const head = { name, zones, zoneCount: zones.length, mayBeOffline: false };
  return Object.assign(new MachineReport(), head, times, more);
}

describe("thsm key destroy --zone", () => {
  function outcome(others: MachineReport[], keys = [keyOf("k")], own = removed()): string {
    try {
      const reports = [reportOf("ns", [own]), ...others];
      const selected = keysOfRemoved("a.", keys, ["ns", "ns2"], reports, nowMs);
      return selected.map(({ keyId }) => keyId).join();
    } catch (error) {
      return `${codeOf(error)} ${reasonOf(error)}`;
    }
  }
  const standby = (zones: ReportedZone[], more = {}) => [reportOf("ns2", zones, more)];
  const agreeing = standby([removed()]);

  it("selects the keys that no signer, server or DS record needs", () => {
    const offline = standby([], { time: ago(9000), mayBeOffline: true });
    const stranger = [...agreeing, reportOf("web", [live("a.", ksk)])];
    for (const others of [agreeing, standby([live("b.")]), offline, stranger])
      expect(outcome(others)).to.equal("k");
  });

  it("spares a key whose CKA_ID only starts with the same digits", () => {
    const twin = keyOf("twin", { point: Buffer.alloc(32, 1) });
    expect(outcome(agreeing, [twin, keyOf("k")])).to.equal("k");
    expect(outcome(agreeing, [twin])).to.match(/^ERR_UNKNOWN_KEY/);
  });

  const published = { algorithm: 15, tag: 3612, isPublished: true };
  const refusals: [string, MachineReport[], string][] = [
    ["has never reported", [], "ns2 has no current"],
    ["has an old report", standby([removed()], { time: ago(200) }), "ns2 has no current"],
    ["reports from the future", standby([removed()], { time: ago(-200) }), "ns2 has no current"],
    ["has a cut report", standby([removed()], { zoneCount: 2 }), "ns2 has no current"],
    ["has only old listings", standby([live("b.")], { zonesTime: ago(999) }), "ns2 has no current"],
    ["could check no zone", standby([]), "ns2 has no current"],
    ["still has the zone", standby([live("a.")]), "still signed"],
    [
      "has not asked the parent",
      standby([Object.assign(removed(), { servers: [] })]),
      "its parent",
    ],
    ["sees a DS record", standby([removed("cleared", "remains")]), "its parent"],
    ["gets no answer from the parent", standby([removed("cleared", "unchecked")]), "its parent"],
    ["sees the zone on a secondary", standby([removed("remains")]), "its secondary"],
    ["cannot reach a secondary", standby([removed("unchecked")]), "its secondary"],
    ["lists the key for another zone", standby([live("b.", ksk)]), "also for b KSK 3613"],
    ["publishes the key in another zone", standby([live("b.", published)]), "b. publishes"],
  ];
  for (const [what, others, reason] of refusals)
    it(`refuses if another signer ${what}`, () => {
      expect(outcome(others))
        .to.match(/^ERR_CONFLICT/)
        .and.include(reason);
    });

  it("refuses if no signer has asked a parent", () => {
    const unasked = reportedZone({ cause: "removed", keys: [ksk] });
    expect(outcome(standby([unasked]), undefined, unasked)).to.include("its parent may");
  });

  it("refuses a key that the nodes limit to another zone, whatever the signers report", () => {
    const limited = (zone: string): KeyInfo[] => [keyOf("k", { policy: { ...policy, zone } })];
    expect(outcome(agreeing, limited("a."))).to.equal("k");
    expect(outcome(agreeing, limited("b."))).to.include("also for b.");
    const guarded = keyOf("k", { guard: { statement: { zone: "b." } } });
    expect(outcome(agreeing, [guarded])).to.include("also for b.");
  });
});
