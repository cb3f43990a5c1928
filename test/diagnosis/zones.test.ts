/** @module The verdict on a zone, on its name server and in status. test/system/monitoring/zones.test.ts has the real signers. */
import { createHash, generateKeyPairSync, sign } from "node:crypto";
import { expect } from "chai";
import type { Standing } from "../../src/diagnosis/index.js";
import { withOwn } from "../../src/diagnosis/cluster/machines.js";
import {
  findingsOfZones,
  notesOnZones,
  withZoneFaults,
  zonesOf,
} from "../../src/diagnosis/cluster/zones.js";
import { bindZonesIn } from "../../src/diagnosis/host/bind-zones.js";
import { KnotSettings } from "../../src/diagnosis/host/knot-settings.js";
import { zoneFieldsOf } from "../../src/diagnosis/host/zone-lines.js";
import type { WatchedZone } from "../../src/diagnosis/host/zone-types.js";
import { judgeZone, type Answers } from "../../src/diagnosis/host/zone-verdict.js";
import { dataOf, keyTagOfData, rsaKeyData } from "../../src/dns/dnskey.js";
import { typeNumber, wireOf } from "../../src/dns/names.js";
import type { Reply, WireRecord } from "../../src/dns/query.js";
import type { MachineReport } from "../../src/streams/machine-report.js";
import { dayMs } from "../../src/util/durations.js";

const [zone, startMs] = ["a.test.", Date.parse("2027-01-01")];
const day = (days: number): number => startMs + days * dayMs;
const bytes = (text = ""): Buffer => Buffer.from(text, "base64url");

function newKey(flags: number, algorithm: 8 | 15 = 15) {
  const { publicKey, privateKey } =
    algorithm === 8
      ? generateKeyPairSync("rsa", { modulusLength: 1024 })
      : generateKeyPairSync("ed25519");
  const { x, n, e } = publicKey.export({ format: "jwk" });
  const key = algorithm === 8 ? rsaKeyData(bytes(e), bytes(n)) : bytes(x);
  return { algorithm, privateKey, data: dataOf({ flags, algorithm, key }) };
}
type Key = ReturnType<typeof newKey>;

/** An RRset, and RRSIGs that last 14 days from `from`. */
function signed(type: string, rdatas: Buffer[], keys: Key[], from = 0): WireRecord[] {
  const rrsigs = keys.map(({ algorithm, privateKey, data }) => {
    const head = Buffer.alloc(18);
    head.writeUInt16BE(typeNumber(type)!);
    head.set([algorithm, 2], 2);
    for (const [i, value] of [3600, day(from + 14) / 1000, day(from) / 1000].entries())
      head.writeUInt32BE(value, 4 + 4 * i);
    head.writeUInt16BE(keyTagOfData(data), 16);
    const prefix = [wireOf(zone), head.subarray(0, 2), Buffer.of(0, 1), head.subarray(4, 8)];
    const rrset = rdatas
      .toSorted((a, b) => a.compare(b))
      .flatMap((one) => prefix.concat(Buffer.of(0, one.length), one));
    const input = Buffer.concat([head, wireOf(zone), ...rrset]);
    return Buffer.concat([
      head,
      wireOf(zone),
      sign(algorithm === 8 ? "sha256" : null, input, privateKey),
    ]);
  });
  return [
    ...rdatas.map((data) => ({ owner: zone, type, data })),
    ...rrsigs.map((data) => ({ owner: zone, type: "RRSIG", data })),
  ];
}

const reply = (records: WireRecord[], rcode = 0): Reply => ({
  rcode,
  isAuthoritative: true,
  records,
});

