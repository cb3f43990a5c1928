/** @module The layout of `thsm status`, on a terminal and for scripts. */
import { expect } from "chai";
import { formatStatus } from "../../src/cli/status/text.js";
import type { ClusterStatus } from "../../src/health/index.js";
import { judge } from "../../src/health/cluster/judge.js";
import { viewOf } from "../health/view-fixture.js";

const alive = { alive: true, boot: "abcdefgh", software: "0.2.0", activeKeys: 2, lag: 0 };
const nodes = [
  { node: "n1", ...alive, beat: 300_000, queued: 120, sharesPerSecond: 75, clockMs: -12 },
  { node: "site-b-0", ...alive, beat: 7, queued: 0, clockMs: 3 },
  { node: "n3", alive: false, lag: 9 },
];
const status: ClusterStatus = {
  version: 1,
  standing: {
    ...judge(viewOf()).standing,
    summary:
      "SIGNING WORKS; nodes: 2 of 3 work, none may fail, away: n3; NATS servers: 1 of 1 work, none may fail",
  },
  time: "2026-03-01T12:00:00.000Z",
  seenBy: "op",
  role: "operator",
  server: "2.15.0",
  nodes,
  blames: [],
  keys: { proposed: 0, active: 2, abandoned: 0, destroyed: 0 },
  margins: [],
  clusterDigest: "",
  findings: [{ code: "stream-filling", text: "a\nwarning" }],
  olderShares: [],
  backups: [],
  streams: [
    { stream: "THSM_REQ", messages: 123_456, bytes: 250, maxBytes: 1000, lastsMs: 30 * 86_400_000 },
    { stream: "THSM_AUDIT", messages: 7, bytes: 1, maxBytes: 1000 },
  ],
  warnings: ["a\nwarning"],
  notes: [],
};
const head = [
  "SIGNING WORKS; nodes: 2 of 3 work, none may fail, away: n3; NATS servers: 1 of 1 work, none may fail",
  "2026-03-01T12:00:00.000Z, queried as operator op; nats-server 2.15.0",
];

describe("the layout of thsm status", () => {
  it("groups many keys by their state, fewest spare nodes first", () => {
    const holders = Array.from({ length: 11 }, (_, i) => (i === 1 ? ["n1"] : ["n1", "n2"]));
    const margins = holders.map((usable, i) => ({
      keyId: String(i).repeat(32),
      label: `k${i}`,
      token: "dns",
      threshold: 2,
      usable,
      lacking: [],
      spare: usable.length - 2,
      sharesNeeded: 2,
      spareShares: 1,
      needsRestore: false,
      hasBackup: false,
    }));
    expect(
      formatStatus({ ...status, margins }, false)
        .split("\n")
        .slice(3, 6),
    ).to.deep.equal([
      "KEY            NODES   NEEDED  MAY BE DOWN  MAY BE LOST  LAST BACKUP",
      "k1 (11111111)  n1      2       cannot sign  1            none",
      "10 keys        n1, n2  2       none         1            none",
    ]);
  });

  it("aligns nodes and streams on a terminal, and omits columns without values", () => {
    expect(formatStatus(status, true).split("\n")).to.deep.equal([
      ...head,
      "",
      "cluster:",
      String.raw`  warning a\u{a}warning`,
      "",
      "NODE      UPTIME        BOOT    VERSION  KEYS  QUEUED  SHARES/S  CLOCK   LAG",
      "n1        3 days        abcdef  0.2.0    2     120     75        -12 ms  0",
      "site-b-0  7 s           abcdef  0.2.0    2     0       -         3 ms    0",
      "n3        no heartbeat  -       -        -     -       -         -       -",
      "",
      "STREAM      MESSAGES  USED   FULL IN",
      "THSM_REQ    123456    25 %   30 days",
      "THSM_AUDIT  7         0.1 %  -",
      "",
      "keys: 0 proposed, 2 active, 0 abandoned, 0 destroyed",
    ]);
  });

  it("shows how much of a stream is not yet archived", () => {
    const unarchived = { messages: 4, fraction: 0.125 };
    const streams = [{ stream: "THSM_REQ", messages: 8, bytes: 1, maxBytes: 4, unarchived }];
    expect(formatStatus({ ...status, streams }, true)).to.include(
      "USED  NOT ARCHIVED\nTHSM_REQ  8         25 %  4 (12.5 %)",
    );
  });

  it("differs for scripts only in the label of a warning", () => {
    expect(formatStatus(status, false)).to.equal(
      formatStatus(status, true).replace("  warning ", "WARNING "),
    );
  });
});
