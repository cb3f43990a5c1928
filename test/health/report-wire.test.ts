/** @module What status learns from a report that has travelled: one that is large, cut, damaged or of release 0.6.0. */
import { hash } from "node:crypto";
import { gzipSync } from "node:zlib";
import { expect } from "chai";
import { HostFacts } from "../../src/health/host/facts.js";
import type { CheckedZone } from "../../src/health/host/zones/zone-types.js";
import type { SignerRole } from "../../src/health/zone-causes.js";
import { viewIn } from "../../src/health/zone-views.js";
import { unsureClients } from "../../src/admin/key/in-use.js";
import { currentUser } from "../../src/base/process/users.js";
import type { MachineReport } from "../../src/streams/channels/machine-report.js";
import {
  decodeReport,
  encodeReport,
  envelopeOf,
  maxBodyBytes,
} from "../../src/streams/channels/signed-report.js";
import { dayMs } from "../../src/base/util/durations.js";
import { reportedZone } from "./reported-zone.js";
import { machineRules } from "../../src/health/cluster/rules/machines.js";
import { applyRules } from "../../src/health/cluster/rules/rule.js";
import { listZones } from "../../src/health/cluster/zones.js";
import { viewOf } from "./view-fixture.js";

const nowMs = Date.now();
const noise = (seed: string): string => hash("sha256", seed);
const below = (limit: number, seed: string): number =>
  parseInt(noise(seed).slice(0, 12), 16) % limit;
const remotes = [
  { kind: "secondary", addresses: ["2001:db8::1@53"] },
  { kind: "secondary", addresses: ["198.51.100.2"] },
  { kind: "parent", addresses: ["203.0.113.1"] },
] as const;

/** Names, ids, tags and times are random, and so compress badly. Every fifth zone is in a rollover. */
function zoneAt(i: number, role: SignerRole): CheckedZone {
  const keys = ["KSK", "ZSK", "ZSK"].slice(0, i % 5 === 0 ? 3 : 2).map((kind, k) => ({
    id: noise(`id ${i} ${k}`).slice(0, 12),
    role: kind,
    tag: below(65_536, `tag ${i} ${k}`),
  }));
  const published = keys.map(({ tag }) => `13.${tag}`);
  const sinceMs = nowMs - dayMs - below(30 * dayMs, `since ${i}`);
  const expiresMs = nowMs + 7 * dayMs + below(7 * dayMs, `expires ${i}`);
  const watched = {
    zone: `${below(2 ** 48, `name ${i}`).toString(36)}.example.`,
    source: "",
    isKnot: true,
    isOurs: true,
    usesToken: true,
    role,
    keys: [],
    listing: { token: "dns", listedMs: nowMs, keys },
    view: { published, signers: published.slice(1, 2), sinceMs },
    remotes,
  };
  const serial = 2_036_000_000 + below(123_100, `serial ${i}`);
  const states = ["valid", "valid", "valid"] as const;
  return { watched, expiresMs, renewMs: expiresMs - 3 * dayMs, serial, states };
}

function madeBy(name: string, zones: CheckedZone[], current = 0, obsolete = 0): MachineReport {
  const facts = Object.assign(new HostFacts(), { zones, hasApplication: true });
  facts.checked.add("dns");
  const copies = Array.from({ length: obsolete + current }, (_, i) => ({
    name: "",
    hash: i < obsolete ? i.toString(16).padStart(10, "0") : noise(`backup ${i}`),
    bytes: 0,
    changedMs: 0,
    isObsolete: i < obsolete,
  }));
  facts.copies.set(name, { copies, isComplete: true });
  const resident = { name, configFile: "", owner: currentUser(), isJoined: true };
  return facts.reportOf({ ...resident, role: "client" }, []);
}

const standbys = (length: number) => Array.from({ length }, (_, i) => zoneAt(i, "standby"));
const read = (payload: string): MachineReport => decodeReport(envelopeOf(payload));
const sent = (report: MachineReport): MachineReport => read(encodeReport(report));
const seeing = (reports: MachineReport[]) =>
  viewOf({ reports, nowMs: Date.now(), expectsReports: false, tracker: undefined });
