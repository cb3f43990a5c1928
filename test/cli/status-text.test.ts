/** @module The layout of `thsm status`, on a terminal and for scripts. */
import { expect } from "chai";
import { formatStatus } from "../../src/cli/status/text.js";
import { healthOf } from "../../src/diagnosis/cluster/health.js";
import type { ClusterStatus } from "../../src/diagnosis/index.js";

const alive = { alive: true, boot: "abcdefgh", software: "0.2.0", activeKeys: 2, lag: 0 };
const nodes = [
  { node: "n1", ...alive, beat: 300_000, queued: 120, sharesPerSecond: 75, clockMs: -12 },
  { node: "site-b-0", ...alive, beat: 7, queued: 0, clockMs: 3 },
  { node: "n3", alive: false, lag: 9 },
];
const status: ClusterStatus = {
  version: 1,
  standing: healthOf({
    nodes: nodes.map((one) => ({ node: one.node, alive: one.alive, refuses: false })),
    greetings: [{ server: "nats://host:4222", name: "s1" }],
    isConnected: true,
    keys: [{ threshold: 2, holders: nodes.map(({ node }) => node) }],
  }),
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
  it("groups keys with the same number of spare nodes on one line, fewest spare nodes first", () => {
    const margins = [["n1", "n2"], ["n1"], ["n1", "n2"]].map((usable, i) => ({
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
    expect(formatStatus({ ...status, margins }, false).match(/^margin .*/gm)).to.deep.equal([
      "margin of key k1 (11111111): 1 missing (2 needed, usable: n1)",
      "margin of keys k0 (00000000), k2 (22222222): none may fail (2 needed, usable: n1 n2)",
    ]);
  });

  it("aligns nodes and streams on a terminal, and omits columns without values", () => {
    expect(formatStatus(status, true).split("\n")).to.deep.equal([
      ...head,
      "",
      "keys: 0 proposed, 2 active, 0 abandoned, 0 destroyed",
      "",
      "cluster:",
      String.raw`  warning a\u{a}warning`,
      "",
      "NODE      UPTIME  BOOT    VERSION  KEYS  QUEUED  SHARES/S  CLOCK   LAG",
      "n1        3 d     abcdef  0.2.0    2     120     75        -12 ms  0",
      "site-b-0  7 s     abcdef  0.2.0    2     0       -         3 ms    0",
      "n3        no heartbeat",
      "",
      "STREAM      MESSAGES  USED    FULL IN",
      "THSM_REQ    123456    25.0 %  30 days",
      "THSM_AUDIT  7         0.1 %   -",
    ]);
  });

  it("shows how much of a stream is not yet archived", () => {
    const unarchived = { messages: 4, fraction: 0.125 };
    const streams = [{ stream: "THSM_REQ", messages: 8, bytes: 1, maxBytes: 4, unarchived }];
    expect(formatStatus({ ...status, streams }, true)).to.include(
      "FULL IN  NOT ARCHIVED\nTHSM_REQ  8         25.0 %  -        4 (12.5 %)",
    );
    expect(formatStatus({ ...status, streams }, false)).to.include(
      "THSM_REQ   8 messages, 25.0 % full, not archived: 4 (12.5 %)",
    );
  });

  it("keeps one labelled line for each node and stream for scripts", () => {
    expect(formatStatus(status, false).split("\n")).to.deep.equal([
      ...head,
      "keys: 0 proposed, 2 active, 0 abandoned, 0 destroyed",
      "cluster:",
      String.raw`WARNING a\u{a}warning`,
      "n1  up 300000 s, boot abcdef, version 0.2.0, 2 keys, 120 queued, 75 shares/s, clock -12 ms, lag 0",
      "site-b-0  up 7 s, boot abcdef, version 0.2.0, 2 keys, 0 queued, clock 3 ms, lag 0",
      "n3  no heartbeat",
      "THSM_REQ   123456 messages, 25.0 % full, full in 30 days",
      "THSM_AUDIT 7 messages, 0.1 % full",
    ]);
  });
});
