import { expect } from "chai";
import * as fc from "fast-check";
import type { Finding } from "../../src/audit/checks/findings.js";
import {
  auditExitCode,
  auditReport,
  formatFinding,
  formatSummary,
} from "../../src/audit/checks/report.js";
import { type HistorySource } from "../../src/audit/history/sources.js";
import { HsmError } from "../../src/base/errors.js";
import { SignRequest } from "../../src/streams/wire/requests.js";
import { audited, auditedSource, memoryHistory } from "./audited.js";
import { HistoryBuilder, honestHistory } from "./history.js";
import { keptStreams } from "../../src/streams/wire/subjects.js";

/** All messages of the streams, of which all but the last request and its share came to rest. */
function running(settledShares: number): { source: HistorySource; history: HistoryBuilder } {
  const history = new HistoryBuilder();
  const session = history.openSession();
  history.makeKey(session);
  const asked = history.request(session);
  history.answer(1, asked);
  history.streams.THSM_REQ.pop();
  const source = memoryHistory(history.streams);
  const bounds = async (): ReturnType<HistorySource["bounds"]> => {
    const found = await source.bounds();
    return { ...found, THSM_SHARE: { ...found.THSM_SHARE, settled: settledShares } };
  };
  return { source: { ...source, bounds }, history };
}

describe("an audit of an untampered log of honest members", () => {
  const history = honestHistory();

  it("has no findings, and reports what it checked", async () => {
    const { findings, summary } = await audited(history);
    expect(findings).to.deep.equal([]);
    expect(summary).to.deep.include({ keys: 1, sessions: 1, requests: 8, results: 4, repeats: 0 });
    expect(summary).to.include({ signaturesValid: 8, signaturesRecombined: 8, inFlight: 0 });
    expect(summary.chainHeads.map(({ node }) => node)).to.deep.equal(["ada", "bob", "cyd"]);
    expect(summary.chainHeads[0]?.n).to.equal(9);
    expect(summary.streams.THSM_REQ).to.deep.equal({ messages: 8, first: 1, last: 8 });
  });

  it("has no findings with larger quorums", async () => {
    const larger = new HistoryBuilder({ parties: 5, threshold: 3 });
    const session = larger.openSession();
    larger.makeKey(session);
    larger.signed(session, { parties: [5, 2, 4] });
    larger.closeSession(session);
    expect((await audited(larger)).findings).to.deep.equal([]);
  });

  it("does not depend on the server's time stamps", async () => {
    const stamps = fc.array(fc.integer({ min: 0, max: 4e12 }), { minLength: 60, maxLength: 60 });
    await fc.assert(
      fc.property(stamps, async (times) => {
        const streams = structuredClone(history.streams);
        const all = keptStreams.flatMap((stream) => streams[stream]);
        for (const [index, stored] of all.entries()) {
          stored.time = new Date(times[index % times.length] ?? 0).toISOString();
        }
        const { findings, summary } = await audited({ streams, cluster: history.cluster });
        expect(findings).to.deep.equal([]);
        expect(summary.signaturesRecombined).to.equal(8);
      }),
      { numRuns: 20 },
    );
  }).timeout(120_000);

  it("with recombining turned off, still recombines the signatures that only the shares record", async () => {
    const { findings, summary } = await audited(history, { recombine: false });
    expect(findings).to.deep.equal([]);
    expect(summary).to.include({ signaturesValid: 8, signaturesRecombined: 2 });
  });

  it("recombines the shares of a new key's test signature even if the result is recorded", async () => {
    const made = new HistoryBuilder();
    const session = made.openSession();
    made.result(made.makeKey(session), [1, 2]);
    made.signed(session);
    const { summary } = await audited(made, { recombine: false });
    expect(summary).to.include({ signaturesValid: 2, signaturesRecombined: 1 });
  });

  it("reports its progress, and can be cancelled", async () => {
    const seen: number[] = [];
    await audited(history, { onProgress: ({ done, total }) => seen.push(done / total) });
    expect(seen.at(-1)).to.equal(1);

    const options = { signal: AbortSignal.abort() };
    const error: unknown = await audited(history, options).catch((cause: unknown) => cause);
    expect(error).to.be.instanceOf(HsmError);
    expect(error).to.include({ code: "ERR_ABORTED" });
  });
});

