/** @module A narrow question to an audited archive reads little, and has the answer that the whole audit log gives. */
import { rejects } from "node:assert/strict";
import { copyFile, mkdtemp, readdir, readFile, rm, truncate, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gunzipSync, gzipSync } from "node:zlib";
import { expect } from "chai";
import { KeyNames } from "../../src/health/key-names.js";
import { importExport } from "../../src/audit/archive/append.js";
import { writeIndex } from "../../src/audit/archive/part-index.js";
import { writeAcknowledgement } from "../../src/audit/history/acknowledgements.js";
import { byStream } from "../../src/audit/history/sources.js";
import {
  auditStatements,
  explainSignings,
  listSignings,
  narrowed,
  openHistory,
  writeHistory,
  type AuditScope,
  type Explanation,
  type HistorySource,
  type Question,
} from "../../src/audit/index.js";
import { dayMs } from "../../src/base/util/durations.js";
import { chainStart } from "../../src/streams/wire/envelope.js";
import { runThsm } from "../support/commands.js";
import { ArchivedHistory } from "./archived.js";
import { auditedSource, memoryHistory } from "./audited.js";
import { noteOf, publish } from "./checkpoint-notes.js";
import { HistoryBuilder, honestHistory, type Asked, type Session } from "./history.js";
import { address, soa, ZoneSigner } from "./zone-signer.js";

const otherKey = "f".repeat(32);

