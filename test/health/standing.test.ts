/** @module The verdict and the figures in the first line of `thsm status`. */
import { expect } from "chai";
import { judgeUnseen } from "../../src/health/cluster/health.js";
import { judge } from "../../src/health/cluster/judge.js";
import { View } from "../../src/health/cluster/view.js";
import type { ReportedZone } from "../../src/streams/channels/machine-report.js";
import { keyOf, servers, viewOf, zoneOf, type Planted } from "./view-fixture.js";

const fourNodes = "nodes: 4 of 4 work, 1 may fail";
const threeNodes = "nodes: 3 of 4 work, none may fail";
const threeServers = "NATS servers: 3 of 3 work, 1 may fail";
const twoServers = "NATS servers: 2 of 3 work, none may fail";
const well = `${fourNodes}; ${threeServers}`;
const stored = "storing nothing, as after a full disk";
const unsure = "CANNOT SEE WHETHER SIGNING WORKS";

const asClient = { name: "ns", role: "client" } as const;
const { greetings } = viewOf();
const alone = { ...asClient, greetings: greetings.slice(0, 1) };
const unheard = { node: { n1: { lacks: "streams" } } } as const;
const silent = { current: false, active: 60e9 };
const damage = { damage: "1.blk is corrupt" };
const full = { figures: { bytes: 1e6 } };
const only = (stream: string, planted: Planted): Planted => ({
  ...planted,
  streams: viewOf(planted).streams.filter((one) => one.stream === stream),
});
const zones = (...causes: (string | undefined)[]): { zones: ReportedZone[] } => ({
  zones: causes.map((cause, i) => zoneOf(`z${i}`, { cause })),
});
const finding = (code: string) => ({ findings: [{ code, text: "" }] });
const oneKeyShort = { down: ["n1"], records: [keyOf("a"), keyOf("b", [1, 2, 3])] };
const short = `nodes: 3 of 4 work, 3 needed, away: n1; ${threeServers}`;