describe("a name server's verdict on a zone", () => {
  const [ksk, zsk, next] = [newKey(257, 8), newKey(256), newKey(257)];
  const soa = Buffer.alloc(22);
  const watched: WatchedZone = {
    zone,
    source: "",
    isKnot: true,
    isOurs: true,
    usesToken: true,
    keys: [],
    refreshMs: 8 * dayMs,
  };
  const apexOf = (ksks: Key[], from = 0): Reply[] => [
    reply(signed("SOA", [soa], [zsk], from)),
    reply(
      signed(
        "DNSKEY",
        [zsk, ...ksks].map(({ data }) => data),
        ksks,
        from,
      ),
    ),
  ];
  const apex = apexOf([ksk]);
  const judge = (days: number, answers: Partial<Answers> = {}, more: Partial<WatchedZone> = {}) =>
    judgeZone({ ...watched, ...more }, undefined, { apex, ...answers }, day(days));

  it("is overdue while more than half of the refresh margin is left", () => {
    expect([-1, 1, 7.1, 7.3, 14.1].map((days) => judge(days).cause)).to.deep.equal([
      "premature",
      undefined,
      undefined,
      "late",
      "expired",
    ]);
  });

  it("assumes a margin that suits the defaults of BIND and OpenDNSSEC", () => {
    const causes = [14 - 2.9, 14 - 2.5].map(
      (days) => judge(days, {}, { refreshMs: undefined }).cause,
    );
    expect(causes).to.deep.equal([undefined, "late"]);
  });

  it("sees an old RRSIG below a fresh apex, and asks for that name again", () => {
    const sample = reply(signed("NSEC3", [soa], [zsk]), 3);
    expect(judge(9, { apex: apexOf([ksk], 8), sample })).to.include({
      cause: "late",
      keepsProbe: true,
    });
    expect(judge(7, { apex: apexOf([ksk], 6), sample })).to.include({
      cause: undefined,
      keepsProbe: false,
    });
  });

  it("names what keeps a resolver from validating", () => {
    const [soaReply, keys] = apex as [Reply, Reply];
    const changed = [{ ...soaReply.records[0]!, data: Buffer.alloc(22, 1) }, soaReply.records[1]!];
    const proofs = judge(1).proofs!;
    expect(proofs).to.have.lengthOf(2);
    const rows: [Answers["apex"], string][] = [
      [[reply(changed), keys], "bogus"],
      [[reply(signed("SOA", [soa], [next])), keys], "bogus"],
      [[reply(signed("SOA", [soa], [])), keys], "unsigned"],
      [[soaReply, reply([])], "unsigned"],
      [[reply([], 2), keys], "servfail"],
      [[{ ...soaReply, isAuthoritative: false }, keys], "refused"],
      [["silent", keys], "no-answer"],
      [[soaReply, undefined], "unchecked"],
    ];
    expect(rows.map(([one]) => judge(1, { apex: one }, { proofs }).cause)).to.deep.equal(
      rows.map((row) => row[1]),
    );
  });

  it("verifies only a few signatures, because a zone may be another party's", () => {
    const behind = (count: number): unknown => {
      const wrong = Array.from(
        { length: count },
        (_, i) => signed("SOA", [Buffer.of(i)], [zsk])[1]!,
      );
      return judge(1, { apex: [reply([...wrong, ...apex[0]!.records]), apex[1]] }).cause;
    };
    expect([10, 20].map(behind)).to.deep.equal([undefined, "bogus"]);
  });

  it("follows a KSK rollover, but not a replacement", () => {
    const first = judge(1).keys!;
    expect(first.map(({ role }) => role)).to.deep.equal(["ZSK", "KSK"]);
    expect(judge(1, { apex: apexOf([next]) }, { keys: first }))
      .to.include({ cause: "ksk-replaced" })
      .and.not.have.property("keys");
    const offline = { keys: first, isOffline: true };
    expect(judge(1, { apex: apexOf([next]) }, offline).cause).to.equal(undefined);
    const both = judge(1, { apex: apexOf([ksk, next]) }, { keys: first }).keys!;
    expect(judge(1, { apex: apexOf([next]) }, { keys: both }).cause).to.equal(undefined);
  });

  it("goes by the parent's DS records if it has them", () => {
    const dsOf = ({ data }: Key): Answers["parent"] => {
      const tag = keyTagOfData(data);
      const digest = createHash("sha256").update(wireOf(zone)).update(data).digest();
      return [
        reply([
          {
            owner: zone,
            type: "DS",
            data: Buffer.concat([Buffer.of(tag >> 8, tag & 0xff, 15, 2), digest]),
          },
        ]),
      ];
    };
    const causeWith = (parent: Answers["parent"]): unknown =>
      judge(1, { apex: apexOf([next]), parent: parent! }, { keys: judge(1).keys! }).cause;
    expect([dsOf(next), dsOf(ksk), dsOf(zsk)].map(causeWith)).to.deep.equal([
      undefined,
      "ds-mismatch",
      "ds-mismatch",
    ]);
    const denialBy = (owner: string): [Reply] => [reply([{ owner, type: "SOA", data: soa }])];
    const lacking: [Reply][] = [denialBy("test."), denialBy(zone), [reply([])], [reply([], 2)]];
    expect(lacking.map((parent) => judge(1, { parent }).cause)).to.deep.equal([
      undefined,
      "ds-unchecked",
      "ds-unchecked",
      "ds-unchecked",
    ]);
    expect(new Set(lacking.map(causeWith))).to.have.keys("ksk-replaced");
  });

  it("names only a token that the cluster has, because the name may be a misplaced PIN", () => {
    const zones = ["dns", "12345678"].map((token) => ({
      watched: { ...watched, listing: { token, keys: [], listedMs: 1 } },
    }));
    expect(zoneFieldsOf(zones, new Set(["dns"])).zones).to.deep.equal(["a.test. dns", "a.test. -"]);
  });

  it("excuses only a zone that was never served", () => {
    const causeWith = (keys: WatchedZone["keys"]): unknown =>
      judgeZone({ ...watched, keys }, "loading", { apex: [reply([], 2), reply([], 2)] }, day(1))
        .cause;
    expect([[], judge(1).keys!].map(causeWith)).to.deep.equal(["loading", "servfail"]);
  });
});

