/** @module What a node concludes from the state of its streams, its consumers and its own progress. */
import type { ConsumerInfo, StreamInfo } from "@nats-io/jetstream";
import { expect } from "chai";
import type { NatsConnection } from "nats";
import { PathWatch, type PathAnswers } from "../../src/node/monitoring/path-watch.js";
import {
  developmentLimits,
  streamSettings,
  dealConsumer,
} from "../../src/streams/layout/settings.js";
import { readFaults } from "../../src/streams/wire/finding.js";

function stream(name: string, config: object = {}, more: object = {}): StreamInfo {
  const declared = streamSettings(developmentLimits, 1).find((one) => one.name === name);
  return {
    config: { ...declared, sealed: false, max_msgs: -1, max_age: 0, ...config },
    state: { messages: 7, last_seq: 7, bytes: 7000 },
    ...more,
  } as StreamInfo;
}

function consumer(): ConsumerInfo {
  return { config: dealConsumer("n1"), num_pending: 0, num_ack_pending: 0 } as ConsumerInfo;
}

describe("a node's self-check that it can receive and answer signing requests", () => {
  const idle = { isWaiting: false, done: 0 };
  const requests = (config: object, more?: object): Partial<PathAnswers> => ({
    requests: stream("THSM_REQ", config, more),
  });

  it("does not crash on a malformed reply from NATS", async () => {
    let asked = 0;
    const request = () => {
      asked++;
      return Promise.resolve({ data: Buffer.from('{"state":{}}') });
    };
    const watch = new PathWatch({
      node: "n1",
      connection: { request, options: {} } as unknown as NatsConnection,
      requests: () => ({ newest: 7, isPolling: false }),
      threads: () => idle,
      journal: () => idle,
    });
    await watch.check();
    expect([asked, watch.faults]).to.deep.equal([5, []]);
  });

  function begin() {
    const node = { newest: 7, isPolling: false, threads: idle, journal: idle };
    let now = 0;
    const watch = new PathWatch({
      node: "n1",
      connection: {} as NatsConnection,
      requests: () => node,
      threads: () => node.threads,
      journal: () => node.journal,
      monotonic: () => now,
    });
    /** The faults after another ten seconds. */
    const look = (changes: Partial<PathAnswers> = {}): string => {
      now += 10_000;
      const streams = { requests: stream("THSM_REQ"), keys: stream("THSM_KEY") };
      watch.judge({ ...streams, deals: consumer(), ...changes });
      return watch.faults.map(({ code, stops, text }) => `${code} ${stops} ${text}`).join("\n");
    };
    return { node, look, watch, wait: (ms: number) => (now += ms) };
  }

  const silent = { name: "s2", current: false, offline: false, active: 6e9 };
  const cases: [string, Partial<PathAnswers>, RegExp][] = [
    ["nothing if all is well", {}, /^$/],
    ["nothing if NATS does not answer", { requests: undefined, deals: undefined }, /^$/],
    ["a deleted stream", { requests: "absent" }, /^stream-missing signing .*$/],
    ["a stream without room for a request", requests({ max_bytes: 7600 }), /^stream-full signing/],
    ["a limit on the number of messages", requests({ max_msgs: 7 }), /^stream-full signing/],
    ["a sealed stream", requests({ sealed: true }), /^stream-misconfigured signing .*is sealed/],
    [
      "one request per subject",
      requests({ max_msgs_per_subject: 1 }),
      /^stream-misconfigured signing/,
    ],
    ["other subjects", requests({ subjects: ["x"] }), /^stream-misconfigured signing/],
    ["a tiny message size", requests({ max_msg_size: 100 }), /^stream-misconfigured signing/],
    [
      "a stream that discards keys",
      { keys: stream("THSM_KEY", { discard: "old" }) },
      /^stream-misconfigured nothing/,
    ],
    ["a silent replica", requests({}, { cluster: { replicas: [silent] } }), /^server-away .* s2 /],
    ["a missing consumer for key shares", { deals: "absent" }, /^consumer-missing .*THSM_DEAL/],
  ];
  for (const [what, answers, expected] of cases) {
    it(`detects ${what}`, () => expect(begin().look(answers)).to.match(expected));
  }

  it("reports stored requests that do not reach the node, but no fault if the node is merely behind", () => {
    const { node, look } = begin();
    node.newest = 3;
    expect(look()).to.equal("");
    node.newest = 4;
    expect(look()).to.equal("");
    expect(look()).to.match(/^node-stalled signing requests in THSM_REQ do not reach it/);
    node.newest = 7;
    expect(look()).to.equal("");
  });

  it("is paused only while the node is healthy and idle", () => {
    const { node, look, watch, wait } = begin();
    const rests = (change: () => unknown): boolean => {
      [node.newest, node.journal] = [7, idle];
      look();
      change();
      return watch.mayRest;
    };
    expect(rests(() => wait(10_000))).to.equal(true);
    expect(rests(() => wait(15_000))).to.equal(false);
    expect(rests(() => (node.newest = 8))).to.equal(false);
    expect(rests(() => (node.journal = { isWaiting: true, done: 0 }))).to.equal(false);
    expect(rests(() => look({ requests: undefined }))).to.equal(false);
    expect(rests(() => look({ deals: "absent" }))).to.equal(false);
  });

  it("reports that the node gets requests only by polling, as a fault that does not stop signing", () => {
    const { node, look } = begin();
    expect(look()).to.equal("");
    node.isPolling = true;
    expect(look()).to.match(/^consumer-missing nothing .* polls THSM_REQ/);
  });

  for (const stage of ["threads", "journal"] as const) {
    it(`finds work that is stuck in the ${stage}`, () => {
      const { node, look } = begin();
      node[stage] = { isWaiting: true, done: 1 };
      expect(look()).to.equal("");
      expect(look()).to.match(new RegExp(`^node-stalled signing .*${stage}`));
    });
  }

  it("reports faults in a form that readers accept even if the fault code is new to them", () => {
    const fault = { code: "node-fault", stops: "signing", text: "a b" };
    expect(
      readFaults({ findings: [{ ...fault, code: "of-a-later-release", cause: "new" }] }),
    ).to.deep.equal([fault]);
  });
});
