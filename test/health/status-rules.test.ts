/** @module The rules of `thsm status`, as tables: what is planted in a healthy view, and all that status then finds. */
import { DiscardPolicy } from "@nats-io/jetstream";
import { expect } from "chai";
import { judge } from "../../src/health/cluster/judge.js";
import { withOwn } from "../../src/health/cluster/machines.js";
import { problemsOf } from "../../src/health/cluster/problems.js";
import type { Archive } from "../../src/health/cluster/view.js";
import { trimmingAgeOf } from "../../src/deployment/agent-config.js";
import { summarizeKey } from "../../src/keys/key-summary.js";
import { newTimes, type RecentEvent } from "../../src/keys/key-times.js";
import { copyMark, type MachineReport } from "../../src/streams/channels/machine-report.js";
import { dayMs, hourMs } from "../../src/base/util/durations.js";
import { advance, entryOf } from "../support/rosters.js";
import {
  ago,
  clusterOf,
  keyOf,
  nowMs,
  parties,
  servers,
  viewOf,
  zoneOf,
  type Planted,
} from "./view-fixture.js";

/** `found` has each warning's code, with its machine if it has one, and `note` for a note. `text` matches their texts. */
type Row = [what: string, planted: Planted, found: string, text?: RegExp];

function table(title: string, rows: Row[], ignored?: RegExp): void {
  describe(`the rules of thsm status on ${title}`, () => {
    for (const [what, planted, expected, text = /^/] of rows)
      it(`find ${expected || "nothing"} ${what}`, () => {
        const { findings, warnings, ...status } = judge(viewOf(planted));
        const notes = status.notes.filter((one) => ignored?.test(one) !== true);
        const found = findings.map((one) =>
          [one.code, one.machine ?? one.node ?? one.server].join(" ").trim(),
        );
        const texts = [...warnings, ...notes].join("\n");
        expect([...found, ...notes.map(() => "note")].join(", "), texts).to.equal(expected);
        expect(texts).to.match(text);
      });
  });
}

const each = <T>(names: readonly string[], value: T): Record<string, T> =>
  Object.fromEntries(names.map((name) => [name, value]));
const asClient = { name: "ns", role: "client" } as const;
const h2 = "h2.example.net:4222";
const unnamed = "Server name unknown at this time (peerID: cnrtt3eg)";
const missed = (server: string): Planted => ({
  nodeReport: each(parties, { findings: [{ code: "server-away", server, text: "in any words" }] }),
});
const { greetings } = viewOf({ down: ["nats-2"] });

table("servers", [
  ["in a healthy cluster", {}, ""],
  ["in a healthy cluster, for a client", asClient, ""],
  [
    "for a dead server",
    { down: ["nats-2"] },
    `server-away ${h2}, server-away nats-2`,
    /no response\n.*unreachable: signing stops if one more server fails$/,
  ],
  [
    "without advice on a move if the others miss the server too",
    { down: ["nats-2"], name: "n1", role: "node" },
    `server-away ${h2}, server-away nats-2`,
    /no response\n/,
  ],
  [
    "if only this host cannot reach a server",
    { greetings, name: "n1", role: "node" },
    `server-away ${h2}`,
    /thsm join --settings on this host/,
  ],
  [
    "if a client cannot reach a server",
    { down: ["nats-2"], ...asClient },
    `server-away ${h2}`,
    /thsm join --settings/,
  ],
  [
    "if only the workstation cannot reach a server",
    { greetings },
    `server-away ${h2}`,
    /no response$/,
  ],
  [
    "if the nodes miss a server that greets",
    { ...asClient, ...missed("nats-3") },
    "server-away nats-3",
  ],
  [
    "if the nodes miss a server whose name NATS has forgotten",
    { ...asClient, ...missed(unnamed) },
    "server-away",
    /^one NATS server does not/,
  ],
  [
    "for a silent replica",
    { stream: { THSM_REQ: { replicas: { "nats-3": { current: false, active: 9e9 } } } } },
    "server-stopped nats-3",
  ],
  [
    "for entries in transit",
    { stream: { THSM_REQ: { replicas: { "nats-3": { current: false, lag: 2 } } } } },
    "",
  ],
  [
    "for any missing key event",
    { stream: { THSM_KEY: { replicas: { "nats-3": { current: false, lag: 2 } } } } },
    "server-behind nats-3",
  ],
  ...[{ lag: 5000 }, { active: 4e9 }, { active: 0 }].map((more): Row => [
    `for a replica with ${JSON.stringify(more)}`,
    { stream: { THSM_REQ: { replicas: { "nats-3": { current: false, ...more } } } } },
    "server-behind nats-3",
  ]),
  [
    "for an agent's warning",
    { agent: { "nats-1": { findings: [{ code: "agent-warning", text: "x" }] } } },
    "agent-warning nats-1",
  ],
  [
    "for an agent with another roster",
    { agent: { "nats-1": { roster: "" } } },
    "agent-behind nats-1",
  ],
  [
    "for a damaged copy",
    { agent: { "nats-1": { damage: "x" } } },
    "replica-damaged nats-1",
    /--repair/,
  ],
  [
    "for an old nats-server",
    { serverVersion: "2.9.10" },
    "note",
    /^nats-server 2\.9\.10 has known vulnerabilities/,
  ],
  ["for a current nats-server", { serverVersion: "2.15.3" }, ""],
  [
    "for a CA that ends",
    { expiries: [{ kind: "ca", subject: "", endsMs: 0, warning: "x" }] },
    "certificate-ends",
  ],
]);