describe("an audit that has finished a signing and dropped it from memory", () => {
  it("still counts a repeated result as a duplicate, and reports new answers, results and retries for that signing", async () => {
    const history = honestHistory();
    const session = history.openSession();
    const asked = history.signed(session);
    const result = history.streams.THSM_AUDIT.at(-1);
    if (result === undefined) throw new RangeError("no result");
    history.put("THSM_AUDIT", { ...result, stream: "THSM_AUDIT", hash: "" });
    const before = await audited(history, { heldInputs: 0 });
    expect(before.codes).to.deep.equal([]);
    expect(before.summary).to.include({ repeats: 1, signaturesRecombined: 9 });

    const { rid, inputs } = asked.body;
    history.answer(3, asked);
    history.result(asked, [1, 2], { elapsedMs: 13 });
    history.request(session, { attempt: 2, of: rid, parties: [3], inputs });
    session.requests--;
    history.request(session, { rid });
    const { codes } = await audited(history, { heldInputs: 0 });
    expect(codes).to.deep.equal([
      "AUDIT_REQUEST_DUPLICATE",
      "AUDIT_REQUEST_WRONG_ATTEMPT",
      "AUDIT_RESULT_DUPLICATE",
      "AUDIT_SESSION_GAP",
      "AUDIT_SHARE_NOT_ASKED",
    ]);
  });
});

describe("an audit of a signing request that NATS has stored twice", () => {
  const late = { kind: "refusal", code: "ERR_EXPIRED", reason: "late" } as const;

  for (const heldInputs of [0, 4000]) {
    it(`counts the duplicate, and accepts that nodes refuse it as expired, with memory for ${heldInputs} inputs`, async () => {
      const history = honestHistory();
      const asked = history.signed(history.openSession());
      history.answer(1, asked, { ...late, reqSeq: history.again(asked) });
      const { codes, summary } = await audited(history, { heldInputs });
      expect(codes).to.deep.equal([]);
      expect(summary.repeats).to.equal(1);
      // Of the one that it has answered, no node may say so.
      history.answer(2, asked, late);
      expect((await audited(history, { heldInputs })).codes).to.not.deep.equal([]);
    });

    it(`accepts the nodes' refusals of the expired duplicate even if it reads them first, with memory for ${heldInputs} inputs`, async () => {
      const history = honestHistory();
      const asked = history.signed(history.openSession());
      history.answer(1, asked, { ...late, reqSeq: history.again(asked) });
      const { THSM_REQ } = history.streams;
      const copy = THSM_REQ.pop();
      if (copy === undefined) throw new RangeError("no copy");
      THSM_REQ.push({ ...copy, time: history.time(1000) });
      expect((await audited(history, { heldInputs })).codes).to.deep.equal([]);
    });
  }

  it("accepts a valid share in answer to the duplicate, and reports a wrong share that poses as a refusal of the duplicate", async () => {
    const history = honestHistory();
    const session = history.openSession();
    const asked = history.request(session);
    history.answer(1, asked);
    const reqSeq = history.again(asked);
    history.answer(2, asked, { reqSeq });
    history.result(asked, [1, 2]);
    const before = await audited(history);
    expect(before.codes).to.deep.equal([]);
    const other = history.request(session, { parties: [1, 2, 3] });
    // It looks like a word on the copy of another request.
    const shares = history.shares(1, other.body);
    history.answer(2, other, { shares, code: "ERR_EXPIRED", reqSeq });
    for (const party of [1, 3]) history.answer(party, other);
    history.result(other, [1, 3]);
    const { codes } = await audited(history);
    expect(codes).to.include.members(["AUDIT_WRONG_SHARE", "AUDIT_SHARE_WRONG_REQUEST_HASH"]);
  });

  it("lets a node sign the duplicate after refusing the first copy because of its expiry time", async () => {
    const history = honestHistory();
    const asked = history.request(history.openSession());
    history.answer(1, asked, { ...late, reason: "too far ahead" });
    history.answer(2, asked);
    history.answer(1, asked, { reqSeq: history.again(asked) });
    history.result(asked, [1, 2]);
    expect((await audited(history)).codes).to.deep.equal([]);
    history.answer(1, asked, { ...late, reason: "again" });
    expect((await audited(history)).codes).to.include("AUDIT_SHARE_DUPLICATE");
  });

  it("recognises the duplicate of a retry whose first attempt it has not read yet", async () => {
    const history = honestHistory();
    const session = history.openSession();
    const rid = history.id();
    const inputs = [history.digest("one")];
    session.requests++;
    const second = history.request(session, { attempt: 2, of: rid, parties: [3], inputs });
    history.again(second);
    session.requests = 0;
    const first = history.request(session, { rid, inputs });
    session.requests = 2;
    history.answer(1, first);
    history.answer(3, second);
    history.answer(2, first);
    history.result(first, [1, 3]);
    const { codes, summary } = await audited(history);
    expect(codes).to.deep.equal([]);
    expect(summary.repeats).to.equal(1);
  });
});

