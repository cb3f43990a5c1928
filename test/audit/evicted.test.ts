/** @module What an audit, an export and the nodes' journals make of entries that full streams have evicted. */
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { DiscardPolicy, jetstreamManager } from "@nats-io/jetstream";
import { expect } from "chai";
import { connect } from "nats";
import { importExport } from "../../src/audit/archive/append.js";
import { Archive } from "../../src/audit/archive/archive.js";
import type { Eviction } from "../../src/audit/history/evictions.js";
import { unlessOvertaken } from "../../src/audit/history/overtaken.js";
import { byStream, type HistorySource } from "../../src/audit/history/sources.js";
import {
  checkedExport,
  findingId,
  joinedHistory,
  liveHistory,
  summariseJournal,
  writeHistory,
} from "../../src/audit/index.js";
import { HsmError } from "../../src/base/errors.js";
import { formatLine, segmentPath } from "../../src/streams/files/journal-segments.js";
import { rotatedStreams } from "../../src/streams/layout/eviction.js";
import { provision } from "../../src/streams/layout/provision.js";
import { StreamReader } from "../../src/streams/access/read.js";
import { failure } from "../support/errors.js";
import { startNatsServer } from "../support/nats-server.js";
import { auditedSource, memoryHistory } from "./audited.js";
import { HistoryBuilder, type Session } from "./history.js";

const hourMs = 3_600_000;

/** Each stream's gap ends at another time. A key and a session begin in the gap, and another session ends there. */
function addGap(history: HistoryBuilder, session: Session, isKeyMade: boolean): Eviction {
  const ends = () => byStream((stream) => history.streams[stream].length);
  const before = ends();
  const closing = history.openSession();
  if (!isKeyMade) history.makeKey(session);
  history.signed(closing);
  const lasts = (["THSM_AUDIT", "THSM_REQ", "THSM_SHARE"] as const).map((stream) => {
    for (const _ of [1, 2]) {
      history.pause(hourMs);
      history.signed(session);
    }
    return { stream, first: before[stream] + 1, last: ends()[stream] };
  });
  history.closeSession(closing);
  history.signed(session);
  history.pause(hourMs);
  history.signed(session);
  return lasts;
}

function evicting(history: HistoryBuilder, ...evictions: Eviction[]): HistorySource {
  const isKept = (name: string, seq: number): boolean =>
    !evictions
      .flat()
      .some(({ stream, first, last }) => stream === name && first <= seq && seq <= last);
  const streams = byStream((name) => history.streams[name].filter(({ seq }) => isKept(name, seq)));
  return { ...memoryHistory(streams), evictions: () => evictions };
}

