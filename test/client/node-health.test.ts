/** @module When a node that does not answer is told of, and when something else stands still. */
import { expect } from "chai";
import type { Msg, NatsConnection, Subscription } from "nats";
import { NodeHealth } from "../../src/client/signing/node-health.js";
import { signMessage, type SignedMessage } from "../../src/streams/wire/envelope.js";
import { formatSubject } from "../../src/streams/wire/subjects.js";
import { examples } from "../streams/examples.js";
import { HistoryBuilder } from "../audit/history.js";
import { VirtualClock } from "../support/virtual-clock.js";
import { memoryCluster, type MemberName } from "../node/memory-cluster.js";
import { messageHeaders } from "../../src/streams/connection/headers.js";

const waitedMs = 3000;

describe("in a client's view, a node that does not answer signing requests", () => {
  const clock = new VirtualClock();
  let nowMs: number;
  let health: NodeHealth;
  const history = new HistoryBuilder();
  const { cluster } = history;
  let beat: (boot: string) => void;
  let beats = 0;
  const node = cluster.parties[0]?.name ?? "";

  beforeEach(() => {
    nowMs = 0;
    clock.install();
    const subscribe: NatsConnection["subscribe"] = (_, { callback } = {}) => {
      beat = (boot) => {
        const more = { node, boot: boot.repeat(22), time: new Date(++beats).toISOString() };
        const body = Object.assign({}, examples["beat"]?.body, more);
        const message = signMessage(
          history.identity(node),
          "",
          formatSubject({ kind: "beat", node }),
          body,
        );
        const headers = messageHeaders(message);
        void callback?.(null, { subject: message.subject, data: message.payload, headers } as Msg);
      };
      return { unsubscribe: () => undefined } as Subscription;
    };
    health = new NodeHealth(cluster, { subscribe }, () => nowMs);
  });
  afterEach(() => health.close());

  /** Asks again and again, and gives up each time; returns at which time it was told of. */
  function toldAfter(times: number, othersMs: number | undefined): number | undefined {
    for (let time = 1; time <= times; time++) {
      health.asked(node, 1);
      nowMs += waitedMs;
      if (health.stoppedWaiting(node, 1, waitedMs, othersMs)) return time;
    }
    return undefined;
  }

  it("is reported once, after 20 s of silence while other nodes answered", () => {
    expect(toldAfter(20, waitedMs)).to.equal(7);
    expect(toldAfter(20, waitedMs)).to.equal(undefined);
    health.answered(node, 1, 10);
    expect(toldAfter(20, waitedMs)).to.equal(7);
  });

  it("is not reported if no node answered, or the silence is recent", () => {
    expect(toldAfter(20, undefined)).to.equal(undefined);
    expect(toldAfter(20, 5)).to.equal(undefined);
    expect(health.isInTime(node)).to.equal(true);
  });

  it("is not reported while its consumer elects a new leader", () => {
    expect(toldAfter(5, waitedMs)).to.equal(undefined);
    health.answered(node, 1, 10);
    expect(toldAfter(5, waitedMs)).to.equal(undefined);
  });

  it("is not reported for requests from before its restart", () => {
    beat("A");
    expect(toldAfter(6, waitedMs)).to.equal(undefined);
    beat("B");
    expect(toldAfter(20, waitedMs)).to.equal(7);
  });

  it("counts as down if it has sent no heartbeat 2 s after another node's first heartbeat, but not at once", async () => {
    const [, other = ""] = cluster.parties.map(({ name }) => name);
    beat("A");
    expect(health.isAlive(other)).to.equal(true);
    await clock.advance(2000);
    expect(health.isAlive(other)).to.equal(false);
    expect(health.isAlive(node)).to.equal(true);
  });
});

