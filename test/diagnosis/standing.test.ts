import { expect } from "chai";
import { healthOf, type Facts, type StreamCopies } from "../../src/diagnosis/cluster/health.js";
import { copiesOf } from "../../src/diagnosis/cluster/streams.js";

const node = (name: string, changes: object = {}): Facts["nodes"][number] =>
  Object.assign({ node: name, alive: true, refuses: false }, changes);
const nodes = ["n1", "n2", "n3"].map((name) => node(name));
const greet = (index: number, absence?: string): Facts["greetings"][number] => ({
  server: `nats://host${index}:4222`,
  ...(absence === undefined ? { name: `s${index}`, version: "2.15.3" } : { absence }),
});
const greetings = [1, 2, 3].map((index) => greet(index));
const replica = (name: string, changes: object = {}): StreamCopies["replicas"][number] =>
  Object.assign({ name, current: true, offline: false, silentMs: 10 }, changes);
const copies = (changes: object = {}): StreamCopies =>
  Object.assign(
    {
      stream: "THSM_REQ",
      isMissing: false,
      isLed: true,
      leader: "s1",
      replicas: [replica("s2"), replica("s3")],
      isFull: false,
    },
    changes,
  );
const key = { threshold: 2, holders: ["n1", "n2", "n3"] };
const well: Facts = { nodes, greetings, isConnected: true, keys: [key], streams: [copies()] };

const threeNodes = "nodes: 3 of 3 work, 1 may fail";
const threeServers = "NATS servers: 3 of 3 work, 1 may fail";
const twoServers = "NATS servers: 2 of 3 work, none may fail";
const unled = { isLed: false, leader: undefined, replicas: [] };