const warningsOn = (...all: MachineReport[]): string[] =>
  applyRules(machineRules, seeing(all)).findings.map(({ code, cause }) => `${code} ${cause}`);
const causesOn = (...all: MachineReport[]) => listZones(seeing(all)).map(({ cause }) => cause);

describe("a machine's report, after its way through NATS,", function () {
  this.timeout(120_000);

  it("has 5,000 zones and their current backups after ten years of monthly rollovers", () => {
    const report = sent(madeBy("ns", standbys(5000), 11_000, 600_000));
    expect(warningsOn(report)).to.deep.equal([]);
    expect(report.copies).to.have.lengthOf(11_000);
    expect(causesOn(report).filter((cause) => cause === "no-active")).to.have.lengthOf(5000);
  });

  it("has the addresses of its DNS server, and a loopback address only if there is no other", () => {
    const addressesOf = (...paths: string[]): MachineReport["addresses"] =>
      sent(
        madeBy(
          "ns",
          standbys(2).map((one) => ({ ...one, watched: { ...one.watched, paths } })),
        ),
      ).addresses;
    const own = ["127.0.0.1 127.0.0.1@53", "udp 127.0.0.1@53"];
    expect(addressesOf(...own)).to.deep.equal(["127.0.0.1@53"]);
    expect(addressesOf(...own, "udp ::1@53", "udp 192.0.2.11@53")).to.deep.equal(["192.0.2.11@53"]);
  });

  it("loses backups before it loses a zone, and then causes a warning", () => {
    const report = sent(madeBy("ns", standbys(500), 90_000));
    expect([report.zones.length, report.hasMoreCopies]).to.deep.equal([500, true]);
    expect(report.copies?.length).to.be.within(40_000, 89_999);
    expect(warningsOn(report)).to.deep.equal(["unchecked report-cut"]);
  });

  it("keeps the most urgent of too many zones, and then causes a warning and proves no key unused", () => {
    const whole = madeBy("ns", standbys(8000));
    const report = sent(whole);
    expect(report.zones.length).to.be.within(5000, 7999);
    expect(report.zones[0]?.zone).to.equal(whole.zones[0]?.zone);
    expect(warningsOn(report)).to.deep.equal(["unchecked report-cut"]);
    expect(unsureClients(["ns"], [report], "")).to.deep.equal(["ns"]);
  });

  it("loses only that zone if one is malformed, and causes a warning", () => {
    const report = sent(
      madeBy("ns", [{ ...zoneAt(0, "active"), serial: -1 }, zoneAt(1, "active")]),
    );
    expect(report.zones).to.have.lengthOf(1);
    expect(warningsOn(report)).to.deep.equal(["unchecked report-cut"]);
  });

  it("keeps its findings if a check has allowed an empty word, and loses only a malformed one", () => {
    const facts = new HostFacts();
    facts.checked.add("").add("a b");
    const aud = {
      name: "aud",
      role: "auditor",
      configFile: "",
      owner: currentUser(),
      isJoined: true,
    } as const;
    const failed = { warning: "unit-fault", code: "UNIT", text: "it has failed" } as const;
    expect(warningsOn(sent(facts.reportOf(aud, [failed])))).to.deep.equal(["unit-fault UNIT"]);
    const report = sent(facts.reportOf(aud, [failed, { ...failed, address: "a b" }]));
    expect(warningsOn(report)).to.have.members(["unit-fault UNIT", "unchecked report-cut"]);
  });

  it("keeps a zone's keys and servers, also those keys that the signer does not list", () => {
    const zone = zoneAt(1, "active");
    const listed = zone.watched.view!.published[0]!;
    const view = {
      published: [listed, "8.22"],
      signers: ["8.22", "13.33"],
      sinceMs: 5000,
      rolls: true,
    };
    const changed: CheckedZone = {
      ...zone,
      watched: { ...zone.watched, view },
      states: ["behind"],
    };
    expect(viewIn(sent(madeBy("ns", [changed])).zones[0]!)).to.deep.equal({
      ...view,
      role: "active",
      serial: zone.serial,
      servers: remotes.map(({ kind, addresses: [address] }, i) => ({
        kind,
        address,
        state: i ? "unchecked" : "behind",
      })),
    });
  });

  it("shows release 0.6.0 that its zones have an active signer, as long as there is room", () => {
    const statesOf = (length: number): unknown => {
      const zones = Array.from({ length }, (_, i) => zoneAt(i, i === 0 ? "standby" : "active"));
      const payload = encodeReport(madeBy("ns", zones, 2 * length));
      expect(read(payload).zones).to.have.lengthOf(length);
      return JSON.parse(payload).zoneStates;
    };
    expect(statesOf(2)).to.deep.equal([`${zoneAt(1, "active").watched.zone} ok 0 0`]);
    expect(statesOf(3000)).to.have.lengthOf(2999);
    expect(statesOf(5000)).to.equal(undefined);
  });

  const head = { version: 1, name: "ns", role: "client", software: "0.6.0", mayBeOffline: false };
  const payloadOf = (fields: object): string =>
    JSON.stringify({ ...head, time: new Date().toISOString(), ...fields });
  const packed = (body: object, padding = 0) => ({
    body: gzipSync(JSON.stringify(body) + " ".repeat(padding)).toString("base64"),
  });
  const whole = {
    findings: [],
    zones: [reportedZone({ keys: [{ id: "aa", role: "KSK", tag: 1, isPublished: true }] })],
    zoneCount: 1,
    zonesTime: new Date(nowMs).toISOString(),
  };
  const older = {
    findings: [],
    deadlines: [],
    jobs: [],
    zones: ["a. dns aa:KSK:1"],
    zoneCount: 1,
    zonesTime: whole.zonesTime,
    copies: "",
  };
  const invalid = "unchecked report-invalid";
  const unread: [string, () => object, string][] = [
    ["release 0.6.0 has sent it", () => older, "restart-needed report-older"],
    ["its body is no gzip", () => ({ body: "AAAA" }), invalid],
    ["its body expands too far", () => packed(whole, maxBodyBytes), invalid],
    [
      "a nested field is wrong",
      () => packed({ ...whole, zones: [reportedZone({ keys: [{ tag: -1 }] })] }),
      invalid,
    ],
    [
      "a time is out of range",
      () => packed({ ...whole, zones: [reportedZone({ expires: 1e15 })] }),
      invalid,
    ],
    ["its body is a long string", () => packed("a".repeat(15 << 20) as never), invalid],
    ["a zone is a long string", () => packed({ ...whole, zones: ["a".repeat(15 << 20)] }), invalid],
    ["a list has no objects", () => packed({ ...whole, findings: [null] }), invalid],
  ];
  for (const [condition, fields, warning] of unread)
    it(`causes a warning, and is no evidence on keys or signers, if ${condition}`, () => {
      const report = read(payloadOf(fields()));
      expect(warningsOn(report)).to.deep.equal([warning]);
      expect(unsureClients(["ns"], [report], "")).to.deep.equal(["ns"]);
      expect(causesOn(report, madeBy("ns2", standbys(1)))).to.deep.equal([undefined]);
    });

  it("may have fields of a later release, but its body cannot change its sender", () => {
    const zones = [Object.assign({ later: 1 }, whole.zones[0])];
    const report = read(
      payloadOf({ later: 1, ...packed({ ...whole, zones, later: 1, name: "eve" }) }),
    );
    expect(warningsOn(report)).to.deep.equal([]);
    expect(unsureClients(["ns"], [report], "")).to.deep.equal([]);
  });

  it("counts a zone once, however often it is repeated", () => {
    const zones = Array.from({ length: 5000 }, () => whole.zones[0]);
    expect(causesOn(read(payloadOf(packed({ ...whole, zones }))))).to.have.lengthOf(1);
  });

  it("has no zones unless a client has sent it", () => {
    expect(read(payloadOf({ role: "node", ...packed(whole) })).zones).to.deep.equal([]);
  });
});