/** Without receipts, nothing counts as unarchived. */
const filled = (bytes: number, stream = "THSM_REQ", config = {}): Planted => ({
  archives: [],
  stream: { [stream]: { figures: { bytes }, config } },
});
const account = (storage: number) =>
  ({ storage, limits: { max_storage: 1000 } }) as Planted["account"];

table("streams", [
  ["below 80 %", filled(799_000), ""],
  ["at 80 %", filled(800_000), "stream-filling", /^THSM_REQ is 80 % full$/],
  [
    "for a filling THSM_KEY",
    filled(857_000, "THSM_KEY"),
    "stream-filling",
    /85 % full: .* a rollover will stop its zone$/,
  ],
  ["without a size limit", filled(800_000, "THSM_REQ", { max_bytes: -1 }), ""],
  ["for a full stream", filled(1e6), "stream-full, stream-filling"],
  [
    "a year before THSM_KEY is full",
    { stream: { THSM_KEY: { lastsMs: 62 * dayMs } } },
    "stream-filling",
    /in about 62 days/,
  ],
  [
    "for a single replica",
    { stream: { THSM_KEY: { config: { num_replicas: 1 } } } },
    "stream-misconfigured",
  ],
  ["for a missing stream", { stream: { THSM_REQ: { state: "missing" } } }, "stream-missing"],
  [
    "for a stream without a leader",
    { stream: { THSM_REQ: { state: "leaderless" } } },
    "stream-leaderless",
  ],
  ["near a lowered limit of the account", { account: account(800) }, "stream-filling", /max_file/],
  ["far from that limit", { account: account(799) }, ""],
  ["without JetStream for the account", { account: "disabled" }, "server-stopped"],
  ["without an answer on the account", { account: "unanswered" }, "unchecked"],
  [
    "for a dead node's missing consumer",
    { down: ["n4"], consumers: [{ node: "n4", info: "absent" }] },
    "consumer-missing n4, node-away n4, rollover-blocked",
  ],
]);

table("an outage", [
  [
    "if the only cause is a ticket",
    { stream: { THSM_REQ: { config: { sealed: true } } } },
    "stream-misconfigured, no-signing",
  ],
  [
    "if NATS denies the client a subject",
    { ...asClient, denied: ["publish"] },
    "permission-denied, no-signing",
  ],
  ["if THSM_KEY cannot be read", { tracker: undefined, records: [] }, "unchecked, no-signing"],
  [
    "if NATS hides a stream",
    { stream: { THSM_REQ: { state: "hidden" } } },
    "unchecked, no-signing",
  ],
  ["if NATS limits subscriptions", { isLimited: true }, "permission-denied, no-signing"],
  [
    "beside pages for a zone and for the archive",
    {
      isLimited: true,
      archives: [{ auditor: "aud", sinceMs: 0 }],
      report: { ns: { zones: [zoneOf("a", { cause: "bogus" })] } },
    },
    "zone-failing ns, permission-denied, archive-overdue, no-signing",
  ],
  [
    "once, if a page has the cause",
    { down: ["n3", "n4"] },
    "node-away n3, node-away n4, key-without-quorum",
  ],
]);