describe("the one-line summary of a cluster's health", () => {
  const cases: [what: string, facts: Partial<Facts>, summary: string][] = [
    ["healthy", {}, `SIGNING WORKS; ${threeNodes}; ${threeServers}`],
    [
      "says that signing works to a client that cannot inspect the streams",
      { streams: undefined },
      `SIGNING WORKS; ${threeNodes}; ${threeServers}`,
    ],
    [
      "is correct if one node is down and exactly k remain",
      { nodes: [...nodes.slice(1), node("n1", { alive: false })] },
      `SIGNING WORKS; nodes: 2 of 3 work, none may fail, away: n1; ${threeServers}`,
    ],
    [
      "is correct with too few nodes, as one refuses",
      { nodes: [node("n1", { alive: false }), node("n2", { refuses: true }), node("n3")] },
      `NO SIGNING; nodes: 1 of 3 work, 2 needed, away: n1, refusing: n2; ${threeServers}`,
    ],
    [
      "is correct with a node whose disk is full",
      { nodes: [...nodes.slice(1), node("n1", { isFull: true })] },
      `SIGNING WORKS; nodes: 2 of 3 work, none may fail, disk full: n1; ${threeServers}`,
    ],
    [
      "is correct with nodes that are hours behind, merely busy, or down for hours",
      {
        nodes: [
          node("n1", { lag: 2_500_000 }),
          node("n2", { lag: 5000 }),
          node("n3", { lag: 2_500_000, alive: false }),
        ],
      },
      `NO SIGNING; nodes: 1 of 3 work, 2 needed, away: n3, behind: n1; ${threeServers}`,
    ],
    [
      "is correct if a key has too few nodes because one node has no share",
      {
        nodes: [...nodes.slice(1), node("n1", { alive: false })],
        keys: [key, { threshold: 2, holders: ["n1", "n2"] }],
      },
      `SIGNING WORKS WITH 1 OF 2 KEYS; nodes: 2 of 3 work, 2 needed, away: n1; ${threeServers}`,
    ],
    [
      "is correct with no key yet",
      { keys: [] },
      `SIGNING WORKS; nodes: 3 of 3 work; ${threeServers}`,
    ],
    [
      "is correct with one server dead",
      { greetings: [...greetings.slice(0, 2), greet(3, "refused")] },
      `SIGNING WORKS; ${threeNodes}; ${twoServers}, away: s3`,
    ],
    [
      "is correct if the last NATS server has no leader and lists itself as silent",
      {
        greetings: [greet(1), greet(2, "refused"), greet(3, "refused")],
        streams: [
          copies({
            leader: undefined,
            replicas: ["s1", "s2", "s3"].map((name) =>
              replica(name, { current: false, silentMs: 60_000 }),
            ),
          }),
        ],
      },
      `NO SIGNING; ${threeNodes}; NATS servers: 1 of 3 work, 2 needed, away: s2 s3`,
    ],
    [
      "is correct with a server that only catches up",
      { streams: [copies({ replicas: [replica("s2"), replica("s3", { current: false })] })] },
      `SIGNING WORKS; ${threeNodes}; ${twoServers}, behind: s3`,
    ],
    [
      "is correct with a server whose disk is full",
      {
        streams: [
          copies({ replicas: [replica("s2"), replica("s3", { current: false, silentMs: 9000 })] }),
        ],
      },
      `SIGNING WORKS; ${threeNodes}; ${twoServers}, storing nothing, as after a full disk: s3`,
    ],
    [
      "is correct with a server that has disabled JetStream, before a leader misses it",
      { greetings: [greet(1), greet(2), { ...greet(3), hasJetStream: false }] },
      `SIGNING WORKS; ${threeNodes}; ${twoServers}, storing nothing, as after a full disk: s3`,
    ],
    [
      "is correct if the only NATS server's disk is full",
      { greetings: [greet(1)], streams: [copies({ replicas: [] })], isUnheard: true },
      `NO SIGNING; ${threeNodes}; NATS servers: 0 of 1 work, 1 needed, storing nothing, as after a full disk: s1`,
    ],
    [
      "is correct for a client if the only NATS server's disk is full",
      { greetings: [greet(1)], streams: undefined, isUnheard: true },
      `NO SIGNING; ${threeNodes}; NATS servers: 0 of 1 work, 1 needed, storing nothing, as after a full disk: host1:4222`,
    ],
    [
      "is correct with two servers dead",
      { greetings: [greet(1), greet(2, "refused"), greet(3, "refused")], streams: [copies(unled)] },
      `NO SIGNING; ${threeNodes}; NATS servers: 1 of 3 work, 2 needed, away: host2:4222 host3:4222, without a leader: THSM_REQ`,
    ],
    [
      "is correct if two servers are dead and the leader has not noticed yet",
      { greetings: [greet(1), greet(2, "refused"), greet(3, "refused")] },
      `NO SIGNING; ${threeNodes}; NATS servers: 1 of 3 work, 2 needed, away: s2 s3`,
    ],
    [
      "never provisioned",
      { streams: [copies({ ...unled, isMissing: true })], keys: undefined },
      `NO SIGNING; nodes: 3 of 3 work; ${threeServers}, without the streams: THSM_REQ`,
    ],
    [
      "is correct with a full stream",
      { streams: [copies({ isFull: true })] },
      `NO SIGNING; ${threeNodes}; ${threeServers}, full: THSM_REQ`,
    ],
    [
      "is correct with a full THSM_AUDIT, in which results are recorded",
      { streams: [copies({ stream: "THSM_AUDIT", isFull: true })] },
      `NO SIGNING; ${threeNodes}; ${threeServers}, full: THSM_AUDIT`,
    ],
    [
      "is correct if THSM_SHARE is missing, and a node would not report its backlog",
      { streams: [copies({ ...unled, stream: "THSM_SHARE", isMissing: true })] },
      `NO SIGNING; ${threeNodes}; ${threeServers}, without the streams: THSM_SHARE`,
    ],
    [
      "is correct if THSM_SHARE is missing, and the nodes still answer",
      {
        streams: [copies({ ...unled, stream: "THSM_SHARE", isMissing: true })],
        areBacklogsKnown: true,
      },
      `SIGNING WORKS; ${threeNodes}; ${threeServers}, without the streams: THSM_SHARE`,
    ],
    [
      "is correct with all servers dead",
      {
        greetings: greetings.map((_, index) => greet(index, "refused")),
        isConnected: false,
        streams: undefined,
      },
      "NO SIGNING; nodes: state of all 3 unknown; NATS servers: 0 of 3 work, 2 needed, away: host0:4222 host1:4222 host2:4222",
    ],
    [
      "is correct with keys that could not be read, although every stream answers",
      { keys: undefined },
      `CANNOT SEE WHETHER SIGNING WORKS; nodes: 3 of 3 work; ${threeServers}`,
    ],
    [
      "is correct with a server without JetStream that no stream lists",
      { greetings: [{ ...greet(1), hasJetStream: false }], streams: [copies(unled)] },
      `NO SIGNING; ${threeNodes}; NATS servers: 0 of 1 work, 1 needed, storing nothing, as after a full disk: host1:4222, without a leader: THSM_REQ`,
    ],
    [
      "is correct for a member whose NATS login is refused",
      { isConnected: false, keys: undefined, streams: undefined },
      `CANNOT SEE WHETHER SIGNING WORKS; nodes: state of all 3 unknown; ${threeServers}`,
    ],
  ];
  for (const [what, facts, summary] of cases) {
    it(what, () => expect(healthOf({ ...well, ...facts }).summary).to.equal(summary));
  }
});

describe("a stream replica that NATS reports as not up to date", () => {
  function isCurrent(changes: object, stream = "THSM_REQ"): boolean | undefined {
    const peer = { name: "s2", current: false, offline: false, active: 5e6, lag: 2, ...changes };
    const info = { cluster: { leader: "s1", replicas: [peer] } };
    return copiesOf({ stream, isLed: true, info } as never, []).replicas[0]?.current;
  }

  it("counts as healthy if it lacks only entries that are in transit", () => {
    expect(isCurrent({})).to.equal(true);
  });

  it("counts as unhealthy if it lacks any key event", () => {
    expect(isCurrent({}, "THSM_KEY")).to.equal(false);
  });

  it("counts as unhealthy if it is catching up, is silent, or has never answered", () => {
    for (const changes of [{ lag: 5000 }, { active: 4e9 }, { active: 0 }, { offline: true }])
      expect(isCurrent(changes), JSON.stringify(changes)).to.equal(false);
  });
});
