/** @module What whoever owns the store can do to it, and that it shows. */
import { expect } from "chai";
import * as fc from "fast-check";
import type { Mark } from "../../src/audit/history/positions.js";
import { byStream } from "../../src/audit/history/sources.js";
import { parseJson } from "../../src/base/validation/validate.js";
import { audited, auditedSource, memoryHistory, type Audited } from "./audited.js";
import { honestHistory, type Stored, type Streams } from "./history.js";
import { keptStreams, type KeptStream } from "../../src/streams/wire/subjects.js";
import { isSlow } from "../support/slow.js";

const numRuns = isSlow ? 1000 : 40;
const history = honestHistory();

function copy(): Streams {
  return structuredClone(history.streams);
}

/** As if nothing had ever been at the places that are empty now. */
function renumber(streams: Streams): Streams {
  for (const stream of keptStreams) {
    for (const [index, stored] of streams[stream].entries()) stored.seq = index + 1;
  }
  return streams;
}

async function audit(streams: Streams): Promise<Audited> {
  return await audited({ streams, cluster: history.cluster });
}

/** Codes of the history without the last four messages of a stream. */
async function cut(stream: KeptStream): Promise<readonly string[]> {
  const streams = copy();
  streams[stream].splice(-4);
  return (await audit(streams)).codes;
}

function fieldsOf(stored: Stored): ReadonlyMap<string, unknown> {
  return new Map(Object.entries(parseJson(stored.payload) as object));
}

/** Every message except those that match. */
function without(matches: (stored: Stored) => boolean): Streams {
  const streams = copy();
  for (const stream of keptStreams) {
    streams[stream] = streams[stream].filter((stored) => !matches(stored));
  }
  return renumber(streams);
}

/**
 * What can go without leaving more than a note: whatever comes last in a chain has nobody behind it that
 * names it. Checkpoints are to cover it.
 */
function isUnprotected(stream: KeptStream, stored: Stored): boolean {
  if (stream === "THSM_AUDIT") return isType(stored, "session-closed");
  return stream === "THSM_SHARE" && fieldsOf(stored).get("kind") === "explanation";
}

function isType(stored: Stored, type: string): boolean {
  return fieldsOf(stored).get("type") === type;
}