describe("a narrow question to an audited archive", function () {
  this.timeout(60_000);
  let dir: string;
  let history: HistoryBuilder;
  let archive: ArchivedHistory;
  let session: Session;
  /** The first request of each day. */
  let firsts: Asked[];

  const append = (): Promise<unknown> => archive.append(memoryHistory(history.streams));
  const signatureOf = ({ body }: Asked): string => history.signatures(body, [1, 2])[0]!;
  const codesOf = ({ stories, otherFindings }: Explanation): string[] =>
    [...stories.flatMap((one) => one.findings), ...otherFindings].map(({ code }) => code);
  const thsmAudit = (...words: string[]) => runThsm(["audit", ...words, ...archive.flags]);

  async function open(): Promise<HistorySource> {
    const { configFile, directory: exportDir } = archive;
    return (await openHistory({ configFile, exportDir })).source;
  }

  /** Also requires the answer of the whole log. */
  async function explain(question: Question): Promise<Explanation> {
    const { narrow: _, ...whole } = await open();
    const { earlier, ...answer } = await explainSignings(await open(), history.cluster, [question]);
    const expected = await explainSignings(whole, history.cluster, [question]);
    expect(answer.stories).to.deep.equal(expected.stories);
    expect(answer.unknown).to.deep.equal(expected.unknown);
    expect(answer.otherFindings).to.have.deep.members(expected.otherFindings);
    return { ...answer, ...(earlier && { earlier }) };
  }

  const explainDay = (day: number): Promise<Explanation> =>
    explain({ signature: signatureOf(firsts[day - 1]!) });

  async function signForDays(days: number): Promise<void> {
    for (let day = 0; day < days; day++) {
      history.pause(dayMs);
      firsts.push(history.signed(session));
      for (let i = 0; i < 4; i++) history.signed(session);
      await append();
    }
  }

  function checkpoint(spoil = 0): void {
    const size = history.streams.THSM_REQ.length;
    for (const node of history.nodes)
      publish(history, node, noteOf(history, node, size, spoil), size);
  }

  beforeEach(async () => {
    dir = await mkdtemp(join(tmpdir(), "thsm-narrow-"));
    history = new HistoryBuilder();
    archive = await ArchivedHistory.create(history, dir);
    session = history.openSession();
    history.makeKey(session);
    firsts = [];
    await signForDays(3);
  });
  afterEach(() => rm(dir, { recursive: true }));

  it("reads only the request, its session and its key", async () => {
    await archive.audit();
    await rm(archive.path(3, "THSM_SHARE.ndjson.gz"));
    for (const question of [{ rid: firsts[1]!.body.rid }, { signature: signatureOf(firsts[1]!) }]) {
      let read = 0;
      const { stories, earlier } = await explainSignings(
        await open(),
        history.cluster,
        [question],
        {
          onProgress: ({ done }) => (read = done),
        },
      );
      expect(stories[0]).to.include({
        outcome: "signed",
        application: "knotd 4711",
        recombined: 1,
      });
      expect(earlier).to.include({ segment: 3 });
      expect(read).to.equal(history.streams.THSM_KEY.length + 5);
    }
  });

  it("unpacks only the needed part of a large segment", async () => {
    for (let i = 0; i < 40; i++) {
      history.clientAudit(history.openSession(), "failure", {});
      history.streams.THSM_AUDIT.at(-1)!.payload = Buffer.alloc(60_000, "x");
    }
    await signForDays(1);
    await archive.audit();
    const file = archive.path(4, "THSM_AUDIT.ndjson.gz");
    await writeFile(file, (await readFile(file)).fill(0, 20, 30));
    const question = { rid: firsts[3]!.body.rid };
    const { stories, earlier } = await explainSignings(await open(), history.cluster, [question]);
    expect([stories[0]?.outcome, earlier?.segment]).to.deep.equal(["signed", 4]);
  });

  it("has the same answers wherever segments and the audit end", async () => {
    history = honestHistory();
    checkpoint();
    const times = Object.values(history.streams)
      .flatMap((all) => all.map(({ time }) => time))
      .toSorted();
    const rids = history.streams.THSM_REQ.map(({ subject }) => subject.slice(-22));
    const until = (index: number): HistorySource => {
      const upTo = (at: number) =>
        byStream((one) => history.streams[one].filter(({ time }) => time <= times[at]!));
      const [settled, all] = [upTo(Math.max(0, index - 3)), upTo(index)];
      const bounds = byStream((one) => ({
        first: 1,
        settled: settled[one].length,
        last: all[one].length,
      }));
      return { ...memoryHistory(all), bounds: () => Promise.resolve(bounds) };
    };
    for (let end = 2; end < times.length; end += 7) {
      archive = await ArchivedHistory.create(history, join(dir, String(end)));
      for (const index of [end - 2, end]) await archive.append(until(index));
      await archive.audit();
      await append();
      for (const rid of [rids[1]!, rids[5]!]) {
        const answer = await explain({ rid });
        expect([answer.earlier?.segment, answer.otherFindings]).to.deep.equal([2, []]);
      }
    }
  });

  it("finds every request for the same signature, also after the audit", async () => {
    const { inputs } = firsts[0]!.body;
    history.signed(history.openSession(), { inputs });
    await append();
    await archive.audit();
    history.signed(session, { inputs });
    await append();
    const { stories, earlier } = await explainDay(1);
    expect([stories.length, earlier?.segment]).to.deep.equal([3, 4]);
  });

  it("reads a request for several keys with all its keys and results", async () => {
    const keys = [history.key, otherKey];
    history.key = otherKey;
    history.makeKey(session, { label: "other", id: "02" });
    const { client, id } = session;
    const { epoch, algorithm, scheme, encoding, hash = "", inputs, parties } = firsts[0]!.body;
    const parts = keys.map((key) => ({
      key,
      rid: history.id(),
      epoch,
      algorithm,
      scheme,
      encoding,
      hash,
      inputs,
    }));
    const common = { version: 2, client, session: id };
    const asked = {
      kind: "sign",
      seq: ++session.requests,
      parties,
      attempt: 1,
      expires: history.time(60_000),
    };
    const spot = { client, session: id, seat: 0 };
    const stored = history.store(
      client,
      "THSM_REQ",
      { kind: "request", ...spot },
      { ...common, ...asked, parts },
    );
    for (const party of parties) {
      const [node, shares] = [history.nodes[party - 1]!, history.shares(party, firsts[0]!.body)];
      const answers = parts.map(({ key, rid }, part) => ({
        kind: "shares",
        key,
        rid,
        epoch,
        party,
        part,
        shares,
      }));
      const body = {
        ...common,
        node,
        request: stored.hash,
        reqSeq: stored.seq,
        time: history.time(),
        parts: answers,
      };
      history.storeChained(node, "THSM_SHARE", { kind: "share", node, ...spot }, body);
    }
    for (const part of parts)
      history.result({ ...stored, body: Object.assign({}, firsts[0]!.body, part) }, parties);
    await append();
    expect((await archive.audit()).findings).to.deep.equal([]);
    const part = await narrowed(await open(), {
      key: keys[0]!,
      sinceMs: Date.parse(asked.expires) - 1,
    });
    const one = await narrowed(await open(), { requests: new Set([parts[0]!.rid]) });
    for (const source of [part, one]) {
      const { codes, summary } = await auditedSource(source, history.cluster);
      expect([codes, summary.keys, summary.earlier?.segment]).to.deep.equal([[], 2, 4]);
    }
  });

  it("keeps the findings of earlier audits, with today's acknowledgements", async () => {
    const asked = history.request(session);
    history.answer(1, asked);
    history.result(asked, [1, 2]);
    history.store(
      "bind",
      "THSM_REQ",
      { kind: "request", client: "knot", session: session.id, rid: history.id() },
      {},
    );
    await signForDays(1);
    const { findings } = await archive.audit();
    const question = { rid: asked.body.rid };
    expect(codesOf(await explain(question))).to.deep.equal([
      "AUDIT_RESULT_WITHOUT_QUORUM",
      "AUDIT_BAD_MESSAGE",
    ]);

    const owner = { cluster: history.cluster, auditor: "eva" };
    const path = await writeAcknowledgement(
      archive.configFile,
      { reason: "known", findings },
      owner,
      history.identity("eva"),
    );
    await archive.audit();
    for (const fromSegment of [4, 5, 6]) {
      await signForDays(1);
      expect(await archive.audit()).to.include({ fromSegment });
    }
    expect(codesOf(await explain(question))).to.deep.equal(["AUDIT_ACKNOWLEDGED"]);
    await rm(path);
    const answer = await explain(question);
    expect([codesOf(answer).length, answer.earlier?.segment]).to.deep.equal([2, 7]);
  });

  const laterFaults: Record<string, () => unknown> = {
    AUDIT_CHECKPOINT_WRONG_ROOT: () => (history.signed(session), checkpoint(1)),
    AUDIT_SESSION_NOT_OPENED: () => history.signed({ ...session, id: history.id(), requests: 0 }),
    AUDIT_SESSION_GAP: () => (history.signed(session), session.requests++, history.signed(session)),
    AUDIT_SHARE_DUPLICATE: () =>
      history.answer(1, firsts[1]!, { shares: history.shares(1, firsts[2]!.body) }),
    AUDIT_CHAIN_GAP: () => {
      history.nodeStarted("ada");
      history.streams.THSM_AUDIT.pop();
      history.signed(session);
    },
  };
  for (const [code, commit] of Object.entries(laterFaults)) {
    it(`reports ${code} in the entries after the audit`, async () => {
      await archive.audit();
      commit();
      await append();
      const part = await narrowed(await open(), { requests: new Set() });
      const { codes, summary } = await auditedSource(part, history.cluster);
      const whole = await auditedSource(await open(), history.cluster);
      expect(codes).to.include(code).and.to.deep.equal(whole.codes);
      expect(summary.earlier).to.include({ segment: 3 });
    });
  }

  it("reports a request in a session that was closed before the audit", async () => {
    history.closeSession(session);
    await append();
    await archive.audit();
    const { rid } = history.request(session).body;
    await append();
    const answer = await explain({ rid });
    expect(codesOf(answer)).to.include("AUDIT_SESSION_GAP");
    expect(answer.earlier).to.include({ segment: 4 });
  });

  it("reports once that a session was never opened, although a daily audit cannot tell", async () => {
    await archive.audit();
    const unopened = { ...session, id: history.id(), requests: 0 };
    const [first, second] = [history.signed(unopened), history.signed(unopened)];
    await append();
    expect(await archive.audit()).to.include({ fromSegment: 3 });
    expect(codesOf(await explain({ rid: first.body.rid }))).to.deep.equal([
      "AUDIT_SESSION_NOT_OPENED",
    ]);
    await rm(join(archive.directory, "last-audit.json"));
    await archive.audit();
    expect(codesOf(await explain({ rid: second.body.rid }))).to.have.length(1);
  });

  const chainFaults = { AUDIT_CHAIN_FORK: 0, AUDIT_CHAIN_BROKEN: 1, AUDIT_CHAIN_GAP: 2 };
  for (const [code, step] of Object.entries(chainFaults)) {
    it(`reports ${code} where a node's chain continues after the audit`, async () => {
      const { node, n, hash } = (await archive.audit()).summary.chainHeads[0]!;
      const prev = step === 0 ? hash : chainStart;
      const body = { version: 1, type: "node-started", node, boot: history.id(), prev };
      history.store(
        node,
        "THSM_AUDIT",
        { kind: "node-audit", node },
        { ...body, time: history.time(), n: n + step },
      );
      await append();
      const answer = await explainDay(1);
      expect([codesOf(answer), answer.earlier?.segment]).to.deep.equal([[code], 3]);
    });
  }

  it("verifies everything before it answers that there is no such signing", async () => {
    await archive.audit();
    await truncate(archive.path(2, "THSM_SHARE.ndjson.gz"), 100);
    for (const question of [{ rid: history.id() }, { signature: "A".repeat(86) }]) {
      const answer = await explain(question);
      expect(answer).not.to.have.property("earlier");
      expect(codesOf(answer)).to.include("AUDIT_ARCHIVE_DAMAGED");
    }
  });

  const indexes = async (): Promise<string[]> =>
    (await readdir(join(archive.directory, "index")))
      .toSorted((a, b) => a.length - b.length)
      .map((name) => join(archive.directory, "index", name));
  const edit = async (file: string, from: string | RegExp, to: string): Promise<void> =>
    await writeFile(file, (await readFile(file, "utf8")).replace(from, to));
  const doubts: Record<string, [spoil: () => Promise<unknown>, code?: string]> = {
    "a needed file is truncated": [
      () => truncate(archive.path(2, "THSM_SHARE.ndjson.gz"), 100),
      "AUDIT_ARCHIVE_DAMAGED",
    ],
    "a needed file is missing": [
      () => rm(archive.path(1, "THSM_KEY.ndjson.gz")),
      "AUDIT_ARCHIVE_DAMAGED",
    ],
    "a needed entry has another time": [
      async () => {
        const file = archive.path(2, "THSM_REQ.ndjson.gz");
        await writeFile(
          file,
          gzipSync(String(gunzipSync(await readFile(file))).replace("2026", "2025")),
        );
      },
      "AUDIT_ARCHIVE_DAMAGED",
    ],
    "another segment is missing": [
      () => rm(archive.path(1), { recursive: true }),
      "AUDIT_ARCHIVE_DAMAGED",
    ],
    "a later segment is damaged": [
      () => signForDays(1).then(() => truncate(archive.path(4, "THSM_REQ.ndjson.gz"))),
      "AUDIT_ARCHIVE_DAMAGED",
    ],
    "the streams have diverged since": [
      () => archive.append(memoryHistory(history.streams), true),
      "AUDIT_ARCHIVE_DIVERGED",
    ],
    "an index is missing": [async () => await rm((await indexes())[1]!)],
    "an index is edited": [
      async () => await edit((await indexes())[1]!, /"tags":"[^"]+"/, '"tags":""'),
    ],
    "an index is that of another segment": [
      async () => await copyFile((await indexes())[1]!, (await indexes())[2]!),
    ],
    "the audit's record is edited": [
      async () => await edit((await indexes())[0]!, '"time":"2', '"time":"1'),
    ],
  };
  for (const [when, [spoil, code]] of Object.entries(doubts)) {
    it(`reads everything if ${when}`, async () => {
      await archive.audit();
      await spoil();
      const answer = await explainDay(2);
      expect(answer).not.to.have.property("earlier");
      expect(codesOf(answer)).to.include.members(code ? [code] : []);
    });
  }

  it("does not rely on a record that lacks the findings of a later audit", async () => {
    await archive.audit();
    const [record] = await indexes();
    const before = await readFile(record!);
    await truncate(archive.path(3, "THSM_SHARE.ndjson.gz"), 100);
    await archive.audit();
    await writeFile(record!, before);
    expect(codesOf(await explainDay(1))).to.include("AUDIT_ARCHIVE_DAMAGED");
  });

  it("reads an archive of an earlier release whole, until the next audit of everything", async () => {
    await archive.audit();
    await rm(join(archive.directory, "index"), { recursive: true });
    await signForDays(1);
    expect(await archive.audit()).to.include({ fromSegment: 3 });
    expect(await explainDay(1)).not.to.have.property("earlier");
    await rm(join(archive.directory, "last-audit.json"));
    await archive.audit();
    expect((await explainDay(1)).earlier).to.include({ segment: 4 });
  });

  it("gives up an index that would need too much memory", async () => {
    const bounds = await (await open()).bounds();
    const part = { directory: archive.path(1), manifest: "large", bounds };
    const lines = Array.from({ length: 250_001 }, (_, i) => `{"seq":${16 * i + 1},"junk":""}\n`);
    await writeFile(archive.path(1, "THSM_KEY.ndjson"), lines.join(""));
    await rejects(writeIndex(archive.directory, part, history.identity("eva")), RangeError);
  });

  it("follows imports, and the history that has superseded another", async () => {
    await archive.audit();
    await writeHistory(memoryHistory(history.streams), join(dir, "export"));
    await importExport(archive.directory, join(dir, "export"));
    expect(await explainDay(2)).not.to.have.property("earlier");
    await rm(join(archive.directory, "last-audit.json"));
    await archive.audit();
    expect((await explainDay(2)).earlier).to.include({ segment: 3 });

    history = new HistoryBuilder();
    session = history.openSession();
    history.makeKey(session);
    const { rid } = history.signed(session, { inputs: [history.digest("new")] }).body;
    await archive.append(memoryHistory(history.streams), true);
    await archive.audit();
    const answer = await explain({ rid });
    expect([codesOf(answer), answer.earlier?.segment]).to.deep.equal([
      ["AUDIT_ARCHIVE_DIVERGED"],
      4,
    ]);
  });

  it("reads everything if the bounds of an import have changed", async () => {
    await writeHistory(memoryHistory(history.streams), join(dir, "export"));
    await importExport(archive.directory, join(dir, "export"));
    await archive.audit();
    const name = (await readdir(archive.directory)).find((one) => one.startsWith("import-"))!;
    await edit(join(archive.directory, name, "bounds.json"), /"last": \d+/g, '"last": 1');
    expect(await narrowed(await open(), { client: "knot" })).not.to.have.property("earlier");
  });

  it("lists the same requests of a period, key, session or client", async () => {
    const other = history.openSession("bind", "other");
    history.signed(other, { key: otherKey });
    await signForDays(1);
    await archive.audit();
    await signForDays(1);
    const ms = Date.parse(firsts[1]!.body.expires);
    const period = { sinceMs: ms - dayMs / 2, untilMs: ms + dayMs / 2 };
    const scopes: (AuditScope & { client?: string })[] = [
      period,
      { key: history.key, ...period },
      { session: other.id },
      { client: "bind" },
    ];
    for (const { client, ...scope } of scopes) {
      const list = async (source: HistorySource): Promise<unknown[]> =>
        (
          await Array.fromAsync(
            listSignings(source, history.cluster, { scope, ...(client && { client }) }),
          )
        ).filter((item) => item.type === "signing" || item.finding.severity === "finding");
      const part = await narrowed(await open(), { ...scope, client });
      expect(await list(part))
        .to.have.deep.members(await list(await open()))
        .and.not.to.have.length(0);
      expect((await Array.fromAsync(part.entries("THSM_REQ"))).length).to.be.below(12);
    }
  });

  it("audits one key's statements without calling the log partial", async () => {
    history.request(session, { key: otherKey });
    await append();
    await archive.audit();
    const { isPartial, earlier } = await auditStatements(
      await open(),
      history.cluster,
      history.key,
    );
    expect([isPartial, earlier?.segment]).to.deep.equal([false, 4]);
  });

  it("is what each command asks, except audit verify, and the command names the audit on which it relies", async () => {
    await archive.audit();
    const [zone, unsigned, html] = [
      join(dir, "zone"),
      join(dir, "other-zone"),
      join(dir, "report.html"),
    ];
    const { modulus } = JSON.parse(Buffer.from(history.streams.THSM_KEY[0]!.payload).toString());
    const dnskey = Buffer.concat([
      Buffer.of(3, 1, 0, 1),
      Buffer.from(modulus, "base64url"),
    ]).toString("base64");
    const signature = Buffer.from(signatureOf(firsts[0]!), "base64url").toString("base64");
    const rrsig = `z. 300 IN RRSIG A 8 1 300 20260401000000 20260301000000 777 z. ${signature}\n`;
    await writeFile(zone, `z. 300 IN DNSKEY 256 3 8 ${dnskey}\n${rrsig}`);
    const signer = new ZoneSigner();
    await writeFile(
      unsigned,
      [soa(1), signer.keySet, address("www")].map((one) => signer.signed(one, 1e9)).join(""),
    );
    const period = ["--since", "2026-03-03", "--until", "2026-03-04"];
    await new KeyNames([["01", "z ZSK 777", "knot"]]).update(dir);
    const relies = /all entries after segment 3\. .* audit of 20/;
    for (const [code, answer, ...words] of [
      [0, /signed/, "explain", signature],
      [0, /^(?:.* signed by .*\n){5}Verified/, "list", "--key", "example.org ZSK", ...period],
      [0, /^(?:.* signed by .*\n){5}Verified/, "list", "--zone", "z", ...period],
      [0, /0 findings/, "report", "--html", html, "--zone", "z"],
      [0, /0 findings/, "report", "--html", html, ...period],
      [0, /not in the zone: 14,/, "zone", zone],
      [0, /never had a guard/, "key", history.key, "--guards"],
      [3, /^(?![^]*missing)[^]*5 signatures were requested/, "unexplained", unsigned, ...period],
    ] as const) {
      const outcome = await thsmAudit(...words);
      expect(outcome.text).to.match(answer).and.to.match(relies);
      expect(outcome.code, outcome.text).to.equal(code);
    }
    expect(await readFile(html, "utf8")).to.match(relies);
    expect((await thsmAudit("verify", ...period)).text)
      .to.contain("16 requests")
      .and.not.to.match(relies);
    await writeFile(zone, rrsig);
    expect((await thsmAudit("zone", zone)).text)
      .to.contain("1 are recorded")
      .and.not.to.match(relies);
  });
});