table("nodes", [
  [
    "without heartbeats",
    { down: ["n1"] },
    "node-away n1, rollover-blocked",
    /^node n1 is down or unreachable/,
  ],
  [
    "for a halted node",
    { node: { n1: { halted: "why" } } },
    "node-halted n1, rollover-blocked",
    /refuses to sign: why/,
  ],
  [
    "far behind",
    { node: { n1: { lag: 30_000 } } },
    "node-behind n1, rollover-blocked",
    /30000 older requests/,
  ],
  ["for a busy node", { node: { n1: { lag: 5000 } } }, ""],
  ["on a full disk", { node: { n1: { lacks: "room" } } }, "node-disk-full n1, rollover-blocked"],
  ["for a copy", { node: { n1: { isTwice: true } } }, "node-twice n1"],
  [
    "for a culprit",
    { blames: [{ node: "n1", verdict: "culprit", code: "wrong-share" } as never] },
    "node-blamed n1, rollover-blocked",
    /is a culprit \(wrong-share\)/,
  ],
  ["if the blames cannot be read", { blames: undefined }, "unchecked", /misbehaved/],
  [
    "for an unsealed node beside a sealed one",
    { node: { n1: { isSealed: true }, n2: { isSealed: false } } },
    "sealing-mixed n2",
  ],
  ["if no node is sealed", { node: { n2: { isSealed: false } } }, ""],
  [
    "for two versions",
    { node: { n1: { software: "0.3.0" }, n2: { software: "0.2.0" } } },
    "note",
    /versions: 0.2.0, 0.3.0$/,
  ],
  ["for a node's clock", { node: { n1: { clockMs: 9000 } } }, "clock-off n1"],
  [
    "for a server's clock",
    { stream: { THSM_REQ: { clockMs: 9000 } } },
    "clock-off",
    /9 s behind that of a NATS server/,
  ],
  [
    "for this host's clock, and blame no key",
    { node: each(parties, { clockMs: 600_000 }) },
    "clock-off, no-signing",
  ],
]);

/** After an old key, each attempt has its age in hours. A negative one has succeeded. */
const attempts = (...hours: number[]): Planted => ({
  summaries: [-100, ...hours].map((one) =>
    Object.assign(summarizeKey(keyOf()), {
      state: one < 0 ? "active" : "abandoned",
      dealtAt: ago(3600 * Math.abs(one)),
    }),
  ),
});

table("key generation", [
  ["after one failure", attempts(1), ""],
  ["after two failures in a row", attempts(2, 1), "rollover-blocked"],
  ["once a key is generated", attempts(3, 2, -1), ""],
  ["a day after the failures", attempts(26, 25), ""],
]);

const twoAuditors = clusterOf({
  auditor: ["aud", "aud2"].map(entryOf),
  roster: { quorum: 3, archiving: ["aud", "aud2"] },
});

/** THSM_REQ has the entries 101 to 200, and each auditor's receipt has a range. */
function archived(ranges: (string | undefined)[], bytes = 500_000, config = {}): Planted {
  const archives = ranges.map((range, i): Archive => {
    const receipt = { streams: [`THSM_REQ ${range} 0`] } as never;
    return { auditor: i ? "aud2" : "aud", sinceMs: nowMs, ...(range && { receipt }) };
  });
  const figures = { first_seq: 101, last_seq: 200, messages: 100, bytes };
  const cluster = ranges.length === 1 ? clusterOf() : twoAuditors;
  return { cluster, archives, expectsReports: false, stream: { THSM_REQ: { figures, config } } };
}
const evicting = { discard: DiscardPolicy.Old };

