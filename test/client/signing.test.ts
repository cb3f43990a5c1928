import { expect } from "chai";
import { QuorumError } from "../../src/base/errors.js";
import {
  connect,
  verifySignature,
  type HsmClient,
  type SigningSession,
} from "../../src/client/index.js";
import type { SignInput } from "../../src/client/api.js";
import { NodeHealth } from "../../src/client/signing/node-health.js";
import { fromBase64url, toBase64url } from "../../src/base/util/encoding.js";
import { readAuditEvent } from "../../src/streams/wire/open.js";
import { StreamReader } from "../../src/streams/access/read.js";
import type { SignRequest } from "../../src/streams/wire/requests.js";
import { streamNames } from "../../src/streams/wire/subjects.js";
import { startCluster, type TestCluster } from "../support/cluster.js";
import { eventually } from "../support/eventually.js";
import { failure } from "../support/errors.js";
import { activeKey, clearNodes, dealt, holdAnswers, ScriptedNode, spoil } from "./scripted-node.js";
import { replacements } from "../support/replace.js";
import { waitForSlowNodes } from "../support/patient-clients.js";

const hourMs = 3_600_000;

describe("a client that signs with a 3-of-5 key", () => {
  const replace = replacements();
  /** A client replaces a late node after this time. Unless a test shortens it, a slow machine makes no node late. */
  let responseTimeoutMs: number;
  let cluster: TestCluster;
  let nodes: ScriptedNode[];
  let client: HsmClient;
  let session: SigningSession;
  let keyId: string;
  let count = 0;

  before(async () => {
    cluster = await startCluster();
    keyId = await activeKey(cluster);
    nodes = await Promise.all([1, 2, 3, 4, 5].map((i) => new ScriptedNode(cluster, i).start()));
  });
  after(async () => {
    for (const node of nodes) node.stop();
    await cluster.stop();
  });
  beforeEach(async () => {
    responseTimeoutMs = hourMs;
    waitForSlowNodes(replace, () => responseTimeoutMs);
    for (const node of nodes) node.reset();
    await clearNodes(cluster);
    client = await connect({ configFile: await cluster.clientConfig("alice") });
    session = await client.openSession("zones", "test");
  });
  afterEach(async () => {
    await client.close();
  });

  const input = (): SignInput => {
    const data = Buffer.alloc(32);
    data.writeUInt32BE(++count);
    return { keyId, encoding: "pkcs1v15", hash: "sha256", data };
  };
  async function expectSigned(timeoutMs?: number): Promise<void> {
    const what = input();
    const signature = await session.sign(what, timeoutMs === undefined ? {} : { timeoutMs });
    const key = (await client.keys("zones")).find((one) => one.keyId === keyId);
    expect(key !== undefined && verifySignature(key, what, signature)).to.equal(true);
  }
  const nodeOf = (name: string): ScriptedNode => {
    const found = nodes.find((node) => node.name === name);
    if (found === undefined) throw new RangeError(name);
    return found;
  };
  const requests = (): SignRequest[] => nodes.flatMap(({ asked }) => asked);
  const untilAsked = (): Promise<unknown> => eventually("the request", () => requests().length > 0);
  /** The nodes whose answers a client has taken from now on. */
  function watchAnswers(): Set<string> {
    const heard = new Set<string>();
    const answered = Reflect.get(NodeHealth.prototype, "answered");
    replace.value(NodeHealth.prototype, "answered", function (this: NodeHealth, node, ...rest) {
      heard.add(node);
      answered.call(this, node, ...rest);
    });
    return heard;
  }
  /** Moves the monotonic clock past the deadline of a call that was given 100 s. */
  function reachDeadline(): void {
    const now = performance.now.bind(performance);
    replace.value(performance, "now", () => now() + 100_000);
  }
  /** What the client said last in its session. */
  async function lastEvent(): Promise<object | undefined> {
    const connection = await cluster.connect("alice");
    const subject = `thsm.v1.audit.client.alice.${session.id}`;
    const message = await new StreamReader(connection).last(streamNames.audit, subject);
    await connection.close();
    return message === undefined ? undefined : readAuditEvent(message);
  }

  it("asks three nodes, and returns a valid signature", async () => {
    await expectSigned();
    expect(nodes.flatMap(({ asked }) => asked)).to.have.lengthOf(3);
  });

  it("batches concurrent calls, and gives each its own signature", async () => {
    await Promise.all(Array.from({ length: 50 }, () => expectSigned()));
    const rids = new Set(nodes.flatMap(({ asked }) => asked.map(({ rid }) => rid)));
    expect(rids.size).to.be.below(20);
  });

  it("refuses a raw RSA input that is out of range, and signs the rest of the batch", async () => {
    const raw = await activeKey(cluster, undefined, ["raw"]);
    const sign = (byte: number): Promise<Uint8Array> =>
      session.sign(
        { keyId: raw, encoding: "raw", data: Buffer.alloc(128, byte) },
        { timeoutMs: 20_000 },
      );
    const bytes = Array.from({ length: 20 }, (_, i) => (i === 7 ? 0xff : i + 1));
    const ends = await Promise.allSettled(bytes.map(sign));
    const failed = ends.flatMap(({ status }, i) => (status === "rejected" ? [bytes[i]] : []));
    expect(failed).to.deep.equal([0xff]);
    await failure(sign(0xff), "ERR_INVALID_ARGUMENT");
  });

  it("refuses an empty input, and signs the rest of its batch", async () => {
    const opaque = await activeKey(cluster, undefined, ["pkcs1v15-opaque"]);
    const sign = (size: number): Promise<Uint8Array> =>
      session.sign(
        { keyId: opaque, encoding: "pkcs1v15-opaque", data: Buffer.alloc(size, 1) },
        { timeoutMs: 20_000 },
      );
    const others = [1, 2, 3, 4].map(sign);
    await failure(sign(0), "ERR_INVALID_ARGUMENT");
    await Promise.all(others);
  });

  it("signs with PSS, and refuses an invalid salt", async () => {
    const what = { ...input(), encoding: "pss" } as const;
    expect(await session.sign({ ...what, saltLength: 20 })).to.have.lengthOf(128);
    for (const saltLength of [-1, 95, 491, 1.5, Number.NaN, 1e9]) {
      await failure(session.sign({ ...what, saltLength }), "ERR_INVALID_ARGUMENT");
    }
  });

  it("signs with a long salt", async () => {
    const what = { ...input(), encoding: "pss", saltLength: 65 } as const;
    expect(await session.sign(what)).to.have.lengthOf(128);
  });

  it("asks another node if a node is silent, and asks the silent node last from then on", async () => {
    responseTimeoutMs = 500;
    nodeOf("n1").behaviour = "silent";
    nodeOf("n2").behaviour = "silent";
    for (let i = 0; i < 4; i++) await expectSigned(20_000);
    nodeOf("n1").asked.length = 0;
    for (let i = 0; i < 5; i++) await expectSigned(20_000);
    expect(nodeOf("n1").asked).to.have.lengthOf.below(3);
  }).timeout(120_000);

  it("times a call out at its deadline even if the clock is set back, so that other calls can proceed", async () => {
    responseTimeoutMs = 50;
    for (const node of nodes.slice(1)) node.behaviour = "silent";
    const heard = watchAnswers();
    const signature = session.sign(input(), { timeoutMs: 100_000 });
    // All attempts are acknowledged by then.
    const areAllAsked = (): boolean => nodes.every(({ asked }) => asked.length > 0);
    await eventually("the only answer", () => heard.has("n1") && areAllAsked());
    const { now } = Date;
    replace.value(Date, "now", () => now() - hourMs);
    reachDeadline();
    await failure(signature, "ERR_QUORUM_NOT_REACHED");
  });

  it("asks another node when a node refuses", async () => {
    nodeOf("n1").behaviour = { refuse: "ERR_INTERNAL" };
    nodeOf("n2").behaviour = { refuse: "ERR_REFUSED_BY_POLICY" };
    for (let i = 0; i < 4; i++) await expectSigned();
  });

  it("signs despite one faulty node among five, and identifies it", async () => {
    nodeOf("n3").behaviour = { lie: spoil };
    for (let i = 0; i < 6; i++) await expectSigned();
    await session.close();
    expect(nodeOf("n3").asked).to.have.lengthOf.below(3);
  });

  it("puts no more inputs into a request than the key's rate limit allows", async () => {
    const limited = await activeKey(cluster, undefined, undefined, {
      rateLimit: 2,
      ratePeriodSeconds: 1,
    });
    await eventually("the key", async () =>
      (await client.keys("zones")).some((one) => one.keyId === limited && one.state === "active"),
    );
    await Promise.all(
      Array.from({ length: 12 }, () => session.sign({ ...input(), keyId: limited })),
    );
    expect(Math.max(...requests().map(({ inputs }) => inputs.length))).to.equal(2);
  });

  it("signs with two misbehaving nodes among five", async () => {
    nodeOf("n1").behaviour = { lie: spoil };
    nodeOf("n4").behaviour = {
      lie: (shares) => shares.map(() => toBase64url(new Uint8Array(128))),
    };
    for (let i = 0; i < 4; i++) await expectSigned(20_000);
  });

  for (const [what, lie] of Object.entries({
    "0": () => new Uint8Array(128),
    "1": () => Uint8Array.from({ length: 128 }, (_, i) => (i === 127 ? 1 : 0)),
    N: () =>
      fromBase64url(
        Buffer.from(dealt.group.modulus.toString(16), "hex").toString("base64url"),
        "N",
      ),
    "N-1": () => Buffer.from((dealt.group.modulus - 1n).toString(16), "hex"),
    "a short number": () => new Uint8Array(127).fill(1),
  })) {
    it(`blames a node at once for a signature share of ${what}`, async () => {
      nodeOf("n2").behaviour = { lie: (shares) => shares.map(() => toBase64url(lie())) };
      nodeOf("n1").behaviour = { refuse: "ERR_INTERNAL" };
      nodeOf("n3").behaviour = { refuse: "ERR_INTERNAL" };
      const error = await failure(session.sign(input()), "ERR_QUORUM_NOT_REACHED");
      expect(error).to.be.instanceOf(QuorumError);
      const { answers } = error as QuorumError;
      expect(answers["n2"]).to.equal("wrong share");
    });
  }

  it("blames a node for too few shares, too many, or shares of another message", async () => {
    const lies = [
      (shares: string[]) => shares.slice(1).concat(shares, shares),
      (shares: string[]) => shares.toReversed(),
    ];
    for (const lie of lies) {
      nodeOf("n5").behaviour = { lie };
      await Promise.all([expectSigned(20_000), expectSigned(20_000), expectSigned(20_000)]);
    }
  });

  it("fails with the nodes' reason if all nodes refuse", async () => {
    for (const node of nodes) node.behaviour = { refuse: "ERR_REFUSED_BY_POLICY" };
    const error = await failure(
      session.sign(input(), { timeoutMs: hourMs }),
      "ERR_REFUSED_BY_POLICY",
    );
    expect(error.message).to.include("the test says no");
    await session.close();
  });

  it("fails at once if refusals and invalid shares leave no quorum", async () => {
    for (const name of ["n1", "n2"]) nodeOf(name).behaviour = { refuse: "ERR_REFUSED_BY_POLICY" };
    nodeOf("n3").behaviour = { lie: (shares) => shares.map(() => "AA") };
    const error = await failure(
      session.sign(input(), { timeoutMs: hourMs }),
      "ERR_QUORUM_NOT_REACHED",
    );
    expect((error as QuorumError).answers).to.include({
      n1: "ERR_REFUSED_BY_POLICY",
      n2: "ERR_REFUSED_BY_POLICY",
      n3: "wrong share",
    });
  });

  it("names the silent nodes if fewer than three answer", async () => {
    for (const name of ["n1", "n2", "n3"]) nodeOf(name).behaviour = "silent";
    responseTimeoutMs = 50;
    const heard = watchAnswers();
    const signature = session.sign(input(), { timeoutMs: 100_000 });
    const areAllAsked = (): boolean => nodes.every(({ asked }) => asked.length > 0);
    await eventually("the two answers", () => heard.size === 2 && areAllAsked());
    reachDeadline();
    const error = await failure(signature, "ERR_QUORUM_NOT_REACHED");
    const { answers } = error as QuorumError;
    expect(answers).to.have.all.keys("n1", "n2", "n3");
    expect(Object.values(answers)).to.deep.equal(["silent", "silent", "silent"]);
    expect(error.message).to.match(/^nodes n1, n2, n3 did not answer; signing needs 3 of 5 nodes/);
  });

  it("ignores answers to another request, for another key, or from a node that it did not ask", async () => {
    responseTimeoutMs = 250;
    const forgeries = [
      { request: "0".repeat(64) },
      { key: "f".repeat(32) },
      { party: 2 },
      { party: 31 },
      { epoch: 1 },
      { node: "n2" },
      { kind: "shares", shares: undefined },
    ];
    for (const forgery of forgeries) {
      nodeOf("n1").behaviour = { forge: (body) => ({ ...body, ...forgery }) };
      await expectSigned(20_000);
    }
  }).timeout(120_000);

  it("stops on the caller's AbortSignal, and leaks no listener", async () => {
    const release = holdAnswers(nodes);
    const abort = new AbortController();
    let listeners = 0;
    const { signal } = abort;
    const add = signal.addEventListener.bind(signal);
    const remove = signal.removeEventListener.bind(signal);
    signal.addEventListener = (...args: Parameters<typeof add>) => {
      listeners += 1;
      add(...args);
    };
    signal.removeEventListener = (...args: Parameters<typeof remove>) => {
      listeners -= 1;
      remove(...args);
    };
    const stopped = session.sign(input(), { signal });
    await untilAsked();
    abort.abort();
    await failure(stopped, "ERR_ABORTED");
    await failure(session.sign(input(), { signal }), "ERR_ABORTED");
    const kept = new AbortController();
    release();
    await session.sign(input(), { signal: kept.signal });
    expect(listeners).to.be.at.most(1);
  });

  it("sends stalled nodes no more concurrent requests from twenty sessions than from one", async () => {
    for (const node of nodes) node.behaviour = "silent";
    const sessions = await Promise.all(
      Array.from({ length: 20 }, () => client.openSession("zones", "many")),
    );
    const calls = sessions.flatMap((one) => Array.from({ length: 64 }, () => one.sign(input())));
    const ended = Promise.allSettled(calls);
    const firstTries = (): Set<string> =>
      new Set(requests().flatMap(({ attempt, rid }) => (attempt === 1 ? [rid] : [])));
    await eventually("the first requests", () => firstTries().size >= 4);
    responseTimeoutMs = 50;
    await eventually("other nodes are asked", () => requests().some(({ attempt }) => attempt > 1));
    expect(firstTries().size).to.equal(4);
    await client.close();
    const codes = (await ended).map((one) => one.status === "rejected" && one.reason.code);
    expect([...new Set(codes)]).to.deep.equal(["ERR_ABORTED"]);
  });

  it("keeps a call's short deadline although it is batched with a longer one", async () => {
    for (const node of nodes) node.behaviour = "silent";
    const narrow = await connect({ configFile: await cluster.clientConfig("bob", "window = 1") });
    const one = await narrow.openSession("zones", "test");
    const patient = one.sign(input(), { timeoutMs: hourMs });
    patient.catch(() => undefined);
    await untilAsked();
    await failure(one.sign(input(), { timeoutMs: 400 }), "ERR_DEADLINE");
    await narrow.close();
    await failure(patient, "ERR_ABORTED");
  });

  it("fails a queued call that times out with an error that names its own timeout, and never sends it to the nodes", async () => {
    const release = holdAnswers(nodes);
    const narrow = await connect({ configFile: await cluster.clientConfig("bob", "window = 1") });
    const one = await narrow.openSession("zones", "test");
    const first = one.sign(input(), { timeoutMs: 50_000 });
    await untilAsked();
    const times = [100, 100, 200, 100, 300];
    const late = times.map((timeoutMs) =>
      failure(one.sign(input(), { timeoutMs }), "ERR_DEADLINE"),
    );
    const signal = AbortSignal.timeout(100);
    await failure(one.sign(input(), { timeoutMs: 50_000, signal }), "ERR_ABORTED");
    const told = (await Promise.all(late)).map(({ message }) => message);
    expect(told).to.deep.equal(times.map((ms) => `no signature within ${ms} ms`));
    release();
    await first;
    await one.sign(input(), { timeoutMs: 50_000 });
    await narrow.close();
    const inputs = nodes.flatMap(({ asked }) => asked.flatMap((request) => request.inputs));
    expect(new Set(inputs).size).to.equal(2);
  });

  it("still signs a closing session's queued calls", async () => {
    const narrow = await connect({ configFile: await cluster.clientConfig("bob", "window = 1") });
    const one = await narrow.openSession("zones", "test");
    const release = holdAnswers(nodes);
    const first = one.sign(input());
    await untilAsked();
    const queued = one.sign(input());
    // A slow machine must not end the grace period.
    const startTimer = setTimeout;
    const withoutGrace = (callback: () => void, ms: number, ...rest: []): NodeJS.Timeout =>
      startTimer(callback, ms === 2000 ? hourMs : ms, ...rest);
    replace.value(globalThis, "setTimeout", withoutGrace as never);
    const closed = one.close();
    replace.value(globalThis, "setTimeout", startTimer);
    release();
    expect(await Promise.all([first, queued])).to.have.length(2);
    await closed;
    await narrow.close();
  });

  it("ends a session's pending signings before its closing event, and closes promptly", async () => {
    for (const node of nodes) node.behaviour = "silent";
    const signing = session.sign(input(), { timeoutMs: 20_000 });
    signing.catch(() => undefined);
    await untilAsked();
    await client.close();
    await failure(signing, "ERR_ABORTED");
    expect(await lastEvent()).to.include({ type: "session-closed" });
    await failure(session.sign(input()), "ERR_INVALID_ARGUMENT");
    await failure(client.keys("zones"), "ERR_ABORTED");
  });
});
