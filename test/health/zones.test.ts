/** @module The verdict on a zone, on its name server and in status. test/system/monitoring/zones.test.ts has the real signers. */
import { createHash, generateKeyPairSync, sign } from "node:crypto";
import { expect } from "chai";
import { applyRules } from "../../src/health/cluster/rules/rule.js";
import { zoneRules } from "../../src/health/cluster/rules/zones.js";
import { faultOf } from "../../src/health/faults.js";
import { withOwn } from "../../src/health/cluster/machines.js";
import { bindZonesIn } from "../../src/health/host/zones/bind-zones.js";
import { KnotSettings } from "../../src/knot/settings.js";
import { zoneFieldsOf } from "../../src/health/host/zones/zone-lines.js";
import type { Remote, Signer, WatchedZone } from "../../src/health/host/zones/zone-types.js";
import { excused, judgeZone } from "../../src/health/host/zones/zone-verdict.js";
import { failureAfter, parseSignerLog } from "../../src/health/host/zones/signer-log.js";
import { judgeTogether } from "../../src/health/host/zones/zone-agreement.js";
import { entriesOf } from "../../src/health/host/zones/zone-entries.js";
import { judgeRemoval } from "../../src/health/host/zones/zone-removal.js";
import { judgeRemote } from "../../src/health/host/zones/zone-remotes.js";
import type { ZoneView } from "../../src/health/zone-views.js";
import type { Answers } from "../../src/dns/samples.js";
import { validateApex } from "../../src/dns/apex.js";
import { dataOf, keyTagOfData, rsaKeyData } from "../../src/dns/dnskey.js";
import { typeNumber, wireOf } from "../../src/dns/names.js";
import type { Reply, WireRecord } from "../../src/dns/query.js";
import type { MachineReport } from "../../src/streams/channels/machine-report.js";
import { dayMs } from "../../src/base/util/durations.js";
import { reportedZone } from "./reported-zone.js";
import { listZones } from "../../src/health/cluster/zones.js";
import { viewOf as clusterView } from "./view-fixture.js";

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
      .flatMap((one) => prefix.concat(Buffer.of(one.length >> 8, one.length & 0xff), one));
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