table("archives", [
  ["below half of the capacity", archived(["1 101", "1 200"]), ""],
  ["at half of the capacity", archived(["1 100", "1 200"]), "archive-behind"],
  [
    "after an eviction",
    archived(["1 70", "1 50"], 1e6, evicting),
    "entries-lost",
    /lost 30 entries/,
  ],
  [
    "after an eviction without auditors",
    archived([], 1e6, evicting),
    "entries-lost",
    /lost 100 entries/,
  ],
  [
    "if one archive has the evicted entries",
    archived(["1 100", "1 50"], 1e6, evicting),
    "archive-behind",
  ],
  [
    "for a trimmed stream and a new auditor",
    archived([undefined, undefined], 400_000, evicting),
    "",
  ],
  ["if one auditor has the only copy", archived(["1 200"]), "note", /^only auditor aud/],
  [
    "two hours without a first receipt",
    { archives: [{ auditor: "aud", sinceMs: nowMs - 2 * hourMs }] },
    "archive-overdue",
  ],
  ["if the receipts cannot be read", { archives: undefined }, "unchecked", /receipts/],
]);

describe("the unarchived entries in thsm status", () => {
  const unarchived = (planted: Planted, name = "THSM_REQ") =>
    judge(viewOf(planted)).streams?.find(({ stream }) => stream === name)?.unarchived;

  for (const [what, ranges, messages] of [
    ["are none if all auditors have everything", ["1 200", "101 200"], 0],
    ["follow the slowest auditor", ["1 200", "1 170"], 30],
    ["include those before an archive's start", ["1 190", "121 200"], 30],
    ["exclude those that the stream no longer has", ["1 200", "1 50"], 100],
    ["are all without a receipt", ["1 200", undefined], 100],
    ["are all after a rollback", ["1 200", "1 201"], 100],
  ] as const)
    it(what, () =>
      expect(unarchived(archived([...ranges], 1e6))).to.deep.equal({
        messages,
        fraction: messages / 100,
      }),
    );

  it("are unknown without trimming, archiving auditors or readable receipts", () => {
    const all = [
      unarchived({}, "THSM_KEY"),
      unarchived(archived([])),
      unarchived({ archives: undefined }),
    ];
    expect(all).to.deep.equal([undefined, undefined, undefined]);
  });

  it("are not trimmed for their age alone if one auditor has the only copy", () => {
    expect(trimmingAgeOf({ retention: "30d" }, clusterOf())).to.equal(Infinity);
    expect(trimmingAgeOf({ retention: "1s" }, clusterOf())).to.equal(1000);
    expect(trimmingAgeOf({ retention: "30d" }, twoAuditors)).to.equal(30 * dayMs);
  });
});

const said = (
  code: string,
  cause: string,
  more: Partial<MachineReport> = {},
  name = "ns",
): Planted => ({
  report: { [name]: { findings: [{ code, cause, text: "it has failed" }], ...more } },
});
const refused = (address: string, name = "ns"): Planted => ({
  report: {
    [name]: {
      findings: ["a", "b"].map((text) => ({
        code: "server-away",
        cause: "SERVER_REFUSES",
        text,
        address,
      })),
    },
  },
});
const without = (...names: string[]): Planted => ({
  reports: viewOf().reports.filter(({ name }) => !names.includes(name)),
});
const uptimes = (...beats: number[]): Planted["node"] & object =>
  Object.fromEntries(beats.map((beat, i) => [`n${i + 1}`, { beat }]));
const restarted = each(servers, { unchangedMs: 9000 });
const ksk = said("ksk-finding", "KSK_FINDING", {}, "aud");