const cases: [what: string, planted: Planted, summary: string][] = [
  ["a healthy cluster", {}, `SIGNING WORKS; ${well}`],
  ["a client, which cannot inspect the streams", asClient, `SIGNING WORKS; ${well}`],
  ["exactly k nodes", { down: ["n1"] }, `SIGNING WORKS; ${threeNodes}, away: n1; ${threeServers}`],
  [
    "too few nodes, as one refuses",
    { down: ["n1"], node: { n2: { halted: "" } } },
    `NO SIGNING; nodes: 2 of 4 work, 3 needed, away: n1, refusing: n2; ${threeServers}`,
  ],
  [
    "a node whose disk is full",
    { node: { n1: { lacks: "room" } } },
    `SIGNING WORKS; ${threeNodes}, disk full: n1; ${threeServers}`,
  ],
  [
    "nodes that are hours behind, merely busy, or down for hours",
    { down: ["n3"], node: { n1: { lag: 2_500_000 }, n2: { lag: 5000 }, n3: { lag: 2_500_000 } } },
    `NO SIGNING; nodes: 2 of 4 work, 3 needed, away: n3, behind: n1; ${threeServers}`,
  ],
  ["a key that has too few nodes", oneKeyShort, `SIGNING WORKS WITH 1 OF 2 KEYS; ${short}`],
  ["no key yet", { records: [] }, `SIGNING WORKS; ${well}`],
  [
    "no key yet, and too few nodes for one",
    { records: [], down: ["n3", "n4"] },
    `NO SIGNING; nodes: 2 of 4 work, 3 needed, away: n3 n4; ${threeServers}`,
  ],
  [
    "two damaged servers, whose agents were heard in another order",
    {
      agents: new Map(
        [...viewOf({ agent: { "nats-2": damage, "nats-3": damage } }).agents].toReversed(),
      ),
    },
    `SIGNING WORKS; ${fourNodes}; NATS servers: 1 of 3 work, 2 needed, damaged: nats-2 nats-3`,
  ],
  [
    "one dead server",
    { down: ["nats-3"] },
    `SIGNING WORKS; ${fourNodes}; ${twoServers}, away: nats-3`,
  ],
  [
    "a last server that has no leader and lists itself as silent",
    only("THSM_REQ", {
      down: ["nats-2", "nats-3"],
      stream: { THSM_REQ: { leader: "", replicas: { "nats-1": silent } } },
    }),
    `NO SIGNING; ${fourNodes}; NATS servers: 1 of 3 work, 2 needed, away: nats-2 nats-3`,
  ],
  [
    "a server that only catches up",
    { stream: { THSM_REQ: { replicas: { "nats-3": { current: false, lag: 5000 } } } } },
    `SIGNING WORKS; ${fourNodes}; ${twoServers}, behind: nats-3`,
  ],
  [
    "a server whose disk is full",
    { stream: { THSM_REQ: { replicas: { "nats-3": silent } } } },
    `SIGNING WORKS; ${fourNodes}; ${twoServers}, ${stored}: nats-3`,
  ],
  [
    "a server that has disabled JetStream, before a leader misses it",
    { greetings: greetings.with(2, { ...greetings[2]!, hasJetStream: false }) },
    `SIGNING WORKS; ${fourNodes}; ${twoServers}, ${stored}: nats-3`,
  ],
  [
    "a single server whose disk is full",
    { ...alone, ...unheard },
    `NO SIGNING; ${fourNodes}; NATS servers: 0 of 1 work, 1 needed, ${stored}: h1.example.net:4222`,
  ],
  [
    "a single server whose disk is full, as an operator sees it",
    {
      ...unheard,
      greetings: alone.greetings,
      streams: viewOf().streams.map((one) => ({
        ...one,
        info: { ...one.info!, cluster: { leader: "nats-1" } },
      })),
    },
    `NO SIGNING; ${fourNodes}; NATS servers: 0 of 1 work, 1 needed, ${stored}: nats-1`,
  ],
  [
    "two dead servers",
    only("THSM_REQ", { down: ["nats-2", "nats-3"], stream: { THSM_REQ: { state: "leaderless" } } }),
    `NO SIGNING; ${fourNodes}; NATS servers: 1 of 3 work, 2 needed, away: h2.example.net:4222 h3.example.net:4222, without a leader: THSM_REQ`,
  ],
  [
    "two dead servers that the leader has not missed yet",
    { greetings: viewOf({ down: ["nats-2", "nats-3"] }).greetings },
    `NO SIGNING; ${fourNodes}; NATS servers: 1 of 3 work, 2 needed, away: nats-2 nats-3`,
  ],
  [
    "a cluster that was never provisioned",
    { stream: { THSM_REQ: { state: "missing" } }, tracker: undefined, records: [] },
    `NO SIGNING; nodes: 4 of 4 work; ${threeServers}, without the streams: THSM_REQ`,
  ],
  ["a full stream", { stream: { THSM_REQ: full } }, `NO SIGNING; ${well}, full: THSM_REQ`],
  [
    "a full THSM_AUDIT, in which results are recorded",
    { stream: { THSM_AUDIT: full } },
    `NO SIGNING; ${well}, full: THSM_AUDIT`,
  ],
  [
    "no THSM_SHARE, if a node would not report its backlog",
    { stream: { THSM_SHARE: { state: "missing" } }, nodeReports: new Map() },
    `NO SIGNING; ${well}, without the streams: THSM_SHARE`,
  ],
  [
    "no THSM_SHARE, while the nodes still answer",
    { stream: { THSM_SHARE: { state: "missing" } } },
    `SIGNING WORKS; ${well}, without the streams: THSM_SHARE`,
  ],
  [
    "keys that could not be read",
    { tracker: undefined, records: [] },
    `${unsure}; nodes: 4 of 4 work; ${threeServers}`,
  ],
  [
    "a server without JetStream that no stream lists",
    {
      greetings: [{ ...greetings[0]!, hasJetStream: false }],
      streams: [{ stream: "THSM_REQ", state: "leaderless" }],
    },
    `NO SIGNING; ${fourNodes}; NATS servers: 0 of 1 work, 1 needed, ${stored}: h1.example.net:4222, without a leader: THSM_REQ`,
  ],

  [
    "a risk on this host",
    { own: ["ns"], report: { ns: finding("knot-setup") } },
    `SIGNING WORKS; ${well}`,
  ],
  [
    "this host's dead daemon",
    { own: ["ns"], report: { ns: finding("daemon-away") } },
    `NO SIGNING; ${well}; this host: daemon-away`,
  ],
  [
    "a wrong PIN on this host",
    { own: ["ns"], report: { ns: finding("pin-wrong") } },
    `${unsure}; ${well}; this host: pin-wrong`,
  ],
  [
    "a fault of one of two name servers",
    { report: { ns: finding("knot-fault") } },
    `SIGNING WORKS; ${well}`,
  ],
  ...(["standby", "active"] as const).map((role): [string, Planted, string] => [
    `the dead daemon of an active signer whose peer is ${role}`,
    {
      report: {
        ns: { ...finding("daemon-away"), zones: [zoneOf("z0", { role: "active" })] },
        ns2: { zones: [zoneOf("z0", { role })] },
      },
    },
    role === "active" ? `SIGNING WORKS; ${well}` : `${unsure}; ${well}; ns: daemon-away`,
  ]),
  [
    "a fault of a token's only name server",
    { report: { web: finding("pin-locked") } },
    `${unsure}; ${well}; web: pin-locked`,
  ],

  [
    "a zone that is loading",
    { report: { ns: zones(undefined, "loading") } },
    `SIGNING WORKS; ${well}`,
  ],
  [
    "a removed zone, a new one, and a fault at one parent",
    { report: { ns: zones(undefined, "removed", "not-served", "parent-fault") } },
    `SIGNING WORKS; ${well}`,
  ],
  [
    "a failing zone",
    { report: { ns: zones("late", undefined, "bogus") } },
    `ZONE z2 FAILS; ${well}`,
  ],
  [
    "late zones",
    { report: { ns: zones("late", "late", undefined) } },
    `2 OF 3 ZONES ARE NOT BEING RENEWED; ${well}`,
  ],
  [
    "a zone without a current report",
    { overdue: ["ns"], report: { ns: zones(undefined) } },
    `${unsure}; ${well}; zones not checked: z0`,
  ],
  [
    "zones whose reports no agent passes on",
    { isAnswered: false, hadZones: true },
    `${unsure}; ${well}; zones not checked: no agent answers`,
  ],
  ...(["active", "standby"] as const).map((role): [string, Planted, string] => [
    `a zone that only its ${role} signer reports`,
    { overdue: ["ns"], report: { ns: zones(undefined), ns2: { zones: [zoneOf("z0", { role })] } } },
    role === "active" ? `SIGNING WORKS; ${well}` : `${unsure}; ${well}; zones not checked: z0`,
  ]),

  [
    "keys that cannot sign, beside a failing zone",
    { ...oneKeyShort, report: { ns: zones("bogus") } },
    `SIGNING WORKS WITH 1 OF 2 KEYS; ${short}; ZONE z0 FAILS`,
  ],
  [
    "keys that cannot sign, beside a name server's fault",
    { ...oneKeyShort, report: { web: finding("pin-wrong") } },
    `SIGNING WORKS WITH 1 OF 2 KEYS; ${short}; web: pin-wrong`,
  ],
  [
    "keys that cannot sign, beside this host's dead daemon",
    { ...oneKeyShort, own: ["ns"], report: { ns: finding("daemon-away") } },
    `NO SIGNING; ${short}; cluster: SIGNING WORKS WITH 1 OF 2 KEYS; this host: daemon-away`,
  ],
  [
    "a doubt about the cluster, beside a failing zone",
    { isLimited: true, report: { ns: zones("bogus") } },
    `ZONE z0 FAILS; ${well}; cluster: ${unsure}`,
  ],
];

describe("the summary of thsm status", () => {
  for (const [what, planted, summary] of cases)
    it(`is correct for ${what}`, () =>
      expect(judge(viewOf(planted)).standing.summary).to.equal(summary));

  it("counts failing zones as a partial outage, unless no zone is valid", () => {
    const signing = (...causes: (string | undefined)[]) =>
      judge(viewOf({ report: { ns: zones(...causes) } })).standing.signing;
    expect([signing("bogus", undefined), signing("late")]).to.deep.equal(["partly", "fails"]);
  });

  it("is correct without a connection, whether the servers are dead or refuse the login", () => {
    const summary = (down: string[]): string => {
      const { cluster, greetings: seen } = viewOf({ down });
      return judgeUnseen(new View(cluster, { greetings: seen }), "").summary;
    };
    expect(summary([])).to.equal(`${unsure}; nodes: state of all 4 unknown; ${threeServers}`);
    expect(summary(servers)).to.match(
      /^NO SIGNING; nodes: state of all 4 unknown; NATS servers: 0 of 3 work, 2 needed, away: h1/,
    );
  });
});
