/** @module The accounting for KSKs, with a recorded log and DNS servers that serve whatever the test says. */
import { hash } from "node:crypto";
import { once } from "node:events";
import { createServer, type AddressInfo } from "node:net";
import { mock } from "node:test";
import { expect } from "chai";
import { KskLedger } from "../../src/audit/accounting/ksk-ledger.js";
import type { Accounting } from "../../src/audit/accounting/ksk-settings.js";
import { reportOf } from "../../src/audit/accounting/ksk-report.js";
import { findingId } from "../../src/audit/index.js";
import { linesOf } from "../../src/cli/auditing/ksk.js";
import { kskMetrics } from "../../src/health/views/metrics-file.js";
import { KeyTracker } from "../../src/keys/key-tracker.js";
import { numberToBytes } from "../../src/scheme/math/bytes.js";
import type { Entry } from "../../src/streams/access/read.js";
import { MachineReport, type ReportedZone } from "../../src/streams/channels/machine-report.js";
import { failure } from "../support/errors.js";
import { testKey } from "../support/keys.js";
import { memoryHistory } from "./audited.js";
import { HistoryBuilder, type Session } from "./history.js";
import {
  day,
  digestOf,
  headOf,
  numbers,
  recordsOf,
  soa,
  tagOf,
  wire,
  ZoneSigner,
  type Rrset,
} from "./zone-signer.js";

const keyWith = (flags: number): Buffer =>
  Buffer.concat([
    numbers(2, flags, 0x03_08, 0x03_01, 0x00_01),
    numberToBytes(testKey(1024).group.modulus, 128),
  ]);
const keySet = (...rdatas: Buffer[]): Rrset => ({ owner: "example.", type: "DNSKEY", rdatas });
const cdsOf = (key: Buffer): Buffer =>
  Buffer.concat([
    numbers(2, tagOf(key)),
    Buffer.of(key[3]!, 2),
    hash("sha256", Buffer.concat([wire("example."), key]), "buffer"),
  ]);