const knotOf = (version: string, text: string): KnotSettings =>
  new KnotSettings(`# Configuration export (Knot DNS ${version})\n\n${text}`);

describe("what signers print of their configuration", () => {
  it("gives Knot's margin, whose default depends on the release", () => {
    const margins = ["3.2.6", "3.4.6"].map((one) => knotOf(one, "").marginOf(new Map()).refreshMs);
    expect(margins).to.deep.equal([3_600_000, 3_600_000 + 1.4 * dayMs].map(Math.round));
  });

  it("gives Knot's address, and the template of a catalog's group", () => {
    const knot = knotOf(
      "3.4.6",
      `server:\n    listen: [ "/run/k", "::@5353" ]\n\ntemplate:\n  - id: "a"\n\n  - id: "b"\n    file: "x"y"\n\nzone:\n  - domain: "cat."\n    catalog-template: [ "a", "b" ]\n`,
    );
    expect(knot.server).to.equal("::1@5353");
    expect(["b", "c"].map((group) => knot.member("cat.", group)?.get("file"))).to.deep.equal([
      'x"y',
      undefined,
    ]);
  });

  it("gives BIND's zones, also in views, with their policies' margins", () => {
    const { server, zones } = bindZonesIn(
      `dnssec-policy "p" {\n\tsignatures-refresh P1DT12H;\n\toffline-ksk yes;\n};\noptions {\n\tlisten-on port 5300 {\n\t\t192.0.2.1/32;\n\t};\n\tdnssec-policy "p";\n};
view "v" {\n\tzone "A.test" {\n\t\ttype primary;\n\t};\n\tzone "." {\n\t\ttype hint;\n\t};\n};
zone "b.test" IN {\n\ttype master;\n\tdnssec-policy "default";\n};\n`,
    );
    expect(server).to.equal("192.0.2.1@5300");
    expect(Object.fromEntries(zones)).to.deep.equal({
      "a.test.": { refreshMs: 1.5 * dayMs, isOffline: true },
      "b.test.": { refreshMs: 5 * dayMs, isOffline: false },
    });
  });
});

