/** @module Checkpoints in a history and beside it: what an owner of the store can no longer hide. */
import { expect } from "chai";
import { clusterNoteKey } from "../../src/streams/checkpoint/checkpoint.js";
import { parseNote, signatureOf } from "../../src/streams/checkpoint/note.js";
import { witnessedCheckpoint } from "../../src/audit/checkpoints/witnessed.js";
import { failure } from "../support/errors.js";
import { audited, memoryHistory } from "./audited.js";
import { noteOf, publish } from "./checkpoint-notes.js";
import { HistoryBuilder, honestHistory } from "./history.js";
import { keptStreams } from "../../src/streams/wire/subjects.js";

/** An honest history whose nodes have signed all of its requests. */
function begin(): { history: HistoryBuilder; size: number } {
  const history = honestHistory();
  const size = history.streams.THSM_REQ.length;
  for (const node of history.nodes) publish(history, node, noteOf(history, node, size), size);
  return { history, size };
}

describe("the audit of the nodes' checkpoints", () => {
  it("finds that honest nodes' checkpoints match the log, and merges them into one checkpoint with all signatures", async () => {
    const { history, size } = begin();
    publish(history, "ada", noteOf(history, "ada", 3), 3);
    const note = await witnessedCheckpoint(memoryHistory(history.streams), history.cluster, 2);
    const kept = parseNote(note);
    expect(kept.text.split("\n")[1]).to.equal(String(size));
    expect(kept.signatures.map(({ name }) => name)).to.deep.equal([
      "test/ada",
      "test/bob",
      "test/cyd",
    ]);
    expect((await audited(history, { checkpoints: [kept] })).codes).to.deep.equal([]);
    const many = witnessedCheckpoint(memoryHistory(history.streams), history.cluster, 4);
    const { message } = await failure(many, "ERR_QUORUM_NOT_REACHED");
    expect(message).to.contain(`ada: ${size}, bob: ${size}, cyd: ${size}`);
  });

  it("identifies a node that has seen a different audit log, or signs a malformed checkpoint", async () => {
    const { history, size } = begin();
    publish(history, "bob", noteOf(history, "bob", 4, 1), 4);
    publish(history, "cyd", noteOf(history, "ada", size), size);
    const { codes, findings } = await audited(history);
    expect(codes).to.deep.equal(["AUDIT_CHECKPOINT_BAD", "AUDIT_CHECKPOINT_WRONG_ROOT"]);
    const named = findings.filter(({ code }) => codes.includes(code));
    expect(named.map(({ node }) => node)).to.have.members(["bob", "cyd"]);
  });

  it("reports each checkpoint with a wrong Merkle root, even if larger checkpoints were published before it", async () => {
    const history = new HistoryBuilder();
    const session = history.openSession();
    history.makeKey(session);
    for (let size = 2; size < 8; size++) {
      history.signed(session);
      for (const node of ["ada", "bob"]) publish(history, node, noteOf(history, node, size), size);
    }
    publish(history, "ada", noteOf(history, "ada", 3), 3);
    publish(history, "cyd", noteOf(history, "cyd", 5, 1), 5);
    publish(history, "cyd", noteOf(history, "cyd", 1, 1), 1);
    history.signed(session);
    publish(history, "cyd", noteOf(history, "cyd", 8, 1), 8);
    const { codes, findings } = await audited(history);
    expect(codes).to.deep.equal(["AUDIT_CHECKPOINT_WRONG_ROOT"]);
    const wrong = findings.filter(({ code }) => code === "AUDIT_CHECKPOINT_WRONG_ROOT");
    expect(wrong.map(({ text }) => /for (\d) requests/.exec(text)?.[1])).to.have.members([
      "5",
      "1",
      "8",
    ]);
  });

  it("finishes promptly even if a sequence number skips a huge number of entries", async () => {
    const { history } = begin();
    const [last, size] = [history.streams.THSM_REQ.at(-1), 2 ** 52];
    if (last === undefined) throw new RangeError("no request");
    last.seq = size;
    publish(history, "ada", noteOf(history, "ada", size), size);
    const { codes, summary } = await audited(history);
    expect(codes).to.include("AUDIT_SEQUENCE_GAP").and.not.include("AUDIT_CHECKPOINT_WRONG_ROOT");
    expect(summary.byCode.AUDIT_CHECKPOINT_BAD).to.equal(1);
  });

  it("reports a node that refuses to sign checkpoints because it saw a different audit log", async () => {
    const { history } = begin();
    const body = {
      version: 1,
      type: "inconsistent",
      node: "ada",
      seq: 3,
      reason: "another entry 3",
    };
    const subject = { kind: "node-audit", node: "ada" } as const;
    history.storeChained("ada", "THSM_AUDIT", subject, { ...body, time: history.time() });
    expect((await audited(history)).codes).to.deep.equal(["AUDIT_NODE_INCONSISTENT"]);
  });

  it("detects a simultaneous truncation of all streams with a checkpoint that was kept elsewhere", async () => {
    const { history, size } = begin();
    const kept = parseNote(
      await witnessedCheckpoint(memoryHistory(history.streams), history.cluster, 2),
    );
    const moment = history.streams.THSM_REQ.at(4)?.time ?? "";
    for (const stream of keptStreams) {
      const before = history.streams[stream].filter(({ time }) => time < moment);
      history.streams[stream] = before.map((stored, index) => ({ ...stored, seq: index + 1 }));
    }
    expect((await audited(history)).codes).to.deep.equal([]);
    const { codes, findings } = await audited(history, { checkpoints: [kept] });
    expect(codes).to.deep.equal([
      "AUDIT_CHECKPOINT_BEYOND_STREAM",
      "AUDIT_CHECKPOINT_NOT_RECORDED",
    ]);
    const cut = findings.find(({ code }) => code === "AUDIT_CHECKPOINT_BEYOND_STREAM");
    expect(cut?.text).to.contain(`covers ${size} requests, but THSM_REQ has only 4`);
  });

  it("rejects checkpoints of unknown signers and of other clusters", async () => {
    const { history, size } = begin();
    const note = noteOf(history, "ada", size);
    const stranger = noteOf(history, "knot", size);
    const elsewhere = { ...note, text: note.text.replace("test/", "other/") };
    for (const wrong of [stranger, elsewhere, { ...note, text: "hello\n" }]) {
      const { codes } = await audited(history, { checkpoints: [wrong] });
      expect(codes).to.deep.equal(["AUDIT_CHECKPOINT_BAD"]);
    }
  });

  it("rejects a checkpoint whose signing key is unknown or is not a checkpoint key", async () => {
    const { history, size } = begin();
    const note = noteOf(history, "ada", size);
    const [proposed] = history.streams.THSM_KEY;
    const keyId = proposed?.subject.split(".").at(-1) ?? "";
    for (const id of [keyId, "0".repeat(32)]) {
      const key = clusterNoteKey(history.cluster.name, id, new Uint8Array(8));
      const signatures = [...note.signatures, signatureOf(key, new Uint8Array(128))];
      const { codes, findings } = await audited(history, {
        checkpoints: [{ ...note, signatures }],
      });
      expect(codes).to.deep.equal(["AUDIT_CHECKPOINT_BAD"]);
      const bad = findings.find(({ code }) => code === "AUDIT_CHECKPOINT_BAD");
      expect(bad?.text).to.contain(`no key ${id} that signs checkpoints`);
    }
  });
});
