/** @module Requests that NATS never stored, and such as were taken away: who tells them apart. */
import { expect } from "chai";
import { formatNote } from "../../src/streams/checkpoint/note.js";
import { audited } from "./audited.js";
import { noteOf } from "./checkpoint-notes.js";
import { HistoryBuilder, type Session } from "./history.js";

const recordMs = 600_000;

describe("a session whose requests are not all stored", () => {
  let history: HistoryBuilder;
  let session: Session;

  beforeEach(() => {
    history = new HistoryBuilder();
    session = history.openSession();
    history.makeKey(session);
    history.signed(session);
  });

  /** The client's word that a request has failed, of which nothing is stored. */
  function failed(code: string): void {
    const { key } = history;
    history.clientAudit(session, "failure", { rid: history.id(), key, code, reason: "no answer" });
  }

  /** What version 0.1.0 left when NATS was away for a while. */
  function outage(): void {
    session.requests++;
    failed("ERR_BROKER_UNREACHABLE");
    history.signed(session);
    session.requests--;
    history.signed(session);
    session.requests++;
    history.closeSession(session);
  }

  /** Life goes on, and nodes sign the root over all that is there. */
  function vouch(nodes: readonly string[], afterMs: number): void {
    history.pause(afterMs);
    const later = history.openSession();
    history.signed(later);
    history.closeSession(later);
    const size = history.streams.THSM_REQ.length;
    for (const node of nodes) {
      const note = formatNote(noteOf(history, node, size));
      const body = { version: 1, type: "checkpoint", node, size, note, time: history.time() };
      history.storeChained(node, "THSM_AUDIT", { kind: "node-checkpoint", node }, body);
    }
  }

  it("passes the audit if k nodes' checkpoints cover the period in which the missing requests could have arrived", async () => {
    outage();
    vouch(["ada", "bob"], recordMs + 120_000);
    const { codes, findings } = await audited(history);
    expect(codes).to.deep.equal([]);
    expect(new Set(findings.map(({ code }) => code))).to.deep.equal(
      new Set(["AUDIT_SESSION_OUTAGE"]),
    );
  });

  it("causes an audit finding if fewer than k nodes have checkpoints, or the checkpoints are too early", async () => {
    outage();
    const expected = ["AUDIT_RESULT_WITHOUT_REQUEST", "AUDIT_SESSION_GAP"];
    vouch(["ada", "bob"], 60_000);
    expect((await audited(history)).codes).to.deep.equal(expected);
    vouch(["ada"], recordMs + 120_000);
    expect((await audited(history)).codes).to.deep.equal(expected);
  });

  it("causes an audit finding if the client knew that a missing request had been stored", async () => {
    session.requests++;
    failed("ERR_QUORUM_NOT_REACHED");
    history.closeSession(session);
    vouch(history.nodes, recordMs + 120_000);
    expect((await audited(history)).codes).to.deep.equal(["AUDIT_RESULT_WITHOUT_REQUEST"]);
  });

  it("causes an audit finding if a stored request was deleted", async () => {
    history.request(session);
    history.closeSession(session);
    vouch(history.nodes, recordMs + 120_000);
    const requests = history.streams.THSM_REQ;
    requests.splice(-2, 1);
    for (const [index, stored] of requests.entries()) stored.seq = index + 1;
    const { codes } = await audited(history);
    expect(codes).to.include.members(["AUDIT_CHECKPOINT_BEYOND_STREAM", "AUDIT_SESSION_GAP"]);
  });
});