describe("a name server's health check of a signed zone", () => {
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
  const [zsk2, hour] = [newKey(256), 1 / 24];
  const judge = (days: number, answers: Partial<Answers> = {}, more: Partial<WatchedZone> = {}) =>
    judgeZone({ ...watched, ...more }, { apex, ...answers }, day(days));

  it("reports an RRSIG as premature before its inception, late soon after its renewal was due, and expired after its end", () => {
    expect([-1, 1, 7.1, 7.3, 14.1].map((days) => judge(days).cause)).to.deep.equal([
      "premature",
      undefined,
      undefined,
      "late",
      "expired",
    ]);
  });

  it("assumes an RRSIG refresh margin that suits the defaults of BIND and OpenDNSSEC", () => {
    const causes = [14 - 2.9, 14 - 2.5].map(
      (days) => judge(days, {}, { refreshMs: undefined }).cause,
    );
    expect(causes).to.deep.equal([undefined, "late"]);
  });

  it("requires only that an RRSIG outlasts its TTL if Knot has no rrsig-refresh", () => {
    const knot = { refreshMs: undefined, isScheduled: true };
    expect([1, 0.5].map((left) => judge(14 - left * hour, {}, knot).cause)).to.deep.equal([
      undefined,
      "late",
    ]);
  });

  it("detects an overdue RRSIG although the apex is freshly signed, and queries that RRset again at the next check", () => {
    const question = { name: zone, type: 16 };
    const samples = [{ question, reply: reply(signed("TXT", [soa], [zsk])) }];
    expect(judge(9, { apex: apexOf([ksk], 8), samples })).to.include({
      cause: "late",
      suspect: question,
    });
    expect(judge(7, { apex: apexOf([ksk], 6), samples })).to.include({
      cause: undefined,
      suspect: undefined,
    });
    expect(judgeZone(watched, { apex }, day(1), question)).to.include({
      cause: "unchecked",
      suspect: question,
    });
  });

  it("reports two keys with the same key tag, and fails the zone once a key with that tag signs", () => {
    // Swapping two 16-bit words keeps the tag.
    const twinOf = (key: Key): Key => ({
      ...key,
      data: Buffer.concat([key.data.subarray(0, 4), key.data.subarray(6), key.data.subarray(4, 6)]),
    });
    const causes = [zsk2, zsk].map(
      (one) => judge(1, version([zsk], [zsk, zsk2, twinOf(one)])).cause,
    );
    expect(causes).to.deep.equal(["tag-repeated", "tag-collision"]);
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

  it("verifies only a few signatures, because the zone's contents may be untrusted", () => {
    const behind = (count: number): unknown => {
      const wrong = Array.from(
        { length: count },
        (_, i) => signed("SOA", [Buffer.of(i)], [zsk])[1]!,
      );
      return validateApex(zone, [...wrong, ...apex.flatMap((one) => one.records)], day(1)).validator
        .proofs.size;
    };
    expect([10, 20].map(behind)).to.deep.equal([2, 1]);
  });

  function version(signers = [zsk], published = signers, ksks = [ksk], serial = 0): Answers {
    const keys = [...published, ...ksks].map(({ data }) => data);
    return {
      apex: [
        reply(signed("SOA", [Buffer.from(soa).fill(serial, 5, 6)], signers)),
        reply(signed("DNSKEY", keys, ksks)),
      ],
    };
  }

  const denialBy = (owner: string): Answers => ({
    apex: [reply([{ owner, type: "SOA", data: soa }])],
  });
  const silent: Answers = { apex: ["silent", "silent"] };

  function dsOf({ data, algorithm }: Key): Answers {
    const [tag, digest] = [
      keyTagOfData(data),
      createHash("sha256").update(wireOf(zone)).update(data).digest(),
    ];
    const ds = Buffer.concat([Buffer.of(tag >> 8, tag & 0xff, algorithm, 2), digest]);
    return { apex: [reply([{ owner: zone, type: "DS", ttl: 86_400, data: ds }])] };
  }

  type Round = [hours: number, own: Answers, ...others: Answers[]];

  /** The cause after each round of answers. */
  function causesOf(
    kinds: Remote["kind"][],
    rounds: Round[],
    more: Partial<WatchedZone> = {},
    isInsecure = false,
    isGuessed = false,
    isMinor = false,
  ): string {
    let known: WatchedZone = {
      ...watched,
      remotes: kinds.map((kind) => ({ kind, addresses: [] })),
      ...more,
    };
    const causes = rounds.map(([hours, answers, ...others]) => {
      const nowMs = day(hours * hour);
      const own = judgeZone(known, answers, nowMs);
      const remotes = known.remotes!.map((last, i) =>
        judgeRemote({ watched: known, own }, last, others[i]!, nowMs),
      );
      const { cause, cached, hadDs, anchored, isDoubted } = judgeTogether(
        { ...known, remotes },
        own,
        { isInsecure, isGuessed, isMinor, maxLagMs: 900_000 },
        nowMs,
      );
      known = {
        ...known,
        remotes,
        cached,
        hadDs,
        anchored,
        keys: (isDoubted ? undefined : own.keys) ?? known.keys,
      };
      return cause ?? "ok";
    });
    return causes.join(" ");
  }

  const [first, rolled] = [version(), version([zsk2])];
  const [bothKsks, nextKsk] = [version([zsk], [zsk], [ksk, next]), version([zsk], [zsk], [next])];

  it("accepts a ZSK rollover only if each step waits for the TTL", () => {
    const [published, switched] = [version([zsk], [zsk, zsk2]), version([zsk2], [zsk, zsk2])];
    const roll = (one: number, two: number): string =>
      causesOf(
        [],
        [
          [0, first],
          [0, published],
          [one, published],
          [one, switched],
          [one + two, rolled],
        ],
      );
    expect(roll(1, 1)).to.equal("ok ok ok ok ok");
    expect(roll(0.9, 1.1)).to.equal("ok ok ok too-fast ok");
    expect(roll(1, 0.9)).to.equal("ok ok ok ok too-fast");
  });

  it("accepts the removal of a KSK only after the TTL of its DS record", () => {
    const roll = (wait: number): string =>
      causesOf(
        ["parent"],
        [
          [0, first, dsOf(ksk)],
          [2, bothKsks, dsOf(ksk)],
          [2, bothKsks, dsOf(next)],
          [2 + wait, nextKsk, dsOf(next)],
        ],
      );
    expect([24, 23].map(roll)).to.deep.equal(["ok ok ok ok", "ok ok ok too-fast"]);
  });

  it("reports the zone as recovering after a wrong DS record or a rushed rollover is corrected, until the TTL has passed", () => {
    expect(
      causesOf(
        ["parent"],
        [
          [0, first, dsOf(ksk)],
          [1, first, dsOf(zsk)],
          [2, first, dsOf(ksk)],
          [25, first, dsOf(ksk)],
        ],
      ),
    ).to.equal("ok ds-mismatch recovering ok");
    expect(
      causesOf(
        [],
        [
          [0, first],
          [0.1, rolled],
          [0.2, rolled],
          [0.3, first],
          [1.3, first],
        ],
      ),
    ).to.equal("ok too-fast too-fast recovering ok");
  });

  it("accepts a gradual KSK rollover without asking the parent zone, but reports an abrupt KSK replacement", () => {
    const replaced: Round[] = [
      [0, first],
      [2, nextKsk],
      [4, nextKsk],
    ];
    expect(causesOf([], replaced)).to.equal("ok ksk-replaced ksk-replaced");
    expect(causesOf([], replaced, { isOffline: true })).to.equal("ok ok ok");
    expect(
      causesOf(
        [],
        [
          [0, first],
          [2, bothKsks],
          [4, nextKsk],
        ],
      ),
    ).to.equal("ok ok ok");
  });

  it("reports a missing DS record only if the parent zone denies that the record exists", () => {
    const answers = [
      denialBy("test."),
      denialBy(zone),
      { apex: [reply([])] },
      { apex: [reply([], 2)] },
      dsOf(ksk),
      denialBy("test."),
    ];
    expect(
      causesOf(
        ["parent"],
        answers.map((one, i) => [i, first, one]),
      ),
    ).to.equal("ok ds-unchecked ds-unchecked ds-unchecked ok ds-gone");
  });

  it("reports a replaced KSK although the host's resolver, which no setting names, denies the DS record", () => {
    const rounds = [first, nextKsk].map((own, i): Round => [2 * i, own, denialBy("test.")]);
    expect(causesOf(["parent"], rounds)).to.equal("ok ok");
    expect(causesOf(["parent"], rounds, {}, false, true)).to.equal("ok ksk-replaced");
  });

  it("reports that the resolver gets no answer for the zone, or keeps getting an outdated version of it", () => {
    const ns = reply(signed("NS", [wireOf("ns.")], [zsk]));
    const own = {
      ...version([zsk], [zsk], [ksk], 1),
      samples: [{ question: { name: zone, type: 2 }, reply: ns }],
    };
    const [ds, cached] = [
      dsOf(ksk).apex[0],
      reply([{ owner: zone, type: "SOA", ttl: 3600, data: soa }]),
    ];
    const rounds = [1, 2.2, 2.3].map((hours): Round => [hours, own, { apex: [ds, ns, cached] }]);
    expect(causesOf(["parent"], [[0, own, { apex: [ds, "silent"] }], ...rounds])).to.equal(
      "unresolved ok ok delegation-differs",
    );
  });

  it("accepts a zone that is meant to become unsigned only once its removed DS record's TTL has passed", () => {
    const [unsigned, none] = [version([], [], []), denialBy("test.")];
    expect(causesOf([], [[0, unsigned]], {}, true)).to.equal("ds-unchecked");
    expect(
      causesOf(
        ["parent"],
        [
          [0, first, dsOf(ksk)],
          [1, first, none],
          [23, unsigned, none],
          [24, unsigned, none],
        ],
        {},
        true,
      ),
    ).to.equal("ok ok unsigned ok");
  });

  it("reports a secondary that stays at one serial, but not one that advances", () => {
    const at = (serial: number): Answers => version([zsk], [zsk], [ksk], serial);
    const rounds: Round[] = [
      [0, at(2), at(1)],
      [1, at(3), at(2)],
      [1.2, at(4), at(2)],
      [1.3, at(4), at(2)],
      [2, at(4), at(4)],
    ];
    expect(causesOf(["secondary"], rounds)).to.equal("ok ok ok secondary-behind ok");
    for (const lead of [-5, 100]) {
      const apart = [0, 1].map((i): Round => [i, at(10 + i), at(10 + lead + i)]);
      expect(causesOf(["secondary"], apart)).to.equal("ok secondary-behind");
    }
    expect(causesOf(["provider"], rounds)).to.equal("ok ok ok ok ok");
    expect(causesOf(["secondary"], rounds, { role: "standby" })).to.equal("ok ok ok ok ok");
  });

  it("does not fail a zone for a limit of the checker", () => {
    const many = (count: number): Key[] => Array.from({ length: count }, () => newKey(256));
    // The RRSIG of such a key is never verified.
    const opaque = (algorithm: number, key: Buffer): Key =>
      ({ ...next, algorithm, data: dataOf({ flags: 257, algorithm, key }) }) as Key;
    const ed448 = opaque(16, Buffer.alloc(57, 1));
    const long = opaque(10, Buffer.from(rsaKeyData(Buffer.alloc(9, 1), Buffer.alloc(128, 255))));
    const dsRecords = (...keys: Key[]): WireRecord[] =>
      keys.flatMap((key) => (dsOf(key).apex[0] as Reply).records);
    const otherDigest = dsRecords(ksk).map((one) =>
      Object.assign(one, { data: one.data.fill(6, 3, 4) }),
    );
    const rows: [string, Answers, Answers, string][] = [
      ["33 DNSKEYs", version([zsk], [zsk, ...many(31)]), dsOf(ksk), "unchecked"],
      ["32 DNSKEYs", version([zsk], [zsk, ...many(30)]), dsOf(ksk), "ok"],
      ["17 RRSIGs", version(many(17)), dsOf(ksk), "ok"],
      ["a long exponent", version([zsk], [zsk], [long]), dsOf(long), "unchecked"],
      ["Ed448", version([zsk], [zsk], [ed448]), dsOf(ed448), "unchecked"],
      ["a rollover from Ed448", version([zsk], [zsk], [ed448, ksk]), dsOf(ed448), "unchecked"],
      ["another digest type", first, { apex: [reply(otherDigest)] }, "ds-unchecked"],
      ["33 DS records", first, { apex: [reply(dsRecords(ksk, ...many(32)))] }, "ds-unchecked"],
    ];
    expect(
      rows.map(
        ([what, own, ds]) => `${what}: ${causesOf(["parent"], [[0, own, ds]], { hadDs: true })}`,
      ),
    ).to.deep.equal(rows.map(([what, , , cause]) => `${what}: ${cause}`));
    const unasked = { apex: [undefined] };
    const rounds: Round[] = [
      [0, first, first, first],
      [1, first, silent, unasked],
    ];
    expect(causesOf(["secondary", "secondary"], rounds)).to.equal("ok secondary-unchecked");
  });

  it("distinguishes secondaries that it has never reached from secondaries that have stopped answering", () => {
    const rounds: Round[] = [
      [0, first, silent, silent],
      [1, first, first, first],
      [2, first, first, silent],
      [3, first, silent, silent],
      [4, first, first, version([zsk2], [zsk])],
    ];
    expect(causesOf(["secondary", "secondary"], rounds)).to.equal(
      "secondary-unchecked ok secondary-down unpublished secondary-bogus",
    );
  });

  it("reports DNSKEYs that differ from the secondaries' on an active or standby signer, but not on a shadow signer", () => {
    const causes = (["active", "standby", "shadow"] as const).map((role) =>
      causesOf(
        ["secondary"],
        [
          [0, rolled, first],
          [0.1, first, first],
        ],
        { role },
      ),
    );
    expect(causes).to.deep.equal(["keys-differ ok", "standby-stale ok", "ok ok"]);
  });

  it("blames the parent of one of many zones only if this side has kept the keys that its DS record matches", () => {
    const minor = (...rounds: Round[]): string =>
      causesOf(["parent"], rounds, {}, false, false, true);
    const start: Round[] = [
      [0, first, dsOf(ksk)],
      [2, bothKsks, dsOf(ksk)],
    ];
    expect(minor(...start, [4, nextKsk, dsOf(ksk)], [6, nextKsk, dsOf(ksk)])).to.equal(
      "ok ok ds-mismatch ds-mismatch",
    );
    expect(
      minor(
        ...start,
        [4, bothKsks, dsOf(next)],
        [30, nextKsk, dsOf(next)],
        [32, nextKsk, dsOf(ksk)],
      ),
    ).to.equal("ok ok ok ok parent-fault");
    expect(minor([0, first, dsOf(next)])).to.equal("parent-fault");
    expect(minor([0, first, dsOf(ksk)], [0.1, rolled, dsOf(next)])).to.equal("ok too-fast");
    expect(minor([0, first, silent], [8, first, silent], [999, first, silent])).to.equal(
      "parent-fault parent-fault expired",
    );
  });

  it("notices from the resolver's answers that unnamed secondaries still serve a removed zone", () => {
    const causes = (signer: Key): string => {
      let known: WatchedZone = { ...watched, keys: judge(0).keys!, removedMs: day(0) };
      const records = signed("SOA", [soa], [signer]).map((one) =>
        Object.assign(one, { ttl: 3600 }),
      );
      const answers = { apex: [dsOf(ksk).apex[0], undefined, reply(records)] };
      const rounds = [0.5, 1, 1.6].map((hours) => {
        const [last = { kind: "parent", addresses: [] }] = known.remotes ?? [];
        const nowMs = day(hours * hour);
        known = {
          ...known,
          remotes: [judgeRemote({ watched: known, own: {} }, last, answers, nowMs)],
        };
        return judgeRemoval(known, { isInsecure: false, isGuessed: true, maxLagMs: 0 }, nowMs)
          .cause;
      });
      return rounds.join(" ");
    };
    expect(causes(zsk)).to.equal("removed removed still-served");
    expect(causes(zsk2)).to.equal("removed removed removed");
  });

  it("clears a removed zone's parent by the host's resolver only if that has shown the DS record before", () => {
    const remotes = [{ kind: "parent", addresses: [], sets: [] } as const];
    const intent = { isInsecure: false, isGuessed: true, isDropped: true, maxLagMs: 0 };
    const states = [undefined, judge(0).sets].map(
      (anchored) => judgeRemoval({ ...watched, remotes, anchored }, intent, 0).states,
    );
    expect(states).to.deep.equal([["unchecked"], ["cleared"]]);
  });

  it("keeps asking the servers that the signer named for a zone that it has dropped, and reports all its keys", () => {
    const [remotes, listed] = [
      [{ kind: "secondary", addresses: ["192.0.2.1"] } as const],
      { id: "aa", role: "ZSK", tag: 1 },
    ];
    const listing = { token: "dns", keys: [listed], listedMs: 1 };
    const keys = [{ mark: "", id: "bb", role: "KSK", tag: 2, signs: true }];
    const after = (known: WatchedZone, zones: Signer["zones"]): WatchedZone =>
      entriesOf({}, [{ source: "", isComplete: true, zones }], new Map([[zone, known]]))[0]!
        .watched;
    const present = after({ ...watched, keys }, new Map([[zone, { remotes, listing }]]));
    const dropped = { ...after(present, new Map()), removedMs: 1 };
    const { zones, zonesTime } = zoneFieldsOf([{ watched: dropped }], new Set());
    expect(dropped.remotes).to.deep.equal(remotes);
    expect(zones[0]?.keys.map(({ id }) => id)).to.deep.equal(["aa", "bb"]);
    expect(Date.parse(zonesTime!), "an old listing excuses destroyed keys").to.be.above(1);
  });

  it("forgets an RRSIG refresh margin that is no longer in the signer's configuration", () => {
    const signer = { source: "", zones: new Map([[zone, {}]]) };
    expect(entriesOf({}, [signer], new Map([[zone, watched]]))[0]?.watched.refreshMs).to.equal(
      undefined,
    );
  });

  it("asks the host's resolver for the DS record, unless Knot or zones.toml names the parent", () => {
    const parentAt = (address: string): Remote => ({ kind: "parent", addresses: [address] });
    const parentsOf = (settings: object, remotes: Remote[]): unknown => {
      const signer = { source: "", zones: new Map([[zone, { remotes }]]) };
      const [entry] = entriesOf(settings, [signer], new Map([[zone, watched]]), ["host"]);
      return entry?.watched.remotes?.map(({ addresses }) => addresses).join();
    };
    expect(parentsOf({}, [])).to.equal("host");
    expect(parentsOf({}, [parentAt("knot")])).to.equal("knot");
    expect(parentsOf({ resolver: "named" }, [])).to.equal("named");
    expect(parentsOf({ shadow: [zone] }, [])).to.equal("");
  });

  it("prints a configured token name only if the cluster has that token, because the name may be a misplaced PIN", () => {
    const zones = ["dns", "12345678"].map((token) => ({
      watched: { ...watched, listing: { token, keys: [], listedMs: 1 } },
    }));
    expect(zoneFieldsOf(zones, new Set(["dns"])).zones.map(({ token }) => token)).to.deep.equal([
      "dns",
      undefined,
    ]);
  });

  it("excuses SERVFAIL while loading, or REFUSED, only for a zone that the server has never served", () => {
    const zones = [watched, { ...watched, keys: judge(1).keys! }];
    expect(zones.map((one) => excused("servfail", one, "loading"))).to.deep.equal([
      "loading",
      "servfail",
    ]);
    expect(zones.map((one) => excused("refused", one, undefined))).to.deep.equal([
      "unchecked",
      "refused",
    ]);
  });
});

describe("the parser of Knot's and BIND's configuration dumps", () => {
  it("finds the template for a catalog zone's group, and assigns no policy to a zone without a configured policy", () => {
    const knot = KnotSettings.exported(
      `policy:\n  - id: "default"\n\ntemplate:\n  - id: "a"\n\n  - id: "b"\n    file: "x"y"\n\nzone:\n  - domain: "cat."\n    catalog-template: [ "a", "b" ]\n`,
    );
    expect(
      ["b", "c"].map((group) => knot.zone("member.", `cat.#${group}`).get("file")),
    ).to.deep.equal(['x"y', undefined]);
    expect(knot.policyOf(knot.zone("cat.")).size).to.equal(0);
  });

  it("finds BIND's zones in all views, with their key stores and configured RRSIG refresh margins", () => {
    const zones = bindZonesIn(
      `dnssec-policy "p" {\n\tkeys {\n\t\tcsk key-store "s" lifetime unlimited;\n\t};\n\tsignatures-refresh P1DT12H;\n\toffline-ksk yes;\n};
key-store "s" {\n\tpkcs11-uri "pkcs11:token=dns;pin-source=/p";\n};\noptions {\n\tdnssec-policy "p";\n};
view "v" {\n\tzone "A.test" {\n\t\ttype primary;\n\t};\n\tzone "." {\n\t\ttype hint;\n\t};\n};
view "w" {\n\tzone "a.test" {\n\t\ttype primary;\n\t};\n\tzone "b.test" IN {\n\t\ttype master;\n\t};\n\tdnssec-policy "default";\n};\n`,
      ["dns"],
    );
    expect(Object.fromEntries(zones)).to.deep.equal({
      "a.test.": { refreshMs: 1.5 * dayMs, isOffline: true, keys: "token", hint: "unchecked" },
      "b.test.": {},
    });
  });
});

describe("the parser of a DNSSEC signer's log", () => {
  const { loads } = parseSignerLog([
    "2027-01-01T00:00:00+0000 error: [a.] zone event 'load' failed (failed)",
    "2027-01-01T00:00:01+0000 warning: [a.] zone file changed with SOA serial decreased, ignoring zone file and loading from journal",
    "2027-01-01T00:00:01+0000 info: [a.] loaded, serial none -> 4, 1 bytes",
    "1798761600.000001 ns1 knotd[7]: error: [b.] zone event 'refresh' failed (no usable master)",
    "1798761600.000002 ns1 knotd[7]: error: [c.] zone event 'refresh' failed (no usable master)",
    "1798761600.000003 ns1 knotd[7]: info: [c.] refresh, remote ::1@53, remote serial 1, zone is up-to-date",
    "1798761600.000004 ns1 named[8]: zone D/IN/v (unsigned): not loaded due to errors.",
    "01-Jan-2027 00:00:00.000 zone D/IN/v (signed): loaded serial 4",
    "01-Jan-2027 00:00:00.000 0x7f: transfer of 'f/IN (unsigned)' from ::1#53: failed while receiving responses: REFUSED",
    "01-Jan-2027 00:00:00.000 client @0x1 ::1#5 (x): zone e/IN: not loaded due to errors",
  ]);

  it("finds the most recent load of each zone", () => {
    expect(Array.from(loads, ([name, { outcome }]) => `${name} ${outcome}`)).to.deep.equal([
      "a. rejected",
      "b. untransferred",
      "c. loaded",
      "d. rejected",
      "f. untransferred",
    ]);
  });

  it("treats a signing failure as over when the SOA serial changes, but only if the signer does not log successes", () => {
    const failure = failureAfter(undefined, loads.get("a."), 1, true, 0);
    expect(
      [true, false].map((logs) => failureAfter(failure, loads.get("a."), 2, logs, 1)?.isOver),
    ).to.deep.equal([false, true]);
    expect(failureAfter(failure, undefined, 1, false, 1)).to.deep.equal(failure);
  });
});

const viewOf = (key: string, more: Partial<ZoneView> = {}): ZoneView => ({
  role: undefined,
  rolls: false,
  published: [key],
  signers: [key],
  sinceMs: 0,
  serial: 1,
  servers: [],
  ...more,
});

const withView = (view: ZoneView): Partial<MachineReport> => {
  const seen = { zone: "z0.", keys: [], role: view.role, view } as unknown as WatchedZone;
  return zoneFieldsOf([{ watched: seen, expiresMs: day(14), renewMs: day(8) }], new Set());
};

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
      zones: causes.map((cause, i) =>
        reportedZone({
          zone: `z${i}.`,
          cause: cause === "ok" ? undefined : cause,
          expires: day(14) / 1000,
          margin: (6 * dayMs) / 1000,
        }),
      ),
    } as unknown as MachineReport,
    more,
  );

