/** @module What `thsm status` derives from rosters and receipts. */
import { DiscardPolicy, type StreamInfo } from "@nats-io/jetstream";
import { expect } from "chai";
import { notesOnOnlyArchive, unarchivedOf } from "../../src/diagnosis/cluster/archives.js";
import { trimmingAgeOf } from "../../src/deployment/agent-config.js";
import { findingsOf } from "../../src/diagnosis/cluster/warnings.js";
import { faultOf } from "../../src/diagnosis/faults.js";
import type { StoredReceipt } from "../../src/streams/topics/receipts.js";
import { entryOf, rosterCluster } from "../support/rosters.js";

describe("the amount of a stream that thsm status reports as not archived", () => {
  const cluster = rosterCluster({
    auditor: ["aud", "aud2"].map(entryOf),
    roster: { quorum: 3, archiving: ["aud", "aud2"] },
  });
  /** A full stream with the entries 101 to 200. */
  const full = (name: string): StreamInfo =>
    ({
      config: { name, max_bytes: 1000 },
      state: { first_seq: 101, last_seq: 200, messages: 100, bytes: 1000 },
    }) as StreamInfo;
  const receiptsOf = (ranges: Record<string, string>) => ({
    of: (auditor: string) =>
      auditor in ranges
        ? ({ event: { streams: [`THSM_REQ ${ranges[auditor]} 0`] } } as unknown as StoredReceipt)
        : undefined,
  });

  it("comes with a note if one auditor has the only copy, which age alone does not cause", () => {
    const alone = rosterCluster({
      auditor: [entryOf("aud")],
      roster: { quorum: 3, archiving: ["aud"] },
    });
    expect(notesOnOnlyArchive(alone, [full("THSM_REQ")]).join()).to.include("only auditor aud");
    expect(notesOnOnlyArchive(alone, [full("THSM_DEAL")])).to.deep.equal([]);
    expect(notesOnOnlyArchive(cluster, [full("THSM_REQ")])).to.deep.equal([]);
    expect(trimmingAgeOf({ retention: "30d" }, alone)).to.equal(Infinity);
    expect(trimmingAgeOf({ retention: "1s" }, alone)).to.equal(1000);
    expect(trimmingAgeOf({ retention: "30d" }, cluster)).to.equal(30 * 86_400_000);
  });

  for (const [title, ranges, messages] of [
    ["is empty if all auditors have everything", { aud: "1 200", aud2: "101 200" }, 0],
    ["follows the slowest auditor", { aud: "1 200", aud2: "1 170" }, 30],
    ["includes entries before an archive's start", { aud: "1 190", aud2: "121 200" }, 30],
    ["excludes entries that the stream no longer has", { aud: "1 200", aud2: "1 50" }, 100],
    ["is everything without a receipt", { aud: "1 200" }, 100],
    ["is everything after a rollback", { aud: "1 200", aud2: "1 201" }, 100],
  ] as const) {
    it(title, () => {
      expect(unarchivedOf(full("THSM_REQ"), cluster, receiptsOf(ranges))).to.deep.equal({
        unarchived: { messages, fraction: messages / 100 },
      });
    });
  }

  it("is unknown without trimming, archiving auditors or readable receipts", () => {
    const without = rosterCluster({ roster: { quorum: 3, archiving: [] } });
    expect([
      unarchivedOf(full("THSM_KEY"), cluster, receiptsOf({})),
      unarchivedOf(full("THSM_REQ"), without, receiptsOf({})),
      unarchivedOf(full("THSM_REQ"), cluster, undefined),
    ]).to.deep.equal([{}, {}, {}]);
  });

  it("is reported as lost once a full stream has evicted what no archive has", () => {
    const lostWith = (ranges: Record<string, string>, bytes = 1000, members = cluster) => {
      const { config, state } = full("THSM_REQ");
      const info = {
        config: { ...config, discard: DiscardPolicy.Old },
        state: { ...state, bytes },
      };
      return unarchivedOf(info, members, receiptsOf(ranges)).lost;
    };
    expect(lostWith({ aud: "1 70", aud2: "1 50" })).to.equal(30);
    expect(lostWith({}, 1000, rosterCluster({ roster: { quorum: 3, archiving: [] } }))).to.equal(
      100,
    );
    expect(lostWith({ aud: "1 100", aud2: "1 50" }), "one archive has them").to.equal(undefined);
    expect(lostWith({}, 500), "a trimmed stream and a new auditor").to.equal(undefined);
    const streams = [
      { stream: "THSM_REQ", messages: 1, bytes: 9, maxBytes: 10, evicts: true, lost: 30 },
    ];
    expect(findingsOf({ nodes: [], blames: [], streams }).map(({ code }) => code)).to.deep.equal([
      "entries-lost",
    ]);
  });

  it("pages before signing stops, and after a loss", () => {
    for (const code of ["archive-overdue", "archive-behind", "entries-lost"])
      expect(faultOf({ code }).urgency, code).to.equal("page");
  });

  it("causes a warning once it reaches half of the stream's capacity", () => {
    const codes = (fraction: number): string[] => {
      const unarchived = { messages: 1, fraction };
      const streams = [{ stream: "THSM_REQ", messages: 1, bytes: 6, maxBytes: 10, unarchived }];
      return findingsOf({ nodes: [], blames: [], streams }).map(({ code }) => code);
    };
    expect([codes(0.49), codes(0.5)]).to.deep.equal([[], ["archive-behind"]]);
  });
});
