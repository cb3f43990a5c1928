/** @module Every metric that our programs have, with an example of each label. */
import { auditMetrics, kskMetrics, statusMetrics } from "../../src/health/views/metrics-file.js";
import type { KeyMargin } from "../../src/client/index.js";
import { Histogram } from "../../src/base/metrics/measures.js";
import { nodeMetrics } from "../../src/node/monitoring/metrics.js";
import type { Metric } from "../../src/base/metrics/open-metrics.js";
import { daemonMetrics } from "../../src/pkcs11-bridge/metrics.js";
import type { StreamStatus } from "../../src/health/index.js";
import { judge } from "../../src/health/cluster/judge.js";
import { viewOf } from "../health/view-fixture.js";

const histogram = new Histogram();
const ends = { own: 0, ca: 0 };
const room = { bytes: 1, maxBytes: 2, since: "2026-01-01T00:00:00Z" };
const stream: StreamStatus = {
  stream: "THSM_REQ",
  messages: 1,
  bytes: 1,
  maxBytes: 2,
  lastsMs: 1,
  unarchived: { messages: 1, fraction: 0.5 },
};

const margins: KeyMargin[] = [
  {
    keyId: "0".repeat(32),
    label: "ksk",
    token: "dns",
    threshold: 2,
    usable: ["n1", "n2", "n3"],
    lacking: [],
    spare: 1,
    sharesNeeded: 2,
    spareShares: 1,
    needsRestore: false,
    hasBackup: false,
  },
];

export const programs: Readonly<Record<string, readonly Metric[]>> = {
  "thsm-node": nodeMetrics(
    "n1",
    {
      connection: { isClosed: () => true },
      directory: { active: [{ outline: { dealing: { epoch: 0 } }, keyIds: new Set(["a"]) }] },
      historyCheck: { usage: new Map([["THSM_REQ", room]]) },
      custody: {
        pendingGuards: new Map([["administrators", 1]]),
        keptCounts: new Map([["destroyed", 1]]),
      },
      pool: { waiting: 0, signed: 0, signing: histogram },
      journal: { end: { n: 0 } },
      outbox: { published: 0, writing: histogram, publishing: histogram },
      handler: { answers: { all: new Map([["shares", 1]]) } },
      health: { unusableShares: new Map(), faults: [], serversDown: 0 },
      ignored: { total: { all: new Map([["ERR_EXPIRED", 1]]) } },
    } as never,
    ends,
  ),
  "thsm-pkcs11d": daemonMetrics(
    { connections: 1, programs: 1, calls: new Map([["sign 0", 1]]), malformed: 0 },
    {
      client: "c1",
      software: "0.1.0",
      isConnected: true,
      certificateEnds: ends,
      signing: {
        underWay: 0,
        calls: histogram,
        failures: new Map([["ERR_DEADLINE", 1]]),
        stages: { nodes: histogram, record: histogram },
        nodes: [
          {
            node: "n1",
            isAlive: true,
            isHalted: false,
            clockMs: 0,
            answers: new Map([["shares", 1]]),
            isCulprit: false,
            isAvoided: false,
          },
        ],
        spareNodes: 1,
        margins,
        weakestKeys: margins,
        keysOnRetiredNodes: 0,
        destroyedKeys: 0,
        differingNodes: [],
        epochs: new Map([[0, 1]]),
        refused: new Map([["ERR_INVALID_MESSAGE", 1]]),
        unstored: 0,
      },
    },
  ),
  "thsm status": statusMetrics({
    standing: judge(viewOf()).standing,
    nodes: [{ node: "n1", alive: true, lag: 0 }],
    streams: [stream],
    margins,
    findings: [],
    zones: [
      {
        zone: "example.com",
        machine: "ns1",
        state: "valid",
        expires: "2026-01-01T00:00:00Z",
        renewBefore: "2025-12-28T00:00:00Z",
        checked: "2025-12-20T00:00:00Z",
        keys: [],
      },
    ],
    deadlines: [
      { kind: "keys", subject: "example.com", machine: "ns1", time: "2026-06-01T00:00:00Z" },
    ],
    guardedKeys: [{ keyId: "0".repeat(32), label: "ksk", state: "locked" }],
    approvals: [
      {
        zone: "example.com.",
        approvedUntil: "2026-01-01T00:00:00Z",
        renewBefore: "2025-12-11T00:00:00Z",
      },
    ],
  }),
  "thsm audit verify": auditMetrics({ findings: 0, notes: 0, signaturesValid: 0 }),
  "thsm-monitor on an auditor": kskMetrics({
    findings: [
      {
        code: "AUDIT_KSK_UNEXPLAINED",
        severity: "finding",
        stream: "THSM_REQ",
        seq: [1],
        text: "",
        client: "ns1",
      },
    ],
  }),
};

/** As it is called where it is read. */
export function nameOf({ name, type }: Metric): string {
  return type === "counter" ? `${name}_total` : name;
}

/** All names that a query may use. */
export const queried: ReadonlySet<string> = new Set(
  Object.values(programs)
    .flat()
    .flatMap((metric) =>
      metric.type === "histogram"
        ? ["bucket", "sum", "count"].map((part) => `${metric.name}_${part}`)
        : [nameOf(metric)],
    ),
);