describe("the zone check results in thsm status", () => {
  const zonesAt = (nowMs: number, ...reports: MachineReport[]) =>
    listZones(clusterView({ reports, nowMs }));
  const old = { time: new Date(day(0)).toISOString() };

  it("are unknown without a current health report, unless the host may be offline", () => {
    expect(zonesAt(day(1), reportOf("ns", ["ok"], old))[0])
      .to.include({ state: "unknown" })
      .and.not.have.property("expires");
    expect(zonesAt(day(1), reportOf("ns", ["ok"], { ...old, mayBeOffline: true }))).to.deep.equal(
      [],
    );
  });

  it("report name servers with different keys, an outdated standby, and two active signers or none", () => {
    const causes = (...views: ZoneView[]): string =>
      zonesAt(day(1), ...views.map((view, i) => reportOf(`ns${i}`, ["ok"], withView(view))))
        .flatMap(({ machine, cause }) => (cause ? `${machine} ${cause}` : []))
        .join(", ");
    const [active, standby] = [
      viewOf("13.1", { role: "active", rolls: true }),
      viewOf("13.1", { role: "standby" }),
    ];
    expect(causes(active, standby)).to.equal("");
    expect(causes(viewOf("13.1"), viewOf("13.2"))).to.equal("ns0 keys-differ, ns1 keys-differ");
    expect(causes(active, viewOf("13.2", { role: "shadow", rolls: true }))).to.equal("");
    expect(causes(active, viewOf("13.2"))).to.equal("ns1 standby-stale");
    expect(causes(active, active)).to.equal("ns0 two-active, ns1 two-active");
    expect(causes(standby, standby)).to.equal("ns0 no-active, ns1 no-active");
    for (const before of [active, standby])
      expect(
        causes(before, { ...before, sinceMs: day(1) + 1000 }),
        "a takeover between two reports",
      ).to.equal("");
  });

  it("give one ticket for the removed zones of all signers, even of a dead one", () => {
    const reports = [reportOf("ns", ["removed", "removed"]), reportOf("ns2", ["removed"], old)];
    const { findings } = applyRules(zoneRules, clusterView({ reports, nowMs: day(1) }));
    expect(findings.map((one) => [one.code, one.zones, faultOf(one).urgency])).to.deep.equal([
      ["zone-removed", ["z0", "z1"], "ticket"],
    ]);
    expect(findings[0]?.text).to.match(/^on ns, ns2, .* thsm key destroy --zone/);
  });

  it("page for a removed zone that is still served, unless another signer publishes it", () => {
    const causes = (["active", "standby", "shadow"] as const).map((role) => {
      const other = reportOf("ns2", ["ok"], withView(viewOf("13.1", { role })));
      return zonesAt(day(1), reportOf("ns", ["still-served"]), other)
        .flatMap(({ cause }) => cause ?? [])
        .join();
    });
    expect(causes).to.deep.equal(["removed", "still-served", "still-served"]);
  });

  it("show signatures as late or expired by this host's clock, although the name server reported the zone as healthy", () => {
    const causes = [9, 15].map(
      (days) =>
        listZones(
          clusterView({ reports: [reportOf("ns", ["ok"])], own: ["ns"], nowMs: day(days) }),
        )[0]?.cause,
    );
    expect(causes).to.deep.equal(["late", "expired"]);
  });

  it("come from the host's published health report if this user could not check the zones", () => {
    const merged = (own: string[]): unknown =>
      withOwn([reportOf("ns", ["bogus"])], [reportOf("ns", own)], true, day(1))[0]?.zones[0]?.cause;
    expect([["unchecked"], [], ["ok"]].map(merged)).to.deep.equal(["bogus", "bogus", undefined]);
  });
});