describe("an audit of two requests under one id", () => {
  for (const [heldInputs, delayMs] of [
    [0, 0],
    [4000, 0],
    [0, 1000],
    [4000, 1000],
  ] as const) {
    it(`blames the client, not the nodes that each answer one request, with memory for ${heldInputs} inputs and the second request dated ${delayMs} ms later`, async () => {
      const history = honestHistory();
      const session = history.openSession();
      const one = history.signed(session);
      const { rid } = one.body;
      session.requests--;
      const other = history.request(session, { rid, seq: 2, parties: [2, 3] });
      for (const party of [2, 3]) history.answer(party, other);
      // The clocks of the streams' leaders differ, so the audit may read the answers first.
      const stored = history.streams.THSM_REQ.at(-1)!;
      Object.assign(stored, { time: new Date(Date.parse(stored.time) + delayMs).toISOString() });
      const { codes, summary } = await audited(history, { heldInputs });
      expect(codes).to.deep.equal(["AUDIT_REQUEST_DUPLICATE"]);
      const before = await audited(honestHistory());
      expect(summary.signaturesRecombined).to.equal(before.summary.signaturesRecombined + 2);
    });
  }
});

describe("an audit of signing requests that use numbered, reusable NATS subjects", () => {
  it("reports a node that answers under a different subject number than the request's", async () => {
    const history = honestHistory();
    const session = history.openSession();
    const asked = history.request(session, {}, 7);
    history.answer(1, asked);
    history.answer(2, asked);
    history.result(asked, [1, 2]);
    expect((await audited(history)).codes).to.deep.equal([]);
    const next = history.request(session, {}, 7);
    history.answer(1, next);
    history.answer(2, { ...next, seat: 999 });
    history.result(next, [1, 2]);
    const { findings } = await audited(history);
    const [found] = findings.filter(({ severity }) => severity === "finding");
    expect(found).to.include({ code: "AUDIT_SHARE_WRONG_TERMS", node: "bob" });
  });
});