/** It gives the same records for every zone. Without any, it refuses. */
class DnsServer {
  readonly served = new Map<number, Buffer[]>();
  /** The number of queries so far. */
  count = 0;
  readonly #server = createServer((socket) =>
    socket
      .on("error", () => undefined)
      .on("data", (data: Buffer) => {
        for (let at = 0; at < data.length; at += 2 + data.readUInt16BE(at)) {
          const query = data.subarray(at + 2, at + 2 + data.readUInt16BE(at) - 11);
          const records = this.served.get(query.readUInt16BE(query.length - 4)) ?? [];
          this.count++;
          const flags = this.served.size === 0 ? 0x80_05 : 0x84_00;
          const head = numbers(2, query.readUInt16BE(), flags, 1, records.length, 0, 0);
          const reply = Buffer.concat([head, query.subarray(12), ...records]);
          socket.write(Buffer.concat([numbers(2, reply.length), reply]));
        }
      }),
  );

  constructor() {
    before(() => once(this.#server.listen(0, "127.0.0.1"), "listening"));
    beforeEach(() => this.served.clear());
    after(() => void this.#server.close());
  }

  get address(): string {
    return `127.0.0.1@${(this.#server.address() as AddressInfo).port}`;
  }
}

describe("the accounting for KSKs", () => {
  const [ksk, zsk, evil] = [keyWith(257), new ZoneSigner().dnskey, new ZoneSigner().dnskey];
  const usual = keySet(ksk, zsk);
  const [signer, secondary, rogue] = [new DnsServer(), new DnsServer(), new DnsServer()];
  const { served } = signer;
  let history: HistoryBuilder, session: Session, ledger: KskLedger, settings: Accounting;
  let acknowledged: Set<string>, reported: string[], reports: MachineReport[], dealers: string[];
  const now = (): number => Date.parse(history.time());

  beforeEach(() => {
    history = new HistoryBuilder();
    history.makeKey((session = history.openSession()));
    Object.defineProperty(history.cluster, "dealers", { get: () => dealers });
    const zones = new Map([["example.", [signer.address]]]);
    settings = {
      zones,
      ksks: [],
      discard: [],
      keys: [zsk.toString("base64", 4)],
      graceMs: 300_000,
      maxValidityMs: 31_000 * day,
    };
    [acknowledged, reported, reports, dealers] = [new Set(), [], [], ["knot"]];
    ledger = new KskLedger({ zones: {}, uses: {}, events: [], findings: [] }, now, (text) =>
      reported.push(text),
    );
  });

  async function entriesOf(stream: "THSM_REQ" | "THSM_KEY"): Promise<Entry[]> {
    const entries = [];
    for await (const entry of memoryHistory(history.streams).entries(stream)) entries.push(entry);
    return entries;
  }

  /** Each round starts from the saved state, as after a restart. */
  async function round(): Promise<string[]> {
    ledger = new KskLedger(JSON.parse(JSON.stringify(ledger.state)), now, (text) =>
      reported.push(text),
    );
    const [requests, tracker] = [await entriesOf("THSM_REQ"), new KeyTracker(history.cluster)];
    for (const entry of await entriesOf("THSM_KEY"))
      if ("message" in entry) tracker.apply(entry.message);
    const reader = {
      state: async () => ({
        created: "",
        first: requests[0]?.seq ?? 1,
        last: requests.at(-1)?.seq ?? 0,
      }),
      at: async (_stream: string, seq: number) => requests.find((one) => one.seq === seq),
      replay: async function* (_stream: string, from: number) {
        yield* requests.filter(({ seq }) => seq >= from);
      },
    };
    await ledger.poll(settings);
    await ledger.check(settings, history.cluster, {
      reader,
      keys: async () => tracker,
      reports: async () => reports,
    });
    await ledger.judge(settings, acknowledged);
    return ledger.state.findings.map(({ code }) => code.replace("AUDIT_KSK_", ""));
  }

  async function afterGrace(): Promise<string[]> {
    await round();
    history.pause(settings.graceMs);
    return await round();
  }

  function acknowledge(): void {
    for (const finding of ledger.state.findings) acknowledged.add(findingId(finding));
  }

  /** Requests the RRSIG, and returns what publishes it. */
  function sign(
    set: Rrset,
    lifetime: number = 14 * day,
    key: Buffer = ksk,
  ): (server?: DnsServer) => void {
    const inception = Math.floor(now() / 1000) - 5400;
    history.request(session, { inputs: [digestOf(key, set, inception, lifetime)] });
    const rrsig = recordsOf(
      { ...set, rdatas: [Buffer.concat([headOf(key, set, inception, lifetime), Buffer.of(0)])] },
      46,
    );
    const records = set.rdatas.map((one) => recordsOf({ ...set, rdatas: [one] }));
    return (server = signer) =>
      server.served.set(set.type === "CDS" ? 59 : 48, [...records, rrsig]);
  }

  async function start(set: Rrset = usual): Promise<void> {
    sign(set, 14 * day, set.rdatas[0])();
    expect(await afterGrace()).to.deep.equal([]);
  }

  it("explains a served RRSIG, and a standby's RRSIG of the same set that no server shows", async () => {
    await start();
    sign(usual)();
    history.pause(7_200_000);
    sign(usual);
    expect(await afterGrace()).to.deep.equal([]);
    expect(reported.join()).to.match(
      /KSK \d+ of example\. was dealt by knot.*ZSK \d+ of example\. is declared/,
    );
  });

  it("reports a signature of an intruder's set after the grace, with its client and time, until it is acknowledged", async () => {
    await start();
    sign(keySet(ksk, evil));
    const time = history.time();
    expect(await round()).to.deep.equal([]);
    expect(await afterGrace()).to.deep.equal(["UNEXPLAINED"]);
    expect(ledger.state.findings[0]).to.include({ client: "knot", session: session.id, time });
    acknowledge();
    expect(await round()).to.deep.equal([]);
    sign(keySet(ksk, evil));
    expect(await afterGrace()).to.deep.equal(["UNEXPLAINED"]);
  });

  it("withdraws that finding if the set is served late, and reports the intruder's key instead", async () => {
    await start();
    const publish = sign(keySet(ksk, evil));
    expect(await afterGrace()).to.deep.equal(["UNEXPLAINED"]);
    publish();
    expect(await afterGrace()).to.deep.equal(["UNKNOWN_KEY"]);
    sign(usual)();
    expect(await afterGrace(), "after the key's withdrawal").to.deep.equal(["UNKNOWN_KEY"]);
    settings = {
      ...settings,
      keys: [...settings.keys, cdsOf(evil).toString("hex", 4).toUpperCase()],
    };
    expect(await round()).to.deep.equal([]);
  });

  it("reports a key that a name server has dealt, unless the roster lists that dealer", async () => {
    dealers = ["bind"];
    sign(usual)();
    expect(await afterGrace()).to.deep.equal(["UNKNOWN_KEY"]);
    expect(ledger.state.findings[0]?.text).to.include("held whole by knot");
  });

  it("reports a CDS record for a foreign key or for the deletion of the DS records, but not one for the KSK", async () => {
    await start();
    const cds = (rdata: Buffer): Rrset => ({ owner: "example.", type: "CDS", rdatas: [rdata] });
    sign(cds(cdsOf(ksk)))();
    expect(await afterGrace()).to.deep.equal([]);
    for (const rdata of [cdsOf(evil), Buffer.alloc(5), Buffer.alloc(5)]) {
      sign(cds(rdata))();
      expect(await afterGrace()).to.deep.equal(["UNKNOWN_KEY"]);
      acknowledge();
      served.delete(59);
      expect(await afterGrace()).to.deep.equal([]);
    }
    await round();
    expect(ledger.state.zones["example."]?.keys, "the keys that it keeps").to.have.length(2);
  });

  it("explains the CDS and CDNSKEY RRsets of a served KSK that Knot withdraws at once, but no others", async () => {
    await start();
    const signUnseen = (key: Buffer): void => {
      sign({ owner: "example.", type: "CDS", ttl: 0, rdatas: [cdsOf(key)] });
      sign({ owner: "example.", type: "CDNSKEY", ttl: 0, rdatas: [key] });
    };
    history.pause(7_200_000);
    signUnseen(ksk);
    expect(await afterGrace()).to.deep.equal([]);
    for (const key of [zsk, evil]) signUnseen(key);
    expect(await afterGrace()).to.deep.equal(Array(4).fill("UNEXPLAINED"));
  });

  it("accepts a SHA-384 digest as the declaration of a key", async () => {
    settings = { ...settings, keys: [hash("sha384", Buffer.concat([wire("example."), zsk]))] };
    await start();
  });

  it("reports an excessive validity, whether or not the RRSIG is served", async () => {
    await start();
    const publish = sign(usual, 365 * day);
    expect(await afterGrace()).to.deep.equal(["UNEXPLAINED"]);
    publish();
    expect(await afterGrace()).to.deep.equal(["VALIDITY"]);
  });

  it("reports a new signature of a set that was withdrawn", async () => {
    await start();
    sign(keySet(ksk))();
    await afterGrace();
    history.pause(60_000);
    sign(usual);
    expect(await afterGrace()).to.deep.equal(["UNEXPLAINED"]);
  });

  it("reports the served digest if it is requested with another encoding", async () => {
    await start();
    sign(usual)();
    const inputs = JSON.parse(
      Buffer.from(history.streams.THSM_REQ.at(-1)!.payload).toString(),
    ).inputs;
    history.request(session, { inputs, encoding: "pss", salts: ["00"] });
    expect(await afterGrace()).to.deep.equal(["UNEXPLAINED"]);
  });

  it("reports what a KSK signed before it was published", async () => {
    await start(keySet(zsk));
    sign(keySet(ksk, evil));
    expect(await afterGrace()).to.deep.equal([]);
    sign(usual)();
    expect(await afterGrace()).to.deep.equal(["UNEXPLAINED"]);
  });

  it("ignores a ZSK's signatures, until a CDS record makes it a KSK", async () => {
    await start(keySet(keyWith(256)));
    for (let i = 0; i < 40; i++) history.request(session);
    expect(await afterGrace()).to.deep.equal([]);
    sign(
      { owner: "example.", type: "CDS", rdatas: [cdsOf(keyWith(256))] },
      14 * day,
      keyWith(256),
    )();
    expect(await afterGrace()).to.deep.equal(["UNCHECKED"]);
  });

  it("reports a zone that no server serves, and a request while no server does", async () => {
    expect(await afterGrace()).to.deep.equal(["UNCHECKED"]);
    await start();
    served.clear();
    history.pause(3_600_000);
    const publish = sign(usual);
    expect(await afterGrace()).to.deep.equal(["UNEXPLAINED"]);
    expect(ledger.state.findings[0]?.text).to.include("did not serve the zone");
    publish();
    expect(await round()).to.deep.equal([]);
  });

  it("has a metric for a stray signature, whatever digest the intruder chooses", async () => {
    await start();
    history.request(session, {
      inputs: [Buffer.from("stopped".padEnd(43, "A"), "base64url").toString("hex")],
    });
    await afterGrace();
    expect(kskMetrics(ledger.state)[0]?.samples).to.deep.equal([
      { labels: { code: "AUDIT_KSK_UNEXPLAINED", client: "knot" }, value: 1 },
    ]);
  });

  it("explains the requests from a long absence of the service", async () => {
    await start();
    for (let i = 0; i < 20; i++) {
      sign(usual);
      history.pause(3 * 3_600_000);
    }
    expect(await afterGrace()).to.deep.equal([]);
  });

  it("reports a key again if its declaration is removed, or if it returns after its acknowledgement", async () => {
    await start();
    settings = { ...settings, keys: [] };
    expect(await round()).to.deep.equal(["UNKNOWN_KEY"]);
    acknowledge();
    expect(await afterGrace()).to.deep.equal([]);
    sign(keySet(ksk))();
    expect(await afterGrace()).to.deep.equal([]);
    sign(usual)();
    expect(await afterGrace()).to.deep.equal(["UNKNOWN_KEY"]);
  });

  it("reports a signature of a named KSK that no server serves", async () => {
    await start(keySet(zsk));
    settings = { ...settings, ksks: [history.key] };
    expect(await round()).to.deep.equal([]);
    sign(keySet(ksk, evil));
    expect(await afterGrace()).to.deep.equal(["UNEXPLAINED"]);
  });

  it("asks a slow server for the remaining zones in the next rounds", async () => {
    const names = Array.from({ length: 30 }, (_, i) => `z${i}.`);
    settings = { ...settings, zones: new Map(names.map((name) => [name, [signer.address]])) };
    const asked = new Set<string>();
    // Each query takes a second.
    const clock = mock.method(performance, "now", () => 1000 * signer.count);
    try {
      for (let i = 0; i < 6; i++) {
        await ledger.poll(settings);
        const silent = names.filter((name) => ledger.state.zones[name]?.silent.length === 1);
        expect(silent.length, "the zones of one round").to.be.below(names.length);
        for (const name of silent) asked.add(name);
      }
    } finally {
      clock.mock.restore();
    }
    expect(asked.size).to.equal(names.length);
  });

  function erase(): void {
    history.clientKeyEvent("destroyed", {});
    for (const node of history.nodes) history.nodeKeyEvent(node, "erased");
  }

  it("forgets the requests of a ZSK once it is erased, and reports that key if it is published later", async () => {
    await start(keySet(zsk));
    history.request(session);
    history.clientKeyEvent("destroyed", {});
    await round();
    expect(Object.keys(ledger.state.uses), "while it can be brought back").to.have.length(1);
    erase();
    await round();
    expect(ledger.state.uses).to.deep.equal({});
    served.set(
      48,
      usual.rdatas.map((one) => recordsOf(keySet(one))),
    );
    expect(await afterGrace()).to.deep.equal(["UNKNOWN_KEY"]);
  });

  it("keeps the finding of a KSK that is withdrawn and erased, and forgets that key after the acknowledgement", async () => {
    await start();
    sign(keySet(ksk, evil));
    served.set(48, [recordsOf(keySet(zsk))]);
    erase();
    for (const _ of [1, 2]) expect(await afterGrace()).to.deep.equal(["UNEXPLAINED"]);
    acknowledge();
    await afterGrace();
    expect([ledger.state.uses, ledger.state.zones["example."]?.keys.length]).to.deep.equal([{}, 1]);
  });

  it("has one finding for all keys of one origin, whose acknowledgement covers no other key", async () => {
    const moved = Array.from({ length: 20 }, () => new ZoneSigner().dnskey);
    dealers = [];
    sign(keySet(ksk, ...moved))();
    expect(await afterGrace()).to.deep.equal(["UNKNOWN_KEY", "UNKNOWN_KEY"]);
    expect(ledger.state.findings[1]?.text).to.match(/is not a key of this cluster: .* and 15 more/);
    acknowledge();
    expect(await round()).to.deep.equal([]);
    sign(keySet(ksk, ...moved, evil))();
    expect(await afterGrace()).to.deep.equal(["UNKNOWN_KEY"]);
    expect(ledger.state.findings[0]?.text).to.include(evil.toString("base64", 4));
  });

  describe("without accounting.toml", () => {
    /** Makes this the only report. */
    function report(from: DnsServer, ...zones: Partial<ReportedZone>[]): void {
      const usually = {
        zone: "example.",
        servers: [{ kind: "secondary", address: secondary.address, state: "ok" }],
        keys: [{ tag: tagOf(ksk), isPublished: true }],
        expires: 0,
        margin: 0,
        since: 0,
      };
      const fields = {
        name: "knot",
        addresses: [from.address],
        zones: zones.map((one) => ({ ...usually, ...one })),
      };
      reports = [Object.assign(new MachineReport(), fields)];
    }

    function signSoaWith(key: Buffer, server: DnsServer): void {
      const rdatas = [Buffer.concat([headOf(key, soa(1), 0), Buffer.of(0)])];
      server.served.set(6, [recordsOf({ ...soa(1), rdatas }, 46)]);
    }

    async function learn(): Promise<void> {
      report(signer, {});
      await round();
      await start();
    }

    async function strayFindings(): Promise<string[]> {
      sign(keySet(ksk, evil));
      await round();
      return await afterGrace();
    }

    const shown = (): [string, boolean][] =>
      reportOf(ledger.state, acknowledged, now()).zones.map((one) => [one.zone, one.isUnaccounted]);

    beforeEach(async () => {
      settings = { ...settings, zones: new Map() };
      await round();
    });

    it("takes a zone from a report, and explains a set that only a reported secondary serves", async () => {
      await learn();
      sign(keySet(ksk))(secondary);
      expect([await afterGrace(), shown()]).to.deep.equal([[], [["example.", false]]]);
      expect(await strayFindings()).to.deep.equal(["UNEXPLAINED"]);
    });

    it("reports what a KSK signed before its zone was reported", async () => {
      sign(usual)();
      expect(await strayFindings()).to.deep.equal([]);
      report(signer, {});
      expect(await afterGrace()).to.deep.equal(["UNEXPLAINED"]);
    });

    it("takes no zone that is removed or has an invalid name", async () => {
      report(signer, { cause: "removed" }, { zone: "a..example" }, { zone: "a".repeat(64) });
      expect([await afterGrace(), shown()]).to.deep.equal([[], []]);
    });

    it("shows a zone without a server as unaccounted, and reports one whose servers do not serve it", async () => {
      report(signer, { servers: [] });
      Object.assign(reports[0]!, { addresses: [] });
      expect([await afterGrace(), shown()]).to.deep.equal([[], [["example.", true]]]);
      report(signer, { servers: [] });
      expect(await afterGrace()).to.deep.equal(["UNCHECKED"]);
    });

    const changes: Record<string, () => void> = {
      "drops the zone": () => report(signer),
      "renames the zone": () => report(signer, { zone: "other." }),
      "calls the zone removed": () => report(signer, { cause: "removed" }),
      "replaces the servers": () => report(rogue, { servers: [] }),
      "calls the KSK a CSK, and that key signs the SOA RRset": () => {
        report(signer, { keys: [{ role: "CSK", tag: tagOf(ksk), isPublished: true }] });
        signSoaWith(ksk, signer);
      },
    };
    for (const [what, change] of Object.entries(changes)) {
      it(`still asks the zone's servers, and reports a stray signature, if a report ${what}`, async () => {
        await learn();
        change();
        await afterGrace();
        sign(keySet(ksk))();
        const findings = await strayFindings();
        expect(findings.filter((code) => code !== "UNCHECKED")).to.deep.equal(["UNEXPLAINED"]);
      });
    }

    it("reports the key of a forged set that a server from a report serves, also after that server has gone", async () => {
      await learn();
      report(rogue, { keys: [{ role: "ZSK", tag: tagOf(evil), isPublished: true }] });
      sign(keySet(ksk, evil))(rogue);
      await round();
      expect(await afterGrace()).to.deep.equal(["UNKNOWN_KEY"]);
      for (const server of [rogue, signer]) server.served.clear();
      report(signer);
      erase();
      for (const _ of [1, 2]) expect(await afterGrace()).to.deep.equal(["UNKNOWN_KEY"]);
    });

    it("watches a removed zone's KSK until it is erased, and then forgets the zone", async () => {
      await learn();
      report(signer, { cause: "removed" });
      served.clear();
      expect(await afterGrace()).to.deep.equal([]);
      expect(await strayFindings()).to.deep.equal(["UNEXPLAINED"]);
      acknowledge();
      erase();
      expect([await afterGrace(), shown(), ledger.state.uses]).to.deep.equal([[], [], {}]);
    });

    it("keeps a zone whose removal only a signer confirms", async () => {
      report(secondary, { servers: [] });
      await round();
      await learn();
      report(signer, { cause: "removed" });
      served.clear();
      erase();
      expect([await afterGrace(), shown()]).to.deep.equal([[], [["example.", false]]]);
    });

    it("shows a zone with a CSK as unaccounted, until one of its servers shows a separate KSK", async () => {
      sign(keySet(ksk))();
      signSoaWith(ksk, signer);
      dealers = [];
      report(signer, {});
      expect([await strayFindings(), shown()]).to.deep.equal([[], [["example.", true]]]);
      dealers = ["knot"];
      sign(usual)(secondary);
      signSoaWith(zsk, secondary);
      expect(await afterGrace()).to.deep.equal(["UNEXPLAINED"]);
      secondary.served.clear();
      expect([await afterGrace(), shown()]).to.deep.equal([["UNEXPLAINED"], [["example.", false]]]);
    });

    const floods: Record<string, Partial<ReportedZone>[]> = {
      zones: Array.from({ length: 20_000 }, (_, i) => ({ zone: `z${i}.` })),
      servers: Array.from({ length: 500 }, (_, i) => ({
        servers: [{ kind: "secondary", address: `127.0.0.1@${i + 1}`, state: "ok" }],
      })),
    };
    for (const [what, zones] of Object.entries(floods)) {
      it(`does not count a round as checked if a report has too many ${what}`, async () => {
        await learn();
        const { checkedMs } = ledger.state;
        report(signer, ...zones);
        history.pause(1000);
        await failure(round, "ERR_INVALID_MESSAGE");
        expect(ledger.state.checkedMs).to.equal(checkedMs);
      });
    }

    /** Serves a DNSKEY RRset without a request. */
    function serve(server: DnsServer, ...keys: Buffer[]): void {
      server.served.set(
        48,
        keys.map((one) => recordsOf(keySet(one))),
      );
    }

    async function afterDays(days: number): Promise<string[]> {
      history.pause(1000 * days * day);
      await round();
      return await afterGrace();
    }

    /** All servers serve the key `evil`, which is acknowledged as if it had been imported. */
    async function learnImported(): Promise<void> {
      await learn();
      report(rogue, {});
      await round();
      for (const server of [signer, secondary, rogue]) serve(server, ksk, zsk, evil);
      expect(await afterGrace()).to.deep.equal(["UNKNOWN_KEY"]);
      acknowledge();
      expect(await round()).to.deep.equal([]);
    }

    it("accepts an acknowledged key on an outdated server for 30 days, and then reports that key again", async () => {
      await learnImported();
      for (const server of [signer, secondary]) serve(server, ksk, zsk);
      expect(await afterDays(29)).to.deep.equal([]);
      sign(keySet(ksk, zsk, evil))(rogue);
      expect(await afterGrace(), "a standby that is cut off").to.deep.equal([]);
      expect(await afterDays(1)).to.deep.equal(["UNKNOWN_KEY"]);
      acknowledge();
      expect(await afterDays(31)).to.deep.equal([]);
    });

    it("does not report an acknowledged key again for a dead server, or for one that never served it", async () => {
      await learnImported();
      rogue.served.clear();
      serve(secondary, ksk, zsk, evil, new ZoneSigner().dnskey);
      await afterGrace();
      acknowledge();
      expect(await afterDays(31)).to.deep.equal([]);
    });

    it("shows who has named each server, and drops the servers that only a retired client has named", async () => {
      const lines = (): string => linesOf(reportOf(ledger.state, acknowledged, now())).join("\n");
      const find = history.cluster.find.bind(history.cluster);
      let retired = false;
      history.cluster.find = (role, name) =>
        name === "standby" ? { ...find(role, "knot")!, name, retired } : find(role, name);
      sign(usual)(secondary);
      report(rogue, {});
      const other = Object.assign(reports[0]!, { name: "standby" });
      await round();
      await learn();
      reports.push(other);
      expect(lines()).to.include(`${secondary.address} (standby)`);
      expect(lines()).to.include(`${rogue.address} (standby)`);
      retired = true;
      await afterGrace();
      expect(lines()).to.include(`${secondary.address} (knot)`).and.not.include(rogue.address);
      sign(keySet(ksk))(rogue);
      expect(await afterGrace()).to.deep.equal(["UNEXPLAINED"]);
    });

    it("takes no CSK from a CDNSKEY record that names the ZSK", async () => {
      report(rogue, { servers: [] });
      await round();
      serve(rogue, ksk, zsk);
      rogue.served.set(60, [recordsOf({ ...keySet(zsk), type: "CDNSKEY" })]);
      signSoaWith(zsk, rogue);
      expect([await strayFindings(), shown()]).to.deep.equal([
        ["UNEXPLAINED"],
        [["example.", false]],
      ]);
    });

    it("reports a zone whose KSK it cannot record because other keys fill the limit", async () => {
      report(rogue, {});
      await round();
      const others = Array.from({ length: 200 }, (_, i) => numbers(2, 257, 0x03_fd, i));
      settings = { ...settings, keys: others.map((one) => one.toString("base64", 4)) };
      for (let i = 0; i < others.length; i += 25) {
        serve(rogue, ...others.slice(i, i + 25));
        expect(await round()).to.deep.equal([]);
      }
      sign(usual)(secondary);
      expect(await round()).to.deep.equal(["UNCHECKED"]);
      acknowledge();
      expect(await afterGrace(), "while it lasts").to.deep.equal(["UNCHECKED"]);
      secondary.served.clear();
      expect(await round(), "until it is acknowledged").to.deep.equal(["UNCHECKED"]);
      acknowledge();
      expect(await round()).to.deep.equal([]);
    });

    it("watches a zone that only a standby without keys reports", async () => {
      report(signer, { keys: [] });
      sign(usual)(secondary);
      expect(await strayFindings()).to.deep.equal(["UNEXPLAINED"]);
    });

    it("expects a server to serve a zone only from the report of its first published key", async () => {
      report(signer, { keys: [], servers: [] });
      expect([await afterGrace(), shown()]).to.deep.equal([[], [["example.", true]]]);
      report(signer, { servers: [] });
      expect(await round()).to.deep.equal([]);
      expect(await afterGrace()).to.deep.equal(["UNCHECKED"]);
    });

    it("does not report the acknowledged ZSK of a zone that returns, and forgets it once it is erased", async () => {
      dealers = [];
      report(signer, {});
      await round();
      serve(signer, keyWith(256));
      expect(await afterGrace()).to.deep.equal(["UNKNOWN_KEY"]);
      acknowledge();
      served.clear();
      await afterGrace();
      serve(signer, keyWith(256));
      await round();
      expect(await afterGrace()).to.deep.equal([]);
      report(signer);
      served.clear();
      erase();
      expect([await afterGrace(), shown()]).to.deep.equal([[], []]);
    });

    it("does not report a zone that is removed before any server has served it", async () => {
      report(signer, {});
      await round();
      history.pause(settings.graceMs);
      // A whole round would also forget the zone, which the service does only once an hour.
      await ledger.poll(settings);
      await ledger.judge(settings, acknowledged);
      expect(ledger.state.findings).to.deep.equal([]);
    });

    it("keeps a zone that is taken off the list, and discards it once on request", async () => {
      settings = { ...settings, zones: new Map([["example.", [signer.address]]]) };
      await start();
      settings = { ...settings, zones: new Map() };
      expect(await strayFindings()).to.deep.equal(["UNEXPLAINED"]);
      settings = { ...settings, discard: ["example."] };
      expect([await round(), shown()]).to.deep.equal([[], []]);
      report(signer, {});
      expect(await strayFindings(), "with the line left in the file").to.include("UNEXPLAINED");
    });

    it("does not report the earlier requests in a state of release 0.6.0, for a zone that it did not list", async () => {
      await strayFindings();
      delete ledger.state.sinceMs;
      await learn();
    });
  });

  const losses: Record<string, (requests: HistoryBuilder["streams"]["THSM_REQ"]) => void> = {
    "lacks an entry": (all) => void all.splice(-2, 1),
    "has evicted unread entries": (all) => void all.splice(0, all.length - 1),
    "is rolled back": (all) => void all.splice(-3),
    "is rolled back, and has grown again": (all) => {
      all.splice(-3, 1);
      for (const one of all.slice(-2)) one.seq--;
    },
    "has an unreadable entry": (all) => void (all.at(-1)!.payload = Buffer.from("{}")),
  };
  for (const [what, lose] of Object.entries(losses)) {
    it(`reports a gap once if the log ${what}`, async () => {
      await start();
      sign(usual);
      await round();
      for (const _ of [1, 2]) sign(usual);
      lose(history.streams.THSM_REQ);
      expect(await afterGrace()).to.deep.equal(["GAP"]);
      acknowledge();
      expect(await afterGrace()).to.deep.equal([]);
    });
  }
});
