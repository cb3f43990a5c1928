/** @module The accounting for KSKs, with a recorded log and a DNS server that serves whatever the test says. */
import { hash } from "node:crypto";
import { once } from "node:events";
import { createServer, type AddressInfo } from "node:net";
import { expect } from "chai";
import { KskLedger } from "../../src/audit/accounting/ksk-ledger.js";
import type { Accounting } from "../../src/audit/accounting/ksk-settings.js";
import { findingId } from "../../src/audit/index.js";
import { kskMetrics } from "../../src/reports/metrics-file.js";
import { KeyTracker } from "../../src/keys/key-tracker.js";
import { numberToBytes } from "../../src/scheme/math/bytes.js";
import type { Entry } from "../../src/streams/access/read.js";
import { testKey } from "../support/keys.js";
import { memoryHistory } from "./audited.js";
import { HistoryBuilder, type Session } from "./history.js";
import {
  day,
  digestOf,
  headOf,
  numbers,
  recordsOf,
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

describe("the accounting for KSKs", () => {
  const [ksk, zsk, evil] = [keyWith(257), new ZoneSigner().dnskey, new ZoneSigner().dnskey];
  const usual = keySet(ksk, zsk);
  const served = new Map<number, Buffer[]>();
  let history: HistoryBuilder, session: Session, ledger: KskLedger, settings: Accounting;
  let acknowledged: Set<string>, reported: string[];
  const now = (): number => Date.parse(history.time());

  const server = createServer((socket) =>
    socket
      .on("error", () => undefined)
      .on("data", (data: Buffer) => {
        for (let at = 0; at < data.length; at += 2 + data.readUInt16BE(at)) {
          const query = data.subarray(at + 2, at + 2 + data.readUInt16BE(at) - 11);
          const records = served.get(query.readUInt16BE(query.length - 4)) ?? [];
          const head = numbers(2, query.readUInt16BE(), 0x84_00, 1, records.length, 0, 0);
          const reply = Buffer.concat([head, query.subarray(12), ...records]);
          socket.write(Buffer.concat([numbers(2, reply.length), reply]));
        }
      }),
  );
  before(() => once(server.listen(0, "127.0.0.1"), "listening"));
  after(() => void server.close());

  beforeEach(() => {
    history = new HistoryBuilder();
    history.makeKey((session = history.openSession()));
    const zones = new Map([["example.", [`127.0.0.1@${(server.address() as AddressInfo).port}`]]]);
    settings = {
      zones,
      dealers: ["knot"],
      ksks: [],
      keys: [zsk.toString("base64", 4)],
      graceMs: 300_000,
      maxValidityMs: 31_000 * day,
    };
    [acknowledged, reported] = [new Set(), []];
    ledger = new KskLedger({ zones: {}, uses: {}, events: [], findings: [] }, now, (text) =>
      reported.push(text),
    );
    served.clear();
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
    await ledger.check(settings, history.cluster, { reader, keys: async () => tracker });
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
  function sign(set: Rrset, lifetime: number = 14 * day, key: Buffer = ksk): () => void {
    const inception = Math.floor(now() / 1000) - 5400;
    history.request(session, { inputs: [digestOf(key, set, inception, lifetime)] });
    const rrsig = recordsOf(
      { ...set, rdatas: [Buffer.concat([headOf(key, set, inception, lifetime), Buffer.of(0)])] },
      46,
    );
    const records = set.rdatas.map((one) => recordsOf({ ...set, rdatas: [one] }));
    return () => served.set(set.type === "CDS" ? 59 : 48, [...records, rrsig]);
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

  it("reports a key that a name server has dealt, unless that dealer is declared", async () => {
    settings = { ...settings, dealers: [] };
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