describe("the audit of a tampered audit log", () => {
  it("detects any change of one byte, and reports the changed entry", async () => {
    const places = keptStreams.flatMap((stream) =>
      history.streams[stream].map((_, index) => ({ stream, index })),
    );
    await fc.assert(
      fc.property(
        fc.constantFrom(...places),
        fc.constantFrom("subject", "payload", "signature"),
        fc.nat(),
        fc.integer({ min: 1, max: 127 }),
        async ({ stream, index }, field, position, flip) => {
          const streams = copy();
          const stored = streams[stream][index];
          if (stored === undefined) throw new RangeError("no such message");
          const bytes = Buffer.from(stored[field]);
          const at = position % bytes.length;
          bytes[at] = (bytes[at] ?? 0) ^ flip;
          if (field === "payload") stored.payload = bytes;
          else stored[field] = bytes.toString("latin1");
          const { findings } = await audit(streams);
          const found = findings.find((one) => one.stream === stream && one.seq[0] === index + 1);
          expect(found?.code).to.be.oneOf([
            "AUDIT_BAD_SIGNATURE",
            "AUDIT_UNKNOWN_SENDER",
            "AUDIT_BAD_MESSAGE",
          ]);
        },
      ),
      { numRuns },
    );
  }).timeout(120_000);

  it("reports a message that was removed from any stream as a gap, with its sequence number", async () => {
    for (const stream of keptStreams) {
      const streams = copy();
      streams[stream].splice(1, 1);
      const { findings } = await audit(streams);
      const gap = findings.find(({ code }) => code === "AUDIT_SEQUENCE_GAP");
      expect(gap).to.deep.include({ stream, seq: [2] });
    }
  });

  it("detects every message that is missing though all numbers were rewritten", async () => {
    for (const stream of keptStreams) {
      for (const [index, stored] of history.streams[stream].entries()) {
        const streams = copy();
        streams[stream].splice(index, 1);
        const { codes, findings } = await audit(renumber(streams));
        if (isUnprotected(stream, stored)) expect(codes).to.deep.equal([]);
        else expect(codes, `${stream} ${index + 1}`).not.to.deep.equal([]);
        const isSilent = stream === "THSM_SHARE" && isUnprotected(stream, stored);
        if (!isSilent) expect(findings).not.to.deep.equal([]);
      }
    }
  }).timeout(60_000);

  it("detects requests in another order", async () => {
    const streams = copy();
    const [first, second, ...others] = streams.THSM_REQ;
    if (first === undefined || second === undefined) throw new RangeError("no requests");
    streams.THSM_REQ = [second, first, ...others];
    const { codes } = await audit(renumber(streams));
    expect(codes).to.include("AUDIT_SHARE_WRONG_REQUEST_HASH");
  });

  it("detects key events in another order", async () => {
    const streams = copy();
    streams.THSM_KEY.reverse();
    expect((await audit(renumber(streams))).codes).to.include("AUDIT_KEY_EVENT_ILLEGAL");
  });

  it("gives a note if a session's events are reordered", async () => {
    const streams = copy();
    const places = streams.THSM_AUDIT.flatMap((stored, index) =>
      isType(stored, "result") ? [index] : [],
    );
    const [one = 0, other = 0] = places;
    const [first, second] = [streams.THSM_AUDIT[one], streams.THSM_AUDIT[other]];
    if (first === undefined || second === undefined) throw new RangeError("no results");
    streams.THSM_AUDIT.splice(one, 1, second);
    streams.THSM_AUDIT.splice(other, 1, first);
    const { codes, findings } = await audit(renumber(streams));
    expect(codes).to.deep.equal([]);
    const found = findings.find(({ code }) => code === "AUDIT_CHAIN_ORDER");
    expect(found).to.deep.include({ stream: "THSM_AUDIT", seq: [other + 1], client: "knot" });
  });

  it("reports a sequence gap if a stream's entries are in reverse order", async () => {
    const streams = copy();
    streams.THSM_AUDIT.reverse();
    expect((await audit(streams)).codes).to.deep.equal(["AUDIT_SEQUENCE_GAP"]);
  });

  it("counts messages that are stored twice", async () => {
    for (const stream of keptStreams) {
      const streams = copy();
      streams[stream] = streams[stream].flatMap((stored) => [stored, { ...stored }]);
      const counts = streams[stream].length / 2;
      const { codes, summary } = await audit(renumber(streams));
      expect(summary.repeats).to.equal(counts);
      // Answers and checkpoints name requests by their numbers.
      if (stream !== "THSM_REQ") expect(codes).to.deep.equal([]);
    }
  });

  it("detects that a node's messages are gone", async () => {
    const { identity } = history.cluster.find("node", "cyd") ?? {};
    const { codes } = await audit(
      without(({ signature }) => signature.includes(identity?.keyId ?? "")),
    );
    expect(codes).to.include.members(["AUDIT_RESULT_WITHOUT_QUORUM", "AUDIT_KEY_EVENT_ILLEGAL"]);
  });

  it("detects that a session is gone, shares and results included", async () => {
    const other = honestHistory();
    const session = other.openSession();
    other.signed(session);
    other.closeSession(session);
    other.signed(other.openSession());
    const streams = structuredClone(other.streams);
    for (const stream of keptStreams) {
      streams[stream] = streams[stream].filter(({ subject }) => !subject.includes(session.id));
    }
    expect((await audit(renumber(streams))).codes).to.include("AUDIT_CHAIN_GAP");
  });

  it("detects a message that was moved to another stream or subject", async () => {
    const streams = copy();
    const [moved] = streams.THSM_KEY;
    if (moved === undefined) throw new RangeError("no key event");
    streams.THSM_AUDIT.push({ ...moved, subject: "thsm.v1.audit.node.ada" });
    expect((await audit(renumber(streams))).codes).to.include("AUDIT_BAD_SIGNATURE");
  });

  it("detects the truncation of one stream", async () => {
    expect(await cut("THSM_KEY")).to.include("AUDIT_SIGNED_WITH_INACTIVE_KEY");
    expect(await cut("THSM_REQ")).to.include("AUDIT_SHARE_WITHOUT_REQUEST");
    // The refusals and explanations at the end are named by nobody: see below.
    expect(await cut("THSM_SHARE")).to.deep.equal([]);
    // Neither is a session without its last events: it might still be open.
    expect(await cut("THSM_AUDIT")).to.deep.equal([]);
  });

  it("detects that ten-minute-old messages were removed, although the server claims that all entries are too new to check", async () => {
    const other = honestHistory();
    other.pause(600_000);
    other.signed(other.openSession());
    // What opened the first session, and its first result.
    other.streams.THSM_AUDIT.splice(3, 2);
    const streams = renumber(other.streams);
    const stored = memoryHistory(streams);
    const found = await stored.bounds();
    const nothingSettled = byStream((stream) => ({ ...found[stream], settled: 0 }));
    const source = { ...stored, bounds: () => Promise.resolve(nothingSettled) };
    const { codes, summary } = await auditedSource(source, other.cluster);
    expect(codes).to.include.members(["AUDIT_CHAIN_GAP", "AUDIT_SESSION_NOT_OPENED"]);
    expect(summary.inFlight).to.equal(0);
  });

  it("detects a removed last request in a live log that has been idle for over two minutes", async () => {
    const other = honestHistory();
    other.signed(other.openSession());
    // The last request: its answers and its result are left.
    other.streams.THSM_REQ.pop();
    const stored = memoryHistory(other.streams);
    const found = await stored.bounds();
    const bounds = byStream((stream) => ({ ...found[stream], settled: 0 }));
    const source = { ...stored, bounds: () => Promise.resolve(bounds) };
    expect((await auditedSource(source, other.cluster)).codes).to.deep.equal([]);
    const { codes } = await auditedSource({ ...source, isLive: true }, other.cluster);
    expect(codes).to.include("AUDIT_SHARE_WITHOUT_REQUEST");
  });

  it("needs a bookmark to detect a dropped event that no other message refers to", async () => {
    const other = honestHistory();
    const [object, common] = ["ab".repeat(16), { version: 1, client: "knot", token: "zones" }];
    const subject = { kind: "object", client: "knot", token: "zones", object } as const;
    const value = { class: "data", label: "rules", id: "", value: "AAAA" };
    for (const fields of [{ type: "object-stored", ...value }, { type: "object-removed" }]) {
      const body = { ...common, object, ...fields, time: other.time() };
      other.store("knot", "THSM_KEY", subject, body);
    }
    const marks: Mark[] = [];
    const whole = await audited(other, { onMark: (mark) => marks.push(mark) });
    expect(whole.codes).to.deep.equal([]);
    other.streams.THSM_KEY.pop();
    expect((await audited(other)).codes).to.deep.equal([]);
    const [bookmark] = marks;
    if (bookmark === undefined) throw new TypeError("no mark");
    expect((await audited(other, { bookmark })).codes).to.deep.equal(["AUDIT_ROLLED_BACK"]);
  });

  it("cannot detect a simultaneous truncation of all streams without external checkpoints", async () => {
    const moment = history.streams.THSM_REQ.at(4)?.time ?? "";
    const { codes } = await audit(without(({ time }) => time >= moment));
    expect(codes).to.deep.equal([]);
  });
});
