import { expect } from "chai";
import { Heartbeat } from "../../src/streams/wire/beats.js";
import { sharesPerSecond } from "../../src/diagnosis/cluster/heartbeats.js";
import { findingsOf, notesOf } from "../../src/diagnosis/cluster/warnings.js";

describe("the warnings of thsm status", () => {
  const node = { node: "n1", alive: true };
  const stream = (bytes: number, maxBytes = 1000): object => ({
    stream: "THSM_REQ",
    messages: 1,
    bytes,
    maxBytes,
  });
  const warnings = (found: object): string[] =>
    findingsOf(
      Object.assign({ nodes: [node], blames: [], streams: [], server: "2.10.27" }, found),
    ).map(({ text }) => text);

  it("suggest a new bundle if only this host cannot reach a server", () => {
    const greetings = [{ server: "tls://old:4222", absence: "no answer" }];
    const advises = (found: object): boolean => {
      const [text = ""] = warnings({ greetings, takesBundles: true, ...found });
      expect(text).to.include("NATS server old:4222 is unreachable: no answer");
      return text.includes("thsm join --settings");
    };
    expect(advises({ streams: [stream(1)] })).to.equal(true);
    expect(advises({ streams: undefined }), "a client sees no streams").to.equal(true);
    expect(advises({ streams: [{ ...stream(1), away: ["nats-2"] }] })).to.equal(false);
    expect(advises({ takesBundles: false })).to.equal(false);
  });

  const withSpareServers = (spare: number): object => ({
    streams: [{ ...stream(1), away: ["nats-2"] }],
    standing: { servers: { spare, behind: [], stopped: [], leaderless: [], missing: [] } },
  });

  const cases: [what: string, found: object, expected: string[]][] = [
    ["are absent when all is well", { streams: [stream(799)] }, []],
    [
      "report a stream that is at least 80 % full",
      { streams: [stream(800)] },
      ["THSM_REQ is 80 % full"],
    ],
    [
      "report the effect of a filling THSM_KEY on rollovers",
      { streams: [{ ...stream(857), stream: "THSM_KEY" }] },
      [
        "THSM_KEY is 85 % full: once a new key would take it above 90 %, a rollover will stop its zone",
      ],
    ],
    ["do not report a stream without a size limit as full", { streams: [stream(800, -1)] }, []],
    [
      "report a node that sends no heartbeat",
      { nodes: [{ ...node, alive: false }] },
      ["node n1 is down or unreachable: no heartbeat was received"],
    ],
    [
      "report a node that halted",
      { nodes: [{ ...node, halted: "history was changed" }] },
      ["node n1 refuses to sign: history was changed"],
    ],
    [
      "report a node that is far behind",
      { nodes: [{ ...node, lag: 30_000 }] },
      ["node n1 is behind: it must read 30000 older requests before it answers new ones"],
    ],
    [
      "a culprit",
      { blames: [{ node: "n1", verdict: "culprit", code: "wrong-share" }] },
      ["node n1 is a culprit (wrong-share)"],
    ],
    [
      "report an unreachable NATS server once for all streams",
      { streams: [1, 2].map(() => ({ ...stream(1), away: ["nats-2"] })) },
      ["NATS server nats-2 is down or unreachable"],
    ],
    [
      "report that the next NATS server failure stops signing, if no server is spare",
      withSpareServers(0),
      ["NATS server nats-2 is down or unreachable: signing stops if one more server fails"],
    ],
    [
      "report nothing about the next failure, if a server is still spare",
      withSpareServers(1),
      ["NATS server nats-2 is down or unreachable"],
    ],
    [
      "report an unsealed node if another node is sealed, but not a node whose sealing is unknown",
      {
        nodes: [
          { ...node, isSealed: true },
          { ...node, node: "n2", isSealed: false },
          { ...node, node: "n3" },
        ],
      },
      [
        "node n2 is not sealed, although other nodes are: run thsm node seal there, and then refresh the keys (docs/operate/sealing.md)",
      ],
    ],
    ["do not mention sealing if no node is sealed", { nodes: [{ ...node, isSealed: false }] }, []],
    ["do not mention an old NATS server version", { server: "2.9.10" }, []],
  ];
  for (const [what, found, expected] of cases) {
    it(what, () => expect(warnings(found)).to.deep.equal(expected));
  }
});

describe("the notes of thsm status", () => {
  const notes = (server: string, ...versions: string[]): string[] =>
    notesOf({ server, nodes: versions.map((software) => ({ node: "n1", alive: true, software })) });

  it("mention an old NATS server, and nodes of different versions", () => {
    expect(notes("2.15.3", "0.2.0", "0.2.0")).to.deep.equal([]);
    expect(notes("2.9.10").join()).to.match(
      /^nats-server 2\.9\.10 has known vulnerabilities: upgrade to 2\./,
    );
    expect(notes("2.15.3", "0.3.0", "0.2.0")).to.deep.equal([
      "the nodes run different versions: 0.2.0, 0.3.0",
    ]);
  });
});

describe("a node's signing rate", () => {
  const beat = (ms: number, signed?: number): Heartbeat =>
    Object.assign(new Heartbeat(), { time: new Date(ms).toISOString(), signed });

  it("uses the node's own clock, and is unknown without a counter or two distinct heartbeats", () => {
    expect(sharesPerSecond(beat(0, 10), beat(2000, 110))).to.equal(50);
    expect(sharesPerSecond(beat(0, 10), beat(0, 10))).to.equal(undefined);
    expect(sharesPerSecond(beat(0), beat(2000))).to.equal(undefined);
  });
});
