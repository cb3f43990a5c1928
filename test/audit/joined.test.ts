/**
 * @module Exports from before rotations and what the streams still hold, read as one history: whoever keeps either
 * of them can change nothing unnoticed.
 */
import { expect } from "chai";
import { joinedHistory } from "../../src/audit/history/joined.js";
import type { Mark } from "../../src/audit/history/positions.js";
import { byStream } from "../../src/audit/history/sources.js";
import type { VerifyOptions } from "../../src/audit/checks/verify.js";
import { auditedSource, memoryHistory, type Audited } from "./audited.js";
import { honestHistory, type HistoryBuilder, type Stored, type Streams } from "./history.js";
import type { KeptStream } from "../../src/streams/wire/subjects.js";

const rotated = ["THSM_REQ", "THSM_SHARE", "THSM_AUDIT"] as const;
const manifest = "ab".repeat(32);

describe("an audit that joins several exports and the live streams into one log", () => {
  const history = honestHistory();
  const half = (stream: KeptStream): number => Math.floor(history.streams[stream].length / 2);
  const letGo = rotated.map((stream) => `${stream} ${half(stream)} ${half(stream) + 2}`);
  const body = { version: 1, type: "rotated", operator: "oda", letGo, manifest };
  const subject = { kind: "operator-audit", operator: "oda" } as const;
  history.store("oda", "THSM_AUDIT", subject, { ...body, time: history.time() });
  history.signed(history.openSession());
  const { cluster, streams } = history;

  /** Both, as a rotation leaves them: the export has two entries more than were let go. */
  function parts(of: HistoryBuilder = history): { archive: Streams; live: Streams } {
    const where = (isIn: (seq: number, end: number) => boolean): Streams =>
      byStream((stream) =>
        of.streams[stream]
          .filter(({ seq }) => stream === "THSM_KEY" || isIn(seq, half(stream)))
          .map((stored) => ({ ...stored })),
      );
    return {
      archive: where((seq, end) => seq <= end + 2),
      live: where((seq, end) => seq > end),
    };
  }

  async function verdictOn(all: readonly Streams[], options?: VerifyOptions): Promise<Audited> {
    return await auditedSource(joinedHistory(all.map(memoryHistory)), cluster, options);
  }

  function spoil(stored: Stored | undefined): void {
    if (stored === undefined) throw new RangeError("no such entry");
    stored.payload = Buffer.from(stored.payload);
    stored.payload[stored.payload.length - 3] = 0x30;
  }

  it("passes with the sources in any order, also with duplicates or with gaps that another source fills", async () => {
    const { archive, live } = parts();
    expect((await verdictOn([archive, live])).codes).to.deep.equal([]);
    expect((await verdictOn([live, archive, archive])).codes).to.deep.equal([]);
    for (const stream of rotated) archive[stream].pop();
    expect((await verdictOn([archive, live])).codes).to.deep.equal([]);
  });

  for (const stream of rotated) {
    it(`detects tampering with ${stream}`, async () => {
      const changes: Record<string, (of: ReturnType<typeof parts>) => void> = {
        "dropped from the export": ({ archive }) => archive[stream].splice(1, 1),
        "dropped from both": ({ archive, live }) => {
          archive[stream].pop();
          live[stream].splice(1, 1);
        },
        "cut off the export": ({ archive }) => archive[stream].splice(-3),
        "changed in the export alone": ({ archive }) => spoil(archive[stream][1]),
        "changed in the export where the streams have it too": ({ archive }) =>
          spoil(archive[stream].at(-1)),
        "swapped in the export": ({ archive }) => {
          const [one, other] = archive[stream];
          if (one === undefined || other === undefined) throw new RangeError("too short");
          [one.seq, other.seq] = [other.seq, one.seq];
        },
        "stored again behind the export's end": ({ archive }) => {
          const [first] = archive[stream];
          const { seq = 0 } = archive[stream].at(-1) ?? {};
          if (first !== undefined) archive[stream].push({ ...first, seq: seq + 1 });
        },
      };
      for (const [what, change] of Object.entries(changes)) {
        const both = parts();
        change(both);
        expect((await verdictOn([both.archive, both.live])).codes, what).not.to.deep.equal([]);
      }
    });
  }

  it("does not accept sources from two different audit logs of the same members", async () => {
    const { archive, live } = parts();
    const other = honestHistory({ modulusBits: 2048 });
    expect((await verdictOn([parts(other).archive, live])).codes).not.to.deep.equal([]);
    // The requests are the same in both.
    for (const stream of ["THSM_KEY", "THSM_SHARE", "THSM_AUDIT"] as const) {
      const mixed = { ...archive, [stream]: parts(other).archive[stream] };
      expect((await verdictOn([mixed, live])).codes, stream).not.to.deep.equal([]);
    }
  });

  it("continues from a bookmark made before the streams were rotated, and detects an entry changed since then", async () => {
    let bookmark: Mark | undefined;
    await auditedSource(memoryHistory(streams), cluster, { onMark: (mark) => (bookmark = mark) });
    if (bookmark === undefined) throw new Error("no bookmark");
    const { archive, live } = parts();
    const { codes, summary } = await verdictOn([archive, live], { bookmark });
    expect(codes).to.deep.equal([]);
    expect(summary.verifiedBefore).to.be.above(0);
    spoil(archive.THSM_REQ[1]);
    const changed = await verdictOn([archive, live], { bookmark });
    expect(changed.codes).to.include("AUDIT_ROLLED_BACK");
    const withoutExport = await verdictOn([live, live], { bookmark });
    expect(withoutExport.codes).to.deep.equal(["AUDIT_SEQUENCE_GAP"]);
  });

  it("names an export that is missing between the sources, and accuses nobody of deleting entries", async () => {
    const { archive, live } = parts();
    for (const stream of rotated) archive[stream].splice(2);
    const { findings } = await verdictOn([archive, live]);
    const gaps = findings.filter(({ code }) => code === "AUDIT_SEQUENCE_GAP");
    expect(gaps).to.have.length(rotated.length);
    for (const { text } of gaps) expect(text).to.contain("oda").and.to.contain(manifest);
  });
});
