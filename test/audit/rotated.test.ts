/** @module An operator let go of old entries: what an audit makes of it, with the export and without. */
import { expect } from "chai";
import type { Mark } from "../../src/audit/history/positions.js";
import { audited } from "./audited.js";
import { noteOf, publish } from "./checkpoint-notes.js";
import { honestHistory, type HistoryBuilder } from "./history.js";

const manifest = "ab".repeat(32);

function rotated(history: HistoryBuilder, letGo: readonly string[], by = "oda"): void {
  const body = { version: 1, type: "rotated", operator: "oda", letGo, manifest };
  const subject = { kind: "operator-audit", operator: "oda" } as const;
  history.store(by, "THSM_AUDIT", subject, { ...body, time: history.time() });
}

function cut(history: HistoryBuilder, upTo: number): void {
  history.streams.THSM_REQ = history.streams.THSM_REQ.filter(({ seq }) => seq > upTo);
}

async function gapOf(history: HistoryBuilder): Promise<string> {
  const { findings } = await audited(history);
  const gaps = findings.filter(({ code }) => code === "AUDIT_SEQUENCE_GAP");
  expect(gaps).to.have.length(1);
  return gaps[0]?.text ?? "";
}

describe("audit log entries that an operator has exported and removed from the streams (rotation)", () => {
  it("cause only a note if the audit has their export", async () => {
    const history = honestHistory();
    rotated(history, ["THSM_REQ 3 5"]);
    const { findings, codes } = await audited(history);
    expect(codes).to.deep.equal([]);
    const notes = findings.filter(({ code }) => code === "AUDIT_ROTATED");
    expect(notes.map(({ text }) => text).join())
      .to.contain("oda")
      .and.to.contain("THSM_REQ up to entry 3 (exported up to 5)")
      .and.to.contain(manifest);
  });

  it("are reported as missing without their export, and the audit names that export", async () => {
    const history = honestHistory();
    // Somewhat more than was said, because requests came meanwhile; the export has them.
    cut(history, 4);
    rotated(history, ["THSM_SHARE 1 9", "THSM_REQ 3 5"]);
    expect(await gapOf(history)).to.match(/entries 1 to 4 are missing: operator oda purged them/);
    expect(await gapOf(history)).to.contain(manifest);
  });

  it("cause only sequence gap findings and a count of unchecked entries if the audit lacks their export", async () => {
    const history = honestHistory();
    const cutAll = (upTo: number): void => {
      for (const stream of ["THSM_REQ", "THSM_SHARE", "THSM_AUDIT"] as const) {
        history.streams[stream] = history.streams[stream].filter(({ seq }) => seq > upTo);
      }
    };
    cutAll(5);
    const stolen = await audited(history);
    const others = stolen.codes.filter((code) => code !== "AUDIT_SEQUENCE_GAP");
    expect(others).to.include.members(["AUDIT_CHAIN_GAP", "AUDIT_SESSION_NOT_OPENED"]);
    expect(stolen.summary.notJudged).to.equal(0);

    rotated(history, ["THSM_REQ 5 5", "THSM_SHARE 5 5", "THSM_AUDIT 5 5"]);
    const letGo = await audited(history);
    expect(letGo.codes).to.deep.equal(["AUDIT_SEQUENCE_GAP"]);
    expect(letGo.summary.notJudged).to.be.greaterThan(0);
  });

  it("are not mistaken for a rollback by an audit with a bookmark, and the bookmark is kept", async () => {
    const history = honestHistory();
    const marks: Mark[] = [];
    const onMark = (mark: Mark): void => void marks.push(mark);
    await audited(history, { onMark });
    const [bookmark = expect.fail("no bookmark")] = marks;
    cut(history, 4);
    expect((await audited(history, { bookmark })).codes).to.include("AUDIT_ROLLED_BACK");
    rotated(history, ["THSM_REQ 4 5"]);
    const { codes } = await audited(history, { bookmark, onMark });
    expect(codes).to.deep.equal(["AUDIT_SEQUENCE_GAP"]);
    expect(marks).to.have.length(1);

    // Nothing vouches for the remaining entries, so their signatures are verified again.
    const [forged = expect.fail("no request")] = history.streams.THSM_REQ;
    forged.payload = Buffer.concat([forged.payload, Buffer.from(" ")]);
    expect((await audited(history, { bookmark })).codes).to.include("AUDIT_BAD_SIGNATURE");
    history.streams.THSM_REQ.pop();
    expect((await audited(history, { bookmark })).codes).to.include("AUDIT_ROLLED_BACK");
  });

  it("do not hide a rollback from a bookmark that was written after the rotation", async () => {
    const history = honestHistory();
    cut(history, 4);
    rotated(history, ["THSM_REQ 4 5"]);
    let bookmark: Mark | undefined;
    await audited(history, { onMark: (mark) => (bookmark = mark) });
    if (bookmark === undefined) expect.fail("no bookmark");
    expect((await audited(history, { bookmark })).codes).to.deep.equal(["AUDIT_SEQUENCE_GAP"]);
    const [one, other] = history.streams.THSM_REQ.slice(-2);
    if (one === undefined || other === undefined) expect.fail("too few requests");
    history.streams.THSM_REQ.splice(-1, 1, { ...one, seq: other.seq });
    expect((await audited(history, { bookmark })).codes).to.include("AUDIT_ROLLED_BACK");
  });

  it("cause no checkpoint to be reported as wrong if the audit lacks them and cannot verify the checkpoint", async () => {
    const history = honestHistory();
    const size = history.streams.THSM_REQ.length;
    for (const node of [...history.nodes, ...history.nodes]) {
      publish(history, node, noteOf(history, node, size), size);
    }
    expect((await audited(history)).codes).to.deep.equal([]);
    cut(history, 4);
    const { findings } = await audited(history);
    const codes = findings.map(({ code }) => code).filter((code) => code.includes("CHECKPOINT"));
    expect(codes).to.deep.equal(["AUDIT_CHECKPOINT_NOT_COMPARED"]);
    rotated(history, ["THSM_REQ 3 5"]);
    expect((await audited(history)).codes).to.deep.equal(["AUDIT_SEQUENCE_GAP"]);
  });

  it("do not keep the audit from reporting missing entries beyond the exported range, or in another stream", async () => {
    const more = honestHistory();
    cut(more, 4);
    rotated(more, ["THSM_REQ 3 3"]);
    expect(await gapOf(more)).to.contain("exported only up to entry 3");
    const other = honestHistory();
    cut(other, 4);
    rotated(other, ["THSM_SHARE 9 9"]);
    expect(await gapOf(other)).to.contain("does not allow deletion");
  });

  it("count as rotated only if an operator signed the rotation", async () => {
    const history = honestHistory();
    cut(history, 4);
    rotated(history, ["THSM_REQ 3 5"], "knot");
    const { codes } = await audited(history);
    expect(codes).to.include("AUDIT_UNKNOWN_SENDER");
    expect(await gapOf(history)).to.contain("does not allow deletion");
  });
});
