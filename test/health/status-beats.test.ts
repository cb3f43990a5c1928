/** @module For how long `thsm status` listens, and what it makes of beats that come again. */
import { expect } from "chai";
import type { Msg, NatsConnection, Subscription } from "nats";
import { listen, statusFromHeartbeats } from "../../src/health/cluster/heartbeats.js";
import { signMessage } from "../../src/streams/wire/envelope.js";
import { formatSubject, statusProbeSubject } from "../../src/streams/wire/subjects.js";
import { HistoryBuilder } from "../audit/history.js";
import { settled, VirtualClock } from "../support/virtual-clock.js";
import { messageHeaders } from "../../src/streams/connection/headers.js";

describe("collecting heartbeats for thsm status", () => {
  const clock = new VirtualClock();
  beforeEach(() => clock.install());
  const history = new HistoryBuilder();
  const { cluster } = history;
  const nodes = cluster.parties.map(({ name }) => name);
  const [one = ""] = nodes;

  function begin(isQuick: boolean, role: "operator" | "auditor" = "operator") {
    const published: string[] = [];
    let deliver: (message: Msg) => void;
    const subscribe: NatsConnection["subscribe"] = (_, { callback } = {}) => {
      deliver = (message) => void callback?.(null, message);
      return {} as Subscription;
    };
    const publish = (subject: string): void => void published.push(subject);
    const connection = { subscribe, publish } as NatsConnection;
    const { heard, settled: end } = listen({ cluster, connection, role }, isQuick);
    const hasEnded = settled(end);
    /** Of a node that makes ten shares a second. */
    const beat = (node: string, seconds: number, boot = "a"): void => {
      const numbers = { beat: Math.floor(seconds), queued: 0, activeKeys: 1, signed: 10 * seconds };
      const time = new Date(1000 * seconds).toISOString();
      const body = { version: 1, node, boot: boot.repeat(22), ...numbers, time };
      const subject = formatSubject({ kind: "beat", node });
      const message = signMessage(history.identity(node), "", subject, body);
      deliver({ subject, data: message.payload, headers: messageHeaders(message) } as Msg);
    };
    return {
      published,
      beat,
      answer: (node: string, boot = "a") => [4, 5.5].forEach((at) => beat(node, at, boot)),
      endsSoon: () => clock.advance(200).then(hasEnded),
      said: () => statusFromHeartbeats(heard.get(one) ?? expect.fail("not heard")),
    };
  }

  it("ends soon after the last node has answered, and measures signing rates", async () => {
    const { published, answer, endsSoon, said } = begin(true);
    expect(published).to.deep.equal([statusProbeSubject]);
    for (const node of nodes.slice(1)) answer(node);
    expect(await endsSoon()).to.equal(false);
    answer(one);
    expect(await endsSoon()).to.equal(true);
    expect(said()).to.include({ beat: 5, sharesPerSecond: 10 });
  });

  it("also probes for a thorough status, which then listens for one heartbeat period", async () => {
    const { published, answer, endsSoon } = begin(false);
    expect(published).to.deep.equal([statusProbeSubject]);
    for (const node of nodes) answer(node);
    await clock.advance(800);
    expect([await endsSoon(), await endsSoon()]).to.deep.equal([false, true]);
  });

  it("does not mistake a delayed heartbeat for a wrong clock", async () => {
    const { beat, said } = begin(false);
    beat(one, 4);
    const { clockMs } = said();
    await clock.advance(2400);
    beat(one, 5);
    expect(said()).to.include({ beat: 5, clockMs });
  });

  it("keeps listening if a clone of a node answers last, and reports the clone", async () => {
    const { answer, beat, endsSoon, said } = begin(true);
    for (const node of nodes) answer(node);
    answer(one, "b");
    expect(await endsSoon()).to.equal(false);
    beat(one, 6);
    expect(said().isTwice).to.equal(true);
  });

  it("reports a clone whose heartbeats coincide with the node's", () => {
    const { beat, said } = begin(false);
    beat(one, 4);
    beat(one, 4, "b");
    beat(one, 5, "b");
    beat(one, 5);
    expect(said().isTwice).to.equal(true);
  });

  it("does not count a heartbeat from an earlier boot as evidence of a clone", () => {
    const { beat, said } = begin(false);
    beat(one, 4);
    beat(one, 6, "b");
    beat(one, 7, "b");
    beat(one, 5);
    expect(said().isTwice).to.equal(undefined);
  });

  it("is neither shortened nor prolonged by another member's heartbeat request", async () => {
    const { published, answer, beat, endsSoon, said } = begin(true, "auditor");
    for (const node of nodes) answer(node);
    beat(one, 4);
    expect(await endsSoon()).to.equal(false);
    expect(said()).to.include({ signed: 55, sharesPerSecond: 10 });
    expect(published).to.deep.equal([]);
  });
});