describe("an audit with more open requests than fit in memory", () => {
  it("checks the oldest request with the answers read so far, and notes answers that came too late", async () => {
    const history = new HistoryBuilder();
    const session = history.openSession();
    history.makeKey(session);
    const slow = history.request(session, { parties: [1, 2, 3] });
    history.answer(1, slow);
    history.answer(2, slow);
    history.result(slow, [1, 2]);
    const open = history.request(session);
    for (const party of open.body.parties) history.answer(party, open);
    for (let more = 0; more < 4; more++) history.signed(session);
    expect(
      (await audited(history, { openInputs: 2 })).findings.map(({ code }) => code),
    ).to.deep.equal(["AUDIT_REQUEST_WITHOUT_RESULT", "AUDIT_SESSION_OPEN"]);
    history.answer(3, slow);
    history.answer(3, slow, { reqSeq: 99 });
    history.result(open, [1, 2]);
    const { findings, summary } = await audited(history, { openInputs: 2 });
    expect(findings.map(({ code }) => code).toSorted()).to.deep.equal([
      "AUDIT_REQUEST_WITHOUT_RESULT",
      "AUDIT_RESULT_NOT_JUDGED",
      "AUDIT_SESSION_OPEN",
      "AUDIT_SHARE_NOT_ASKED",
      "AUDIT_SHARE_NOT_JUDGED",
    ]);
    expect(summary).to.include({ findings: 2, notes: 3, signaturesRecombined: 7 });
  });

  it("still checks a request's late answers if the user asks about that request", async () => {
    const history = new HistoryBuilder();
    const session = history.openSession();
    history.makeKey(session);
    const slow = history.request(session, { parties: [1, 2, 3] });
    for (const party of [1, 2]) history.answer(party, slow);
    for (let more = 0; more < 4; more++) history.signed(session);
    history.answer(3, slow, { shares: history.shares(1, slow.body) });
    history.result(slow, [1, 2]);
    const options = { openInputs: 1, heldInputs: 0 };
    expect((await audited(history, options)).codes).to.deep.equal(["AUDIT_RESULT_NOT_JUDGED"]);
    const scope = { requests: new Set([slow.body.rid]) };
    expect((await audited(history, { ...options, scope })).codes).to.deep.equal([
      "AUDIT_WRONG_SHARE",
    ]);
  });

  it("reports the same answers without a request as an audit with enough memory does", async () => {
    const history = new HistoryBuilder();
    const session = history.openSession();
    history.makeKey(session);
    const asked = history.signed(session);
    const unasked = Array.from({ length: 5 }, () => history.id());
    const { body } = asked;
    for (const rid of unasked) {
      history.answer(1, { ...asked, body: Object.assign(new SignRequest(), body, { rid }) });
    }
    history.request(session, { attempt: 2, of: history.id(), parties: [3], inputs: body.inputs });
    session.requests--;
    const all = await audited(history);
    const bounded = await audited(history, { openInputs: 2 });
    const shown = ({ findings }: typeof all): string[] =>
      findings.map(({ code, seq }) => `${code} ${seq.join()}`).toSorted();
    expect(shown(bounded)).to.deep.equal(shown(all));
    const codes = ["AUDIT_REQUEST_WRONG_ATTEMPT", "AUDIT_SHARE_WITHOUT_REQUEST"];
    expect(all.codes).to.deep.equal(codes);
    const lost = bounded.findings.filter(({ code }) => code === "AUDIT_SHARE_WITHOUT_REQUEST");
    // Two may wait until the end.
    expect(
      lost.filter(({ text }) => text.includes("or is stored more than 2 inputs")),
    ).to.have.length(4);
  });
});

describe("an audit of a system that is running", () => {
  it("leaves an answer to the next audit only if its request may have been stored during this audit", async () => {
    const early = running(2);
    const { codes, summary } = await auditedSource(early.source, early.history.cluster);
    expect({ codes, inFlight: summary.inFlight }).to.deep.equal({ codes: [], inFlight: 1 });

    const late = running(3);
    expect((await auditedSource(late.source, late.history.cluster)).codes).to.deep.equal([
      "AUDIT_SHARE_WITHOUT_REQUEST",
    ]);
  });
});

describe("the result of an audit", () => {
  it("is available as text, as an object and as an exit code", async () => {
    const history = honestHistory();
    const clean = await audited(history);
    expect(auditExitCode(clean.summary)).to.equal(0);
    expect(formatSummary(clean.summary)).to.include("8 signatures are valid, 8 were recombined");
    expect(auditReport(clean.summary, clean.findings)).to.deep.include({ version: 1, clean: true });

    history.streams.THSM_SHARE.splice(3, 1);
    const { findings, summary } = await audited(history);
    const [first] = findings as [Finding];
    expect(auditExitCode(summary)).to.equal(3);
    expect(auditReport(summary, findings).clean).to.equal(false);
    expect(formatFinding(first)).to.equal(
      "FINDING AUDIT_SEQUENCE_GAP THSM_SHARE 4: THSM_SHARE: entry 4 is missing, although the stream does not allow deletion",
    );
    expect(formatSummary(summary)).to.include("AUDIT_CHAIN_GAP: 1");
  });
});
