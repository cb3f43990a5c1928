/** @module Which findings an acknowledgement covers. */
import { expect } from "chai";
import { auditStatements, type Finding, type HistorySource } from "../../src/audit/index.js";
import { auditedSource, memoryHistory, type Audited } from "./audited.js";
import { noteOf, publish } from "./checkpoint-notes.js";
import { honestHistory, type HistoryBuilder } from "./history.js";

const head = { cluster: "test", auditor: "eva", time: "2026-03-02T00:00:00.000Z", reason: "known" };

function sourceOf(history: HistoryBuilder, findings: readonly Finding[]): HistorySource {
  return { ...memoryHistory(history.streams), acknowledgements: [{ ...head, findings }] };
}

function audit(history: HistoryBuilder, findings: readonly Finding[] = []): Promise<Audited> {
  return auditedSource(sourceOf(history, findings), history.cluster);
}

async function open(history: HistoryBuilder, known: readonly Finding[] = []): Promise<Finding[]> {
  return (await audit(history, known)).findings.filter(({ severity }) => severity === "finding");
}

function cut(history: HistoryBuilder, upTo: number): void {
  history.streams.THSM_REQ = history.streams.THSM_REQ.filter(({ seq }) => seq > upTo);
}

function rotated(history: HistoryBuilder, upTo: number): void {
  const body = { version: 1, type: "rotated", operator: "oda", manifest: "ab".repeat(32) };
  const more = { letGo: [`THSM_REQ ${upTo} ${upTo}`], time: history.time() };
  const subject = { kind: "operator-audit", operator: "oda" } as const;
  history.store("oda", "THSM_AUDIT", subject, { ...body, ...more });
}

function answerWithoutRequest(history: HistoryBuilder): void {
  const session = history.openSession();
  const asked = history.request(session);
  history.answer(1, asked, { rid: history.id() });
}

describe("the acknowledgement of an audit finding", () => {
  it("still applies as the audit log grows, but not to a later finding with the same code", async () => {
    const history = honestHistory();
    answerWithoutRequest(history);
    const known = await open(history);
    history.signed(history.openSession());
    const { summary, findings } = await audit(history, known);
    expect(summary.findings).to.equal(0);
    const note = findings.find(({ code }) => code === "AUDIT_ACKNOWLEDGED");
    expect(note?.acknowledged).to.include({ code: "AUDIT_SHARE_WITHOUT_REQUEST", reason: "known" });
    answerWithoutRequest(history);
    expect((await audit(history, known)).codes).to.deep.equal(["AUDIT_SHARE_WITHOUT_REQUEST"]);
  });

  it("still applies to a gap in the log whose explanation changes, but not to a gap that has grown", async () => {
    const history = honestHistory();
    cut(history, 2);
    const known = await open(history);
    rotated(history, 2);
    expect(await open(history, known)).to.deep.equal([]);
    cut(history, 3);
    expect((await audit(history, known)).codes).to.include("AUDIT_SEQUENCE_GAP");
  });

  it("no longer applies if the message with the invalid signature is altered again", async () => {
    const history = honestHistory();
    const last = history.streams.THSM_AUDIT.at(-1)!;
    last.payload = Buffer.concat([last.payload, Buffer.from(" ")]);
    const known = await open(history);
    expect(await open(history, known)).to.deep.equal([]);
    last.payload = Buffer.concat([last.payload, Buffer.from(" ")]);
    expect((await audit(history, known)).codes).to.deep.equal(["AUDIT_BAD_SIGNATURE"]);
  });

  it("does not apply to a second occurrence of the same finding", async () => {
    const history = honestHistory();
    const { THSM_REQ: requests } = history.streams;
    requests.push(requests.at(-1)!);
    const known = await open(history);
    requests.push(requests.at(-1)!);
    expect(await open(history, known))
      .to.deep.equal(known)
      .and.have.length(1);
  });

  it("about entries that an operator removed from a stream does not hide a later signature share without a request", async () => {
    const history = honestHistory();
    cut(history, 1);
    rotated(history, 1);
    const gap = await open(history);
    const known = [...gap, ...(await open(history, gap))];
    expect(await open(history, known)).to.deep.equal([]);
    answerWithoutRequest(history);
    expect((await audit(history, known)).codes).to.deep.equal(["AUDIT_SHARE_WITHOUT_REQUEST"]);
  });

  it("about a checkpoint beyond the stream's end still applies while the stream grows but stays shorter than the checkpoint", async () => {
    const history = honestHistory();
    publish(history, "ada", noteOf(history, "ada", 100), 100);
    const known = await open(history);
    expect(known.map(({ code }) => code)).to.deep.equal(["AUDIT_CHECKPOINT_BEYOND_STREAM"]);
    history.signed(history.openSession());
    expect(await open(history, known)).to.deep.equal([]);
  });

  it("is listed as AUDIT_ACKNOWLEDGED, not as an open finding, in the audit of a key's statements", async () => {
    const history = honestHistory();
    answerWithoutRequest(history);
    const source = sourceOf(history, await open(history));
    const audited = await auditStatements(source, history.cluster, history.key);
    expect(audited.open).to.equal(0);
    expect(audited.findings.map(({ code }) => code)).to.deep.equal(["AUDIT_ACKNOWLEDGED"]);
  });
});
