/** @module An operator let go of old entries: what an audit makes of it, with the export and without. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { connect } from "nats";
import { planCuts, type Cut } from "../../src/audit/history/cuts.js";
import type { Mark } from "../../src/audit/history/positions.js";
import { Cluster } from "../../src/identity/cluster.js";
import { startNatsServer } from "../support/nats-server.js";
import { audited, memoryHistory } from "./audited.js";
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

  it("never include an unresolved misbehaviour report, even if an older message that cleared the node is replayed", async () => {
    const history = honestHistory();
    const subject = { kind: "clear", operator: "oda", node: "ada" } as const;
    const word = { version: 1, type: "node-cleared", operator: "oda", node: "ada" };
    const old = history.store("oda", "THSM_AUDIT", subject, { ...word, time: history.time() });
    const blame = { version: 1, type: "misbehaviour", client: "knot", node: "ada" };
    const said = { verdict: "suspect", code: "silent", text: "", time: history.time() };
    const about = { kind: "blame", client: "knot", node: "ada" } as const;
    const { seq } = history.store("knot", "THSM_AUDIT", about, { ...blame, ...said });
    const dir = await mkdtemp(join(tmpdir(), "thsm-rotated-"));
    const server = await startNatsServer({ dir });
    const connection = await connect({ servers: server.url });
    const cutOfAudit = async (): Promise<number | undefined> => {
      const options = { keepMs: 0, keepMessages: 0, without: history.nodes };
      const exported = memoryHistory(history.streams);
      const cuts = await planCuts(exported, history.cluster, connection, options);
      return cuts.find(({ stream }) => stream === "THSM_AUDIT")?.upTo;
    };
    try {
      history.put("THSM_AUDIT", old);
      expect(await cutOfAudit()).to.equal(seq - 1);
      const last = history.store("oda", "THSM_AUDIT", subject, { ...word, time: history.time() });
      expect(await cutOfAudit()).to.equal(last.seq);
    } finally {
      await connection.close();
      await server.stop();
      await rm(dir, { recursive: true });
    }
  });

  it("include only requests that every node has checkpointed, except nodes named with --without, in a cluster with a roster", async () => {
    const history = honestHistory();
    for (const [node, size] of [
      ["ada", 5],
      ["bob", 3],
    ] as const)
      publish(history, node, noteOf(history, node, size), size);
    const file = Object.assign({}, history.clusterFile(), { roster: { quorum: 2 } });
    const cluster = new Cluster(file, "/");
    const dir = await mkdtemp(join(tmpdir(), "thsm-rotated-"));
    const server = await startNatsServer({ dir });
    const connection = await connect({ servers: server.url });
    const cutOfRequests = async (...without: string[]): Promise<Cut | undefined> => {
      const options = { keepMs: 0, keepMessages: 0, without };
      const cuts = await planCuts(memoryHistory(history.streams), cluster, connection, options);
      return cuts.find(({ stream }) => stream === "THSM_REQ");
    };
    try {
      const held = await cutOfRequests();
      expect(held?.upTo).to.equal(0);
      expect(held?.heldBy).to.match(/^node cyd, .* no later checkpoint.* --without cyd$/);
      expect(await cutOfRequests("cyd")).to.include({ upTo: 3 });
      expect(await cutOfRequests("cyd", "bob")).to.include({ upTo: 5 });
    } finally {
      await connection.close();
      await server.stop();
      await rm(dir, { recursive: true });
    }
  });
});