describe("entries that a full stream has evicted", function () {
  this.timeout(60_000);
  let dir: string;
  let history: HistoryBuilder;
  let session: Session;
  let gap: Eviction;

  beforeEach(async () => {
    dir = await mkdtemp(join(tmpdir(), "thsm-evicted-"));
    history = new HistoryBuilder();
    for (const node of history.nodes) history.nodeStarted(node);
    session = history.openSession();
    gap = addGap(history, session, false);
  });
  afterEach(() => rm(dir, { recursive: true, force: true }));

  const audit = (source = evicting(history, gap)) =>
    auditedSource(source, history.cluster, { openInputs: 3, heldInputs: 1 });

  it("cause one audit finding with their exact ranges, also in an export", async () => {
    await writeHistory(evicting(history, gap), dir);
    for (const source of [evicting(history, gap), checkedExport(dir)]) {
      const { findings } = await audit(source);
      expect(findings.map(({ code }) => code)).to.deep.equal([
        "AUDIT_EVICTED",
        "AUDIT_SESSION_OPEN",
      ]);
      const until = history.streams.THSM_SHARE[gap[2]!.last]!.time;
      expect(findings[0]?.gap).to.deep.equal({ ranges: gap, until });
    }
  });

  it("are reported as deleted if nothing shows that the streams are set to evict", async () => {
    const { codes } = await audit({ ...evicting(history, gap), evictions: () => [] });
    expect(codes).to.include.members([
      "AUDIT_SEQUENCE_GAP",
      "AUDIT_CHAIN_GAP",
      "AUDIT_KEY_UNTESTED",
    ]);
  });

  it("keep the same finding id in later audits, and a later gap is a separate finding", async () => {
    const [first] = (await audit()).findings;
    const later = addGap(history, session, true);
    const { findings, summary } = await audit(evicting(history, gap, later));
    expect(summary.findings).to.equal(2);
    expect(findingId(findings[0]!)).to.equal(findingId(first!));
    expect(findings[1]?.gap?.ranges).to.deep.equal(later);
    expect(findings[1]?.text).to.contain(`--since ${findings[1]?.gap?.since} --until`);
  });

  it("cause no audit finding if an earlier copy of the log has them", async () => {
    const { codes, summary } = await audit(
      joinedHistory([memoryHistory(history.streams), evicting(history, gap)]),
    );
    expect([codes, summary.notJudged]).to.deep.equal([[], 0]);
  });

  const faults: Record<string, () => void> = {
    AUDIT_RESULT_WITHOUT_QUORUM: () => history.result(history.request(session), [1, 2]),
    AUDIT_SESSION_GAP() {
      session.requests++;
      history.signed(session);
    },
    AUDIT_SHARE_WITHOUT_REQUEST() {
      // It names an entry in the gap.
      history.answer(1, history.signed(session), { rid: history.id(), reqSeq: gap[1]!.last });
    },
    AUDIT_RESULT_WITHOUT_REQUEST: () =>
      history.result(history.signed(session), [1, 2], { rid: history.id() }),
    AUDIT_CHAIN_GAP() {
      history.nodeStarted("ada");
      history.nodeStarted("ada");
      const [removed, last] = history.streams.THSM_AUDIT.splice(-2);
      history.streams.THSM_AUDIT.push({ ...last!, seq: removed!.seq });
    },
    AUDIT_SEQUENCE_GAP: () => void history.streams.THSM_SHARE.splice(gap[2]!.last, 1),
  };
  for (const [code, spoil] of Object.entries(faults)) {
    it(`do not suppress the audit finding ${code} for a fault after the gap`, async () => {
      spoil();
      expect((await audit()).codes).to.deep.equal([code, "AUDIT_EVICTED"].toSorted());
    });
  }

  it("do not suppress the finding for a later fault if junk messages follow the gap", async () => {
    faults["AUDIT_RESULT_WITHOUT_REQUEST"]!();
    const whole = evicting(history, gap);
    const junk = new HsmError("ERR_INVALID_MESSAGE", "junk");
    const source: HistorySource = {
      ...whole,
      async *entries(stream, from) {
        for await (const entry of whole.entries(stream, from)) {
          const isJunk = stream === "THSM_REQ" && entry.seq === gap[1]!.last + 1;
          yield isJunk ? { seq: entry.seq, junk } : entry;
        }
      },
    };
    const { findings } = await audit(source);
    const last = history.streams.THSM_AUDIT.length;
    expect(findings.filter(({ seq }) => seq.includes(last)).map(({ code }) => code)).to.deep.equal([
      "AUDIT_RESULT_WITHOUT_REQUEST",
    ]);
  });

  it("leave no gap in an archive if each of two imported exports has the entries that the other lacks", async () => {
    const directory = join(dir, "archive");
    await mkdir(directory);
    for (const first of [2, 4]) {
      const exported = join(dir, `export-${first}`);
      await writeHistory(evicting(history, [{ stream: "THSM_REQ", first, last: first }]), exported);
      await importExport(directory, exported);
    }
    const { source } = await Archive.open({ directory, cluster: history.cluster, auditor: "aud" });
    expect((await audit(source)).codes).to.deep.equal([]);
  });

  it("do not abort an export that has not read them yet, and are reported as a gap in that export", async () => {
    const server = await startNatsServer({ dir });
    const connection = await connect({ servers: server.url });
    try {
      await provision(connection, { requests: 20_000, shares: 20_000, audit: 20_000 }, [], 1);
      const manager = await jetstreamManager(connection);
      for (const stream of rotatedStreams)
        await manager.streams.update(stream, { discard: DiscardPolicy.Old });
      const store = (length: number) =>
        Promise.all(
          Array.from({ length }, () =>
            connection.request("thsm.v1.audit.operator.oda", "junk", { timeout: 30_000 }),
          ),
        );
      await store(300);
      const [reader, live] = [new StreamReader(connection), liveHistory(connection, true)];
      const source: HistorySource = {
        ...live,
        async *entries(stream, from) {
          for await (const entry of live.entries(stream, from)) {
            yield entry;
            if (entry.seq === 1) await store(200);
          }
        },
      };
      await writeHistory(unlessOvertaken(source, live, reader), join(dir, "export"));
      const last = (await reader.state("THSM_AUDIT"))!.first - 1;
      const exported = await audit(checkedExport(join(dir, "export")));
      expect(exported.findings.flatMap((one) => one.gap?.ranges ?? [])).to.deep.equal([
        { stream: "THSM_AUDIT", first: 65, last },
      ]);
      // An auditor may have archived them meanwhile, so only the next audit can tell.
      const { byCode } = (await audit(live)).summary;
      expect(byCode).to.have.keys("AUDIT_OVERTAKEN", "AUDIT_BAD_SIGNATURE");
    } finally {
      await connection.close();
      await server.kill();
    }
  });

  it("can be summarised from a node's journal, whose forged, repeated or missing lines are reported and not counted", async () => {
    const lines = history.streams.THSM_SHARE.filter(({ subject }) => subject.includes(".ada."))
      .slice(-4)
      .map((one) => formatLine({ ...one, stream: "THSM_SHARE", hash: "" }));
    const summarise = async (text: string[], scope = {}) => {
      await writeFile(segmentPath(dir, 1), text.join(""));
      const { node, uses, faults: found } = await summariseJournal(dir, history.cluster, scope);
      return [node, uses.map(({ client, key, inputs }) => [client, key, inputs]), found.length];
    };
    const counted = (inputs: number, damage: number) => [
      "ada",
      [["knot", history.key, inputs]],
      damage,
    ];
    expect(await summarise([...lines, " ".repeat(4096)])).to.deep.equal(counted(4, 0));
    const sinceMs = Date.parse(history.time(-60_000));
    expect(await summarise(lines, { sinceMs })).to.deep.equal(counted(1, 0));
    expect(await summarise([...lines, lines[3]!])).to.deep.equal(counted(4, 1));
    expect(await summarise(lines.toSpliced(1, 1))).to.deep.equal(counted(3, 1));
    const forged = lines.with(3, lines[3]!.replaceAll("knot", "bind"));
    expect(await summarise(forged)).to.deep.equal(counted(3, 1));
    await mkdir(join(dir, "empty"));
    await failure(
      summariseJournal(join(dir, "empty"), history.cluster, {}),
      "ERR_INVALID_ARGUMENT",
    );
  });
});
