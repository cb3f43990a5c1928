/** @module A node's report between this release and 0.6.0. test/system/upgrade/upgrade.test.ts has that release's real nodes. */
import { expect } from "chai";
import { fromOlderReport, toOlderMessages } from "../../src/streams/wire/older-report.js";

describe("the report of a node of release 0.6.0", () => {
  const head = { version: 1, node: "n1", boot: "A".repeat(22), time: new Date(0).toISOString() };
  const report = {
    cluster: "c".repeat(32),
    rosterVersion: 2,
    rosterHash: "d".repeat(64),
    lifetimeMs: 120_000,
    unusable: [{ key: "a".repeat(32), cause: "damaged" }],
    unrecorded: ["b".repeat(32)],
    findings: [
      { code: "node-files", stops: "signing", text: "it has lost a file" },
      { code: "stream-full", stops: "signing", text: "THSM_REQ is full", stream: "THSM_REQ" },
    ],
  };
  const older = { ...head, ...toOlderMessages(report)[1] };

  it("shows its lost shares and its faults", () => {
    expect(JSON.parse(JSON.stringify(fromOlderReport(older)))).to.deep.equal({
      ...head,
      ...report,
    });
  });

  it("is refused if it is malformed", () => {
    for (const wrong of [{ causes: [] }, { faults: [1] }, { missing: "a" }, { roster: "2" }])
      expect(() => fromOlderReport({ ...older, ...wrong }))
        .to.throw()
        .with.property("code", "ERR_INVALID_MESSAGE");
  });
});