describe("a client's tracking of the nodes' health", () => {
  const clock = new VirtualClock();
  const { cluster, keys } = memoryCluster();
  let health: NodeHealth;
  let send: (message: SignedMessage) => void;

  beforeEach(() => {
    clock.install();
    const subscribe: NatsConnection["subscribe"] = (_, { callback } = {}) => {
      send = (message) => {
        const { subject, payload: data } = message;
        void callback?.(null, { subject, data, headers: messageHeaders(message) } as Msg);
      };
      return { unsubscribe: () => undefined } as Subscription;
    };
    health = new NodeHealth(cluster, { subscribe });
  });
  afterEach(() => health.close());

  /** Checks twice a second of virtual time, for a minute. */
  async function soon(what: string, condition: () => boolean): Promise<void> {
    while (!condition()) {
      expect(clock.elapsedMs, what).to.be.below(60_000);
      await clock.advance(500);
    }
  }

  it("ranks nodes by liveness, honesty and speed, and ignores replayed heartbeats", async () => {
    const beatOf = (who: MemberName, more: object): SignedMessage => {
      const at = formatSubject({ kind: "beat", node: "n1" });
      return signMessage(keys[who], "", at, { ...examples["beat"]?.body, ...more });
    };
    const names = ["n1", "n2", "n3"];
    expect(names.every((name) => health.isAlive(name))).to.equal(true);
    send(beatOf("n2", {}));
    expect(health.isAlive("n3")).to.equal(true);
    send(beatOf("n1", { boot: "B".repeat(22), time: "2026-01-02T00:00:00.000Z" }));
    await soon("the beat", () => !health.isAlive("n2"));
    expect(health.rank(names)[0]).to.equal("n1");
    await soon("old beats help nobody", () => {
      send(beatOf("n1", { boot: "C".repeat(22), time: "2026-01-01T00:00:00.000Z" }));
      send(beatOf("n1", { boot: "B".repeat(22), time: "2026-01-03T00:00:00.000Z" }));
      return !health.isAlive("n1");
    });
    health.avoid("n1", true);
    expect(health.rank(names).at(-1)).to.equal("n1");
    for (let i = 0; i < 20; i++) {
      health.asked("n2", 1);
      health.stoppedWaiting("n2", 1, 2000, 2000);
      health.asked("n3", 1);
      health.answered("n3", 1, 20);
      health.contributed(20);
    }
    expect(health.rank(["n2", "n3"])).to.deep.equal(["n3", "n2"]);
    expect(health.responseTimeoutMs).to.equal(250);
    expect(health.rank(["unknown", "n3"])[0]).to.equal("n3");
  });

  it("accepts new heartbeats, but no old ones, from a node that restarts after its clock was ahead", async () => {
    const beatOf = (boot: string, aheadMs: number): SignedMessage => {
      const more = { boot: boot.repeat(22), time: new Date(Date.now() + aheadMs).toISOString() };
      const at = formatSubject({ kind: "beat", node: "n1" });
      return signMessage(keys.n1, "", at, { ...examples["beat"]?.body, ...more });
    };
    const ahead = beatOf("B", 300_000);
    send(ahead);
    await soon("its silence", () => !health.isAlive("n1"));
    const corrected = beatOf("C", 0);
    send(corrected);
    expect(health.isAlive("n1")).to.equal(true);
    await soon("its silence again", () => !health.isAlive("n1"));
    for (const replayed of [ahead, corrected]) send(replayed);
    expect(health.isAlive("n1")).to.equal(false);
  });

  it("accepts the heartbeats of a node that restarts after the node's and the client's clocks were set back", async () => {
    const beat = (boot: string): void => {
      const more = { boot: boot.repeat(22), time: new Date(Date.now()).toISOString() };
      const at = formatSubject({ kind: "beat", node: "n1" });
      send(signMessage(keys.n1, "", at, { ...examples["beat"]?.body, ...more }));
    };
    beat("B");
    // The virtual clock restores the real function.
    const now = Date.now;
    Date.now = () => now() - 7_200_000;
    await soon("its silence", () => !health.isAlive("n1"));
    beat("C");
    expect(health.isAlive("n1")).to.equal(true);
  });

  it("treats a deadline as passed only if both the client's clock and k nodes' heartbeats have reached it", async () => {
    const ends = new Date(Date.now() + 1000).toISOString();
    const beat = (node: MemberName): void => {
      const body = { ...examples["beat"]?.body, node, time: ends };
      send(signMessage(keys[node], "", formatSubject({ kind: "beat", node }), body));
    };
    beat("n1");
    expect(health.isPast(ends, 1), "before its own clock").to.equal(false);
    await clock.advance(2000);
    expect(health.isPast(ends, 2), "by the only node that it hears").to.equal(false);
    beat("n2");
    expect(health.isPast(ends, 2)).to.equal(true);
  });

  it("soon tries a slow node again, and then ranks the node by its new response time", async () => {
    const names = ["n1", "n2", "n3"];
    const quick = (node: string): void => {
      health.asked(node, 1);
      health.answered(node, 1, 20);
    };
    for (let i = 0; i < 30; i++) {
      health.asked("n1", 1);
      health.answered("n1", 1, 40);
      quick("n2");
      quick("n3");
    }
    expect(health.rank(names).at(-1)).to.equal("n1");
    await soon("it is asked as the others are", () => {
      quick("n2");
      quick("n3");
      const first = Array.from({ length: 100 }, () => health.rank(names)[0]);
      if (first.includes("n1")) quick("n1");
      return first.filter((name) => name === "n1").length > 10;
    });
  });

  it("gives a node that timed out a single trial request after a back-off", async () => {
    for (let i = 0; i < 8; i++) {
      health.asked("n3", 1);
      health.answered("n3", 1, 20);
      health.contributed(20);
    }
    health.asked("n2", 1);
    health.stoppedWaiting("n2", 1, 2000, 2000);
    const first = (): string | undefined => health.rank(["n2", "n3"])[0];
    expect(first()).to.equal("n3");
    await soon("it is tried", () => first() === "n2");
    health.asked("n2", 1);
    expect(first()).to.equal("n3");
  });
});