const reportOf = (
  name: string,
  causes: string[],
  more: Partial<MachineReport> = {},
): MachineReport =>
  Object.assign(
    {
      name,
      time: new Date(day(1)).toISOString(),
      findings: [],
      mayBeOffline: false,
      zoneCount: causes.length,
      zoneStates: causes.map((cause, i) => `z${i}. ${cause} ${day(14) / 1000} ${day(8) / 1000}`),
    } as unknown as MachineReport,
    more,
  );

describe("the zones in status", () => {
  const standing = {
    signing: "works",
    summary: "SIGNING WORKS; x",
    nodes: { total: 0, away: [], refusing: [], full: [], behind: [] },
    servers: { total: 0, away: [], behind: [], stopped: [], leaderless: [], missing: [], full: [] },
  } as Standing;
  const zonesAt = (nowMs: number, ...all: MachineReport[]) => zonesOf({ all, own: [], nowMs }, []);
  const verdict = (...all: MachineReport[]): string => {
    const { signing, summary } = withZoneFaults(standing, zonesAt(day(1), ...all));
    return `${signing} ${summary.split(";")[0]}`;
  };
  const old = { time: new Date(day(0)).toISOString() };

  it("decide the verdict", () => {
    expect(verdict(reportOf("ns", ["ok", "loading"]))).to.equal("works SIGNING WORKS");
    expect(verdict(reportOf("ns", ["late", "ok", "bogus"]))).to.equal("partly ZONE z2 FAILS");
    expect(verdict(reportOf("ns", ["late", "late", "ok"]))).to.equal(
      "partly 2 OF 3 ZONES ARE NOT BEING RENEWED",
    );
    expect(verdict(reportOf("ns", ["of-a-later-release"]))).to.match(/^unknown /);
    expect(withZoneFaults(standing, [], true).signing).to.equal("unknown");
  });

  it("are unknown without a current report, unless a standby has them or the host may be off", () => {
    expect(zonesAt(day(1), reportOf("ns", ["ok"], old))[0])
      .to.include({ state: "unknown" })
      .and.not.have.property("expires");
    expect(verdict(reportOf("ns", ["ok"], old))).to.match(/^unknown /);
    expect(verdict(reportOf("ns", ["ok"], old), reportOf("standby", ["ok"]))).to.match(/^works /);
    expect(zonesAt(day(1), reportOf("ns", ["ok"], { ...old, mayBeOffline: true }))).to.deep.equal(
      [],
    );
  });

  it("do not rely on the name server's clock", () => {
    const causes = [9, 15].map(
      (days) =>
        zonesOf({ all: [reportOf("ns", ["ok"])], own: ["ns"], nowMs: day(days) }, [])[0]?.cause,
    );
    expect(causes).to.deep.equal(["late", "expired"]);
  });

  it("give one warning for each cause", () => {
    const { findings, notes } = findingsOfZones(
      zonesAt(day(1), reportOf("ns", ["late", "no-skr", "late", "ok"])),
    );
    expect(findings.map(({ code, zones }) => [code, zones])).to.deep.equal([
      ["zone-expiring", ["z0", "z2"]],
    ]);
    expect(notes).to.have.lengthOf(1);
    const reports = [reportOf("ns", []), reportOf("big", ["ok"], { zoneCount: 9 })];
    expect([true, false].map((hasKeys) => notesOnZones(reports, hasKeys).length)).to.deep.equal([
      2, 1,
    ]);
  });

  it("come from the published report if this user could not check them", () => {
    const merged = (own: string[]): unknown =>
      withOwn(
        [reportOf("ns", ["bogus"])],
        [reportOf("ns", own)],
        true,
        day(1),
      )[0]?.zoneStates?.[0]?.split(" ")[1];
    expect([["unchecked"], [], ["ok"]].map(merged)).to.deep.equal(["bogus", "bogus", "ok"]);
  });
});