table("the machines' reports", [
  [
    "with the report's age",
    said("unit-fault", "UNIT"),
    "unit-fault ns",
    /^client ns reported 20 seconds ago: it has failed/,
  ],
  [
    "with no negative age",
    said("unit-fault", "UNIT", { time: ago(-5) }),
    "unit-fault ns",
    /reported 0 seconds ago/,
  ],
  [
    "in this host's own",
    { ...said("unit-fault", "UNIT"), own: ["ns"] },
    "unit-fault ns",
    /^client ns reports: /,
  ],
  ["for a code of the whole cluster", said("key-needs-restore", "X"), "machine-fault ns"],
  ["in an overdue one", said("unit-fault", "UNIT", { time: ago(121) }), "report-missing ns"],
  [
    "in one from the future",
    said("unit-fault", "UNIT", { time: ago(-86_400) }),
    "report-missing ns",
  ],
  [
    "for a host that may be offline",
    said("unit-fault", "UNIT", { time: ago(121), mayBeOffline: true }),
    "",
  ],
  [
    "after the auditor has died",
    { ...ksk, overdue: ["aud"] },
    "ksk-finding aud, report-missing aud",
    /9 minutes ago/,
  ],
  ["if one has never come, except an operator's", without("ns", "op"), "unchecked ns"],
  ["if no machine must report", { ...without("ns"), expectsReports: false }, ""],
  ["if no agent passes them on", { isAnswered: false }, "unchecked", /the machines' reports/],
  ["after the node's boot", { overdue: ["n1"], node: uptimes(6) }, ""],
  ["after most nodes' boot", { overdue: ["n1"], node: uptimes(900, 6, 6, 6) }, ""],
  ["after another node's boot", { overdue: ["n1"], node: uptimes(900, 6) }, "report-missing n1"],
  [
    "a minute after all boots",
    { overdue: ["n1"], node: uptimes(61, 61, 61, 61) },
    "report-missing n1",
  ],
  [
    "after a power cut",
    { overdue: ["ns"], nodes: [], records: [], agent: restarted },
    "no-signing",
  ],
  [
    "if one agent has kept running",
    { overdue: ["ns"], nodes: [], records: [], agent: { ...restarted, "nats-3": {} } },
    "report-missing ns, no-signing",
  ],
  ["if a node has outlived the agents", { overdue: ["ns"], agent: restarted }, "report-missing ns"],
  ["for a refused login", refused(h2), "server-away ns, server-away ns"],
  [
    "if that server has restarted since",
    { ...refused(h2), agent: { "nats-2": { unchangedMs: 5000 } } },
    "",
  ],
  [
    "if another server has",
    { ...refused(h2), agent: { "nats-1": { unchangedMs: 5000 } } },
    "server-away ns, server-away ns",
  ],
  [
    "if this host is refused now",
    { ...refused(h2), own: ["ns"], agent: restarted },
    "server-away ns, server-away ns",
  ],
  [
    "for a fault without an address",
    { ...said("server-away", "CERTIFICATE_CA"), agent: restarted },
    "server-away ns",
  ],
  [
    "once for a server that has moved",
    refused("old:4222"),
    "server-away ns",
    /old:4222.*thsm join --settings on the host of ns/,
  ],
  ["for the workstation's old address", refused("old:4222", "op"), ""],
  ["for a node that is back", said("node-away", "NODE_AWAY", {}, "n1"), ""],
  ["for another machine's first ceremony", said("knot-setup", "KNOT_NO_SKR"), "note"],
  [
    "for this host's first ceremony",
    { ...said("knot-setup", "KNOT_NO_SKR"), own: ["ns"] },
    "knot-setup ns",
  ],
  ["after 2 s without a pulse", { silences: new Map([["ns", 2000]]) }, ""],
  ["after 6 s without a pulse", { silences: new Map([["ns", 6000]]) }, "daemon-away ns"],
  [
    "for a silent container",
    { silences: new Map([["ns", 6000]]), reports: [], expectsReports: false },
    "daemon-away ns",
  ],
  [
    "for a silent host that may be offline",
    { silences: new Map([["ns", 6000]]), report: { ns: { mayBeOffline: true } } },
    "",
  ],
]);

describe("an overdue report", () => {
  it("is awaited in the first minute after the nodes start, and then missing", () => {
    const stateAt = (beat: number) =>
      judge(viewOf({ overdue: ["nats-1"], node: each(parties, { beat }) })).machines?.[0]?.state;
    expect([stateAt(6), stateAt(61)]).to.deep.equal(["awaited", "missing"]);
  });

  it("keeps its finding on a KSK beside the partial checks of a user other than root", () => {
    const [old, fresh] = [{ ...ksk, overdue: ["aud"] }, {}].map((one) =>
      viewOf(one).reports.filter(({ name }) => name === "aud"),
    );
    expect(withOwn(old!, fresh!, true, nowMs)[0]?.findings).to.deep.equal(old![0]?.findings);
  });
});

const { keyId, id } = keyOf();
const signed = [
  zoneOf("example.com", { keys: [{ id: id.slice(0, 12), role: "KSK", tag: 12345 }] }),
];

/** The zone of `signer` needs the key, which was deleted some seconds ago. */
function deleted(seconds: number, key: object, signer = "ns"): Planted {
  const history = { ...newTimes(), deleted: new Map([[keyId, ago(seconds)]]) };
  return {
    history,
    summaries: [{ ...summarizeKey(keyOf()), ...key }],
    report: { [signer]: { zones: signed } },
  };
}
const allowing = (...clients: string[]): Planted => ({
  ...deleted(0, {}),
  history: newTimes(),
  records: [{ ...keyOf(), proposal: Object.assign({ clients }, keyOf().proposal) }],
});
const zoned = (...causes: (string | undefined)[]): Planted => ({
  report: {
    ns: { zoneCount: causes.length, zones: causes.map((cause, i) => zoneOf(`z${i}`, { cause })) },
  },
});

table("zones and their keys", [
  [
    "once for each cause",
    zoned("late", "no-skr", "late", undefined),
    "zone-expiring ns, note",
    /zones z0, z2 has/,
  ],
  ["for a cause of a later release", zoned("later"), "zone-unchecked ns"],
  ["for a client without zones", zoned(), "note", /watches no zone/],
  ["for a client without zones or keys", { ...zoned(), records: [] }, ""],
  [
    "for a key destroyed before the report",
    deleted(60, { state: "destroyed" }),
    "zone-expiring ns, knot-fault ns",
    /example.com KSK 12345 .* was destroyed/,
  ],
  ["for a key destroyed after the report", deleted(5, { state: "destroyed" }), ""],
  [
    "for a key that the token never had",
    { report: { ns: { zones: signed } } },
    "knot-fault ns",
    /is not on the token/,
  ],
  ["if the key allows the signer", allowing("ns", "ns2"), ""],
  [
    "if the key allows only other clients",
    allowing("ns2"),
    "zone-expiring ns, knot-fault ns",
    /--client/,
  ],
  [
    "if another client has deleted a needed key",
    deleted(60, { letGo: ["ns2"] }),
    "key-destroyed",
    /example.com KSK 12345.*on ns needs it/,
  ],
  ["if the signer has deleted it after its report", deleted(5, { letGo: ["ns"] }), ""],
  ["if the signer's report is older than the deletion", deleted(5, { letGo: ["ns2"] }), ""],
  ["if no signer needs the deleted key", { ...deleted(60, { letGo: ["ns2"] }), report: {} }, ""],
  [
    "if only a removed zone has it",
    {
      ...deleted(60, { letGo: ["ns2"] }),
      report: {
        ns: { zones: [zoneOf("example.com", { keys: signed[0]!.keys, cause: "removed" })] },
      },
    },
    "zone-removed ns",
  ],
  ["if only another token's client lists it", deleted(60, { letGo: ["ns2"] }, "web"), ""],
  [
    "six days after a cancelled deletion",
    { ...deleted(6 * 86_400, {}), report: {} },
    "key-destroyed",
    /key key-a .*was cancelled/,
  ],
  ["eight days after it", { ...deleted(8 * 86_400, {}), report: {} }, ""],
]);

describe("a doctor's finding on a zone", () => {
  it("is listed only once, whatever its words, and only if the zone's state repeats it", () => {
    const codes = (zoneCause: string | undefined, cause: string): string[] => {
      const findings = [
        { code: "knot-fault", cause: "KNOT_ZONE", text: "in any words", zoneCause },
      ];
      const status = judge(
        viewOf({ report: { ns: { findings, zones: [zoneOf("a", { cause })] } } }),
      );
      return problemsOf(status.findings, status).flatMap(({ problems }) =>
        problems.flatMap((one) => one.codes),
      );
    };
    expect(codes("bogus", "bogus")).to.deep.equal(["zone-failing"]);
    expect(codes(undefined, "bogus")).to.deep.equal(["zone-failing", "knot-fault"]);
    expect(codes("late", "bogus")).to.deep.equal(["zone-failing", "knot-fault"]);
  });
});

const hash = "cd".repeat(32);
const [has, lacks] = [{ copies: [copyMark(hash)] }, { copies: [copyMark("ef".repeat(32))] }];
/** A production cluster always has a note on its deletion delay, which these tables do not concern. */
const [production, onDelay] = [{ tlsCa: "ca.crt" }, /be revived/];
const copying = clusterOf(production);
advance(copying, { backupCopies: true });

const madeAgo = (ms: number, client = "ns") => ({
  keyId,
  hash,
  token: "dns",
  client,
  sinceMs: nowMs - ms,
});
const saved = {
  ...keyOf(),
  backups: [{ hash, dealing: keyOf().dealing.hash, time: ago(3600), opening: 2, custodians: [] }],
};
const on = (host: string) => ({ ...has, host: `${host}.example.net` });
const resting = { ...has, time: ago(600), mayBeOffline: true };

/** ns, or a client that is gone, has made the backup an hour ago. */
const copies = (
  report: Planted["report"] & object,
  more: Planted = {},
  client = "ns",
): Planted => ({
  cluster: clusterOf(production),
  records: [saved],
  backups: [madeAgo(hourMs, client)],
  report,
  ...more,
});
const early = (seconds: number) => ({ ...lacks, time: ago(3600 - seconds), mayBeOffline: true });
const keeping = { cluster: copying };
const newRoster = {
  ...newTimes(),
  events: [{ kind: "roster", time: ago(100), text: "" } as const],
};

table(
  "the copies of a backup",
  [
    ["if the client has lost the file", copies({ ns: lacks }), "backup-missing"],
    ["if an offline client had lost it", copies({ ns: early(600) }), "backup-missing"],
    ["if the auditor lacks it too", copies({ ns: lacks, aud: lacks }, keeping), "backup-missing"],
    [
      "if the auditor has not reported since",
      copies({ ns: lacks, aud: early(10) }, keeping),
      "backup-missing",
    ],
    [
      "if only another client has it",
      copies({ ns: lacks, ns2: has }),
      "backup-not-copied",
      /it is on ns2. .* --backup-copies$/,
    ],
    ["if its client was replaced", copies({ ns2: lacks }, {}, "gone"), "backup-missing"],
    [
      "if the auditor has that client's file",
      copies({ ns2: lacks, aud: has }, keeping, "gone"),
      "backup-not-copied",
      /it is on aud. Check that ns, ns2 run/,
    ],
    ["if no machine reports", copies({ ns2: lacks }, { expectsReports: false, reports: [] }), ""],
    ["if the client's report is too early", copies({ ns: early(25) }), "backup-not-copied"],
    ["if the client has more files", copies({ ns: { ...lacks, hasMoreCopies: true } }), ""],
    [
      "if only another token's client lacks it",
      copies({ web: lacks }, {}, "gone"),
      "backup-not-copied",
    ],
    [
      "if an auditor's report is unread",
      copies({ ns: lacks, aud: { gap: "older" } }),
      "backup-not-copied, restart-needed aud",
    ],
    ["if the keeper lacks it", copies({ ns: has, aud: lacks }, keeping), "backup-not-copied"],
    ["if only the keeper has reported", copies({ aud: lacks }, keeping), "backup-not-copied"],
    ["if an auditor that keeps no copies lacks it", copies({ ns: has, ns2: has, aud: lacks }), ""],
    [
      "soon after the backup",
      copies({ ns: has, aud: lacks }, { ...keeping, backups: [madeAgo(200_000)] }),
      "",
    ],
    ["if a client and the auditor have it", copies({ ns: has, aud: has }, keeping), ""],
    [
      "if the auditor lacks it, and the client's list is cut",
      copies({ ns: { ...lacks, hasMoreCopies: true }, aud: lacks }, keeping),
      "backup-not-copied",
      /auditor aud reports no copy/,
    ],
    [
      "if a ceremony host has been off for long",
      copies({ ns: { ...resting, time: ago(200 * 86_400) }, aud: has }, keeping),
      "backup-not-copied",
    ],
    ["if one of those is a node", copies({ ns: has, aud: on("h4") }, keeping), ""],
    ["if both are nodes", copies({ ns: on("h3"), aud: on("h4") }, keeping), "backup-not-copied"],
    ["if both are one machine", copies({ ns: has, aud: on("ns1") }, keeping), "backup-not-copied"],
    [
      "if one of those is dead",
      copies({ ns: has, aud: has }, { ...keeping, overdue: ["ns"] }),
      "backup-not-copied, report-missing ns",
      /it is on aud\./,
    ],
    [
      "if one of those is a ceremony host that is off",
      copies({ ns: resting, aud: has }, keeping),
      "",
    ],
    [
      "if the loss of the token's keys is accepted",
      copies({ ns: has }, { config: { acceptKeyLoss: ["dns"] } }),
      "",
    ],
    [
      "soon after a new roster",
      copies({ ns: has, aud: lacks }, { ...keeping, history: newRoster }),
      "",
    ],
  ],
  onDelay,
);

const daysAgo = (days: number): string => ago(86_400 * days);
/** The first backup, of a key that has since been destroyed, has this age. */
const aged = (days: number, ...events: [kind: RecentEvent["kind"], days: number][]): Planted => {
  const history = newTimes();
  history.backups.set("gone", { hash, client: "ns", time: daysAgo(days) });
  history.events.push(...events.map(([kind, age]) => ({ kind, time: daysAgo(age), text: "" })));
  return copies({ ns: has, ns2: has }, { history });
};

table(
  "the custodians' rehearsal",
  [
    ["in the first year", aged(364), ""],
    ["after a year without one", aged(366, ["destruction", 1]), "rehearsal-due"],
    ["a year after the last one", aged(800, ["rehearsal", 366]), "rehearsal-due"],
    ["after a recent one", aged(800, ["rehearsal", 700], ["rehearsal", 364]), ""],
    ["after a recent restore", aged(800, ["restore", 364]), ""],
    ["if no active key has a backup", { ...aged(366), backups: [] }, ""],
  ],
  onDelay,
);

describe("the copies of a backup in thsm status", () => {
  it("are the machines that have read the file, with a date for one that is offline, and without a dead one", () => {
    const planted = copies({
      ns: resting,
      aud: has,
      ns2: { ...has, time: ago(600) },
    });
    expect(judge(viewOf(planted)).margins[0]?.backupCopies).to.deep.equal([
      { machine: "aud" },
      { machine: "ns", lastRead: ago(600) },
    ]);
  });
});

describe("whether a key is safe in the cluster now", () => {
  const both = { ns: has, aud: has };
  const damaged = { unusable: [{ key: keyId, cause: "in-memory" }] };
  const faulty = { findings: [{ code: "node-files", text: "its secret is gone" }] };
  const history = { ...newTimes(), deleted: new Map([[keyId, ago(60)]]) };
  const partial = { ...saved, dealing: { ...saved.dealing, holders: [1, 2, 3] } };
  const rows: [string, Planted, string][] = [
    ["all confirm it", copies(both), "safe"],
    ["the auditor is on a node", copies({ ns: has, aud: on("h4") }), "safe"],
    ["a node is down", copies(both, { down: ["n4"] }), "shares-unverified"],
    ["no node sends a report", copies(both, { nodeReports: new Map() }), "shares-unverified"],
    ["a share is damaged", copies(both, { nodeReport: { n1: damaged } }), "shares-unverified"],
    [
      "a node's files have a fault",
      copies(both, { nodeReport: { n1: faulty } }),
      "shares-unverified",
    ],
    ["a node never got its share", copies(both, { records: [partial] }), "shares-unverified"],
    ["it is being deleted", copies(both, { history }), "deleted"],
    ["it has no backup", { report: both }, "no-backup"],
    ["no machine reports", copies({}, { reports: [], expectsReports: false }), "too-few-copies"],
    ["the auditor is dead", copies(both, { overdue: ["aud"] }), "too-few-copies"],
    ["the client is off", copies({ ns: resting, aud: has }), "too-few-copies"],
    ["the auditor has an older backup", copies({ ns: has, aud: lacks }), "too-few-copies"],
    ["only nodes have the backup", copies({ ns: on("h3"), aud: on("h4") }), "too-few-copies"],
  ];
  for (const [what, planted, expected] of rows)
    it(`is ${expected} if ${what}`, () => {
      expect(judge(viewOf(planted)).margins[0]?.safety).to.equal(expected);
    });
});
