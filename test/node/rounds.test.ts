/** @module What nodes tell each other before they sign together, on a bus that loses, repeats, reorders and forges. */
import { randomBytes } from "node:crypto";
import { setImmediate as nextTurn } from "node:timers/promises";
import { expect } from "chai";
import type { Msg, MsgHdrs, NatsConnection } from "nats";
import { RoundError } from "../../src/base/errors.js";
import { toBase64url, toHex } from "../../src/base/util/encoding.js";
import { silentLogger } from "../../src/base/log.js";
import { FairQuota } from "../../src/base/util/fair-quota.js";
import { IgnoredMessages } from "../../src/node/monitoring/ignored.js";
import { Rounds } from "../../src/node/signing/rounds.js";
import { signMessage } from "../../src/streams/wire/envelope.js";
import {
  verifyReceipt,
  formatReceipt,
  signRoundMessage,
  type SignedRoundMessage,
} from "../../src/streams/wire/rounds.js";
import { parseSubject } from "../../src/streams/wire/subjects.js";
import { rejection } from "../support/errors.js";
import { replacements } from "../support/replace.js";
import { messageHeaders } from "../../src/streams/connection/headers.js";
import { memoryCluster, type MemberName } from "./memory-cluster.js";
import { VirtualClock } from "../support/virtual-clock.js";

const { cluster, keys } = memoryCluster();
const names = ["n1", "n2", "n3"] as const;
const nodes = new Map(names.map((name, i) => [i + 1, name]));

interface Sent {
  readonly from: string;
  readonly to: string;
  readonly how: string;
  readonly data: Uint8Array;
  readonly headers: MsgHdrs;
  readonly subject: string;
}

/** Three nodes, and what happens to each message between them. */
class Bus {
  readonly rounds = new Map<string, Rounds>();
  readonly ignored = new Map<string, IgnoredMessages>();
  readonly sent: Sent[] = [];
  /** How often and in what form a message arrives. */
  way: (sent: Sent) => readonly Sent[] = (sent) => [sent];
  readonly #callbacks = new Map<string, (error: null, received: Msg) => void>();

  constructor() {
    for (const node of names) {
      const ignored = new IgnoredMessages(silentLogger);
      this.ignored.set(node, ignored);
      const connection = {
        subscribe: (_: string, { callback }: { callback: (error: null, one: Msg) => void }) =>
          this.#callbacks.set(node, callback),
        publish: (subject: string, data: Uint8Array, { headers }: { headers: MsgHdrs }) =>
          this.publish(subject, data, headers),
      } as unknown as NatsConnection;
      const boot = toBase64url(randomBytes(16));
      this.rounds.set(
        node,
        new Rounds({ node, boot, key: keys[node], cluster, connection, ignored }),
      );
    }
  }

  publish(subject: string, data: Uint8Array, headers: MsgHdrs): void {
    const parsed = parseSubject(subject);
    if (parsed.kind !== "round") throw new Error(`on ${subject}`);
    const { node: from, to, how } = parsed;
    const sent = { from, to, how, data, headers, subject };
    this.sent.push(sent);
    for (const one of this.way(sent)) this.deliver(one);
  }

  deliver({ to, subject, data, headers }: Sent): void {
    setImmediate(() => this.#callbacks.get(to)?.(null, { subject, data, headers } as Msg));
  }

  async exchange(
    node: string,
    request: string,
    words = [randomBytes(64)],
    enough = nodes.size,
  ): Promise<SignedRoundMessage[]> {
    const found = this.rounds.get(node);
    if (found === undefined) throw new Error(`no node ${node}`);
    const said = await found.exchange({ request, nodes, words, enough, leftMs: 20_000 });
    return said.flatMap((one) => one ?? []);
  }
}

const anyRequest = (): string => toHex(randomBytes(32));
const textsOf = (said: readonly SignedRoundMessage[]): string[] =>
  said.map(({ body }) => `${body.node} ${body.words.join()}`);

describe("the nodes' exchange of messages in a signing round", function () {
  this.timeout(30_000);
  let bus: Bus;
  const clock = new VirtualClock();
  const replace = replacements();
  beforeEach(() => {
    clock.install();
    bus = new Bus();
  });
  /** Time passes only when no message is in flight, so that nobody is late by chance. */
  const test = (title: string, body: () => Promise<void>): void =>
    void it(title, () => clock.run(body()));

  const all = async (request: string): Promise<void> => {
    const said = await Promise.all(names.map((node) => bus.exchange(node, request)));
    const [first = [], ...others] = said.map(textsOf);
    expect(first.map((text) => text.slice(0, 2))).to.deep.equal(names);
    for (const other of others) expect(other).to.deep.equal(first);
  };

  test("gives all nodes the same values, with one message from each node to each other node", async () => {
    await all(anyRequest());
    expect(bus.sent.map(({ from, to, how }) => `${from} ${to} ${how}`)).to.have.members([
      "n1 n2 say",
      "n1 n3 say",
      "n2 n1 say",
      "n2 n3 say",
      "n3 n1 say",
      "n3 n2 say",
    ]);
  });

  test("ignores a retired node, unless it is still handing over its keys", async () => {
    const n3 = cluster.find("node", "n3")!;
    replace.value(n3, "retired", true);
    replace.value(n3, "loginUntil", new Date(Date.now() + 3_600_000).toISOString());
    await all(anyRequest());
    replace.value(n3, "loginUntil", new Date(Date.now() - 1).toISOString());
    const request = anyRequest();
    const [heard] = await Promise.all(
      names.map((node) => bus.exchange(node, request, undefined, 2)),
    );
    expect(heard?.map(({ body }) => body.node)).to.deep.equal(["n1", "n2"]);
  });

  test("completes when round messages arrive twice, late, or before the request", async () => {
    const held: Sent[] = [];
    bus.way = (sent) => {
      held.unshift(sent);
      return [];
    };
    const request = anyRequest();
    const first = bus.exchange("n1", request);
    for (const one of held.splice(0)) bus.deliver(one);
    bus.way = (sent) => [sent, sent];
    const others = [bus.exchange("n3", request), bus.exchange("n2", request)];
    const said = (await Promise.all([first, ...others])).map(textsOf);
    expect(said[1]).to.deep.equal(said[0]);
    expect(said[2]).to.deep.equal(said[0]);
  });

  test("fetches a lost round message from another node, even if the sender does not answer", async () => {
    // n3 speaks to n1 alone, and answers no question of n2.
    bus.way = (sent) => (sent.from === "n3" && sent.to === "n2" ? [] : [sent]);
    await all(anyRequest());
    expect(
      bus.sent.some(({ from, to, how }) => from === "n2" && to === "n1" && how === "ask"),
    ).to.equal(true);
  });

  test("waits longer when the same nodes are asked again after one of them was late", async () => {
    // One late round does not change the timeout that many quick rounds have set.
    for (let i = 0; i < 64; i++) await all(anyRequest());
    const withLateNode = async (): Promise<string[]> => {
      const request = anyRequest();
      const late = new Promise((resolve) => {
        setTimeout(resolve, 1500);
      }).then(() => bus.exchange("n3", request));
      const ended = [bus.exchange("n1", request), bus.exchange("n2", request), late];
      const outcomes = await Promise.allSettled(ended);
      await nextTurn();
      return outcomes.map(({ status }) => status);
    };
    expect(await withLateNode()).to.deep.equal(["rejected", "rejected", "fulfilled"]);
    expect(await withLateNode()).to.deep.equal(["fulfilled", "fulfilled", "fulfilled"]);
  });

  test("fails if a required node sends nothing, and names that node", async () => {
    const request = anyRequest();
    const ended = ["n1", "n2"].map((node) => rejection(bus.exchange(node, request), RoundError));
    for (const { parties, message } of await Promise.all(ended)) {
      expect(parties).to.deep.equal([3]);
      expect(message).to.match(/^this node received no round message from n3 within \d+ ms$/);
    }
  });

  test("completes without a late node if the other nodes are enough", async () => {
    const request = anyRequest();
    const said = ["n1", "n2"].map((node) => bus.exchange(node, request, [randomBytes(64)], 2));
    for (const one of await Promise.all(said)) {
      expect(one.map(({ body }) => body.node)).to.deep.equal(["n1", "n2"]);
    }
  });

  test("adapts its timeout to the duration of recent rounds", async () => {
    for (let i = 0; i < 8; i++) await all(anyRequest());
    const startMs = clock.elapsedMs;
    await rejection(bus.exchange("n1", anyRequest()), RoundError);
    expect(clock.elapsedMs - startMs).to.be.within(200, 1500);
  });

  test("happens only once per request, so that no node sends two different round messages", async () => {
    const request = anyRequest();
    await all(request);
    const { parties } = await rejection(bus.exchange("n1", request), RoundError);
    expect(parties).to.deep.equal([]);
    const own = bus.sent.filter(({ from }) => from === "n1").map(({ data }) => toHex(data));
    expect(new Set(own)).to.have.property("size", 1);
  });

  test("resends round messages on request while a node may still wait for them, and then discards them", async () => {
    const [whole, broken] = [anyRequest(), anyRequest()];
    await all(whole);
    await Promise.all(["n1", "n2"].map((node) => bus.exchange(node, broken, undefined, 2)));
    const said = bus.sent.filter(({ from, to, how }) => `${from} ${to} ${how}` === "n2 n1 say");
    const saidMs = clock.elapsedMs;
    /** How many words n1 repeats, of either round, so much later. */
    const repeatedAfter = async (ms: number): Promise<number[]> => {
      clock.elapsedMs = saidMs + ms;
      bus.rounds.get("n1")?.forgetExpired();
      const counts = [];
      for (const one of said.slice(0, 2)) {
        const before = bus.sent.length;
        bus.deliver({ ...one, subject: "thsm.v1.round.n2.n1.ask" });
        await nextTurn();
        counts.push(bus.sent.length - before);
      }
      return counts;
    };
    expect(await repeatedAfter(2000)).to.deep.equal([2, 1]);
    expect(await repeatedAfter(6000)).to.deep.equal([0, 1]);
    expect((await rejection(bus.exchange("n1", whole), RoundError)).message).to.contain(
      "already started",
    );
  });

  test("ignores a round message that its named node has not signed, or that belongs to another request", async () => {
    const request = anyRequest();
    const say = (by: MemberName, node: string, about = request): void => {
      const words = [toBase64url(randomBytes(64))];
      const boot = "b".repeat(22);
      const { message } = signRoundMessage(keys[by], { node, boot, request: about, words });
      const headers = messageHeaders(message);
      const subject = "thsm.v1.round.n3.n1.say";
      bus.deliver({ from: "n3", to: "n1", how: "say", data: message.payload, headers, subject });
    };
    say("n3", "n2");
    say("alice", "alice");
    say("alice", "n2");
    say("n3", "n3", anyRequest());
    await all(request);
    expect(bus.ignored.get("n1")?.take()).to.deep.equal(["ERR_UNKNOWN_SENDER 3"]);
  });

  /** n2 sends words of `author` to n3. */
  const sendFromN2 = (author: MemberName, request: string, count: number, how = "say"): void => {
    const words = Array.from({ length: count }, () => "A".repeat(256));
    const { message } = signRoundMessage(keys[author], {
      node: author,
      boot: "b".repeat(22),
      request,
      words,
    });
    const [data, headers] = [message.payload, messageHeaders(message)];
    bus.deliver({
      from: "n2",
      to: "n3",
      how,
      data,
      headers,
      subject: `thsm.v1.round.n2.n3.${how}`,
    });
  };

  test("drops and counts a round message that another node replays", async () => {
    const request = anyRequest();
    sendFromN2("n1", request, 2);
    await nextTurn();
    await all(request);
    expect(bus.ignored.get("n3")?.take()).to.deep.equal(["ERR_INVALID_MESSAGE 1"]);
  });

  test("completes although the buffer for early round messages is full, and counts the dropped messages", async () => {
    replace.value(FairQuota.prototype, "take", () => false);
    sendFromN2("n2", anyRequest(), 1);
    await all(anyRequest());
    expect(bus.ignored.get("n3")?.take()).to.deep.equal(["ERR_RATE_LIMITED 1"]);
  });

  test("resends a lost message to one node although another node has asked for too many resends", async () => {
    const request = anyRequest();
    bus.way = (sent) => (sent.from === "n2" && sent.to === "n1" ? [] : [sent]);
    const ended = all(request);
    for (let i = 0; i < 101; i++) sendFromN2("n2", request, 1, "ask");
    await ended;
  });

  test("keeps a node's own round message when the node's process pauses for a minute", async () => {
    const request = anyRequest();
    const paused = bus.exchange("n1", request, undefined, 2);
    clock.elapsedMs += 60_000;
    bus.rounds.get("n1")?.forgetExpired();
    const others = ["n2", "n3"].map((node) => bus.exchange(node, request, undefined, 2));
    const [said] = await Promise.all([paused, ...others]);
    expect(said.map(({ body }) => body.node)).to.deep.equal(names);
  });

  test("ignores a round message with a non-canonical encoding, which could get an honest receiver blamed", async () => {
    const request = anyRequest();
    const words = [toBase64url(randomBytes(64))];
    // What `signRoundMessage` signs, in another order.
    const body = { words, request, boot: "b".repeat(22), node: "n3", version: 1 };
    const { payload: data, ...signed } = signMessage(keys.n3, "", "thsm.v1.round.n3", body);
    const headers = messageHeaders({ ...signed, payload: data });
    const subject = "thsm.v1.round.n3.n1.say";
    bus.deliver({ from: "n3", to: "n1", how: "say", data, headers, subject });
    const [said = []] = await Promise.all(names.map((node) => bus.exchange(node, request)));
    const proven = said.map((one) => verifyReceipt(cluster, one.body, formatReceipt(one)));
    expect(proven).to.deep.equal(said.map((one) => one.body.boot));
    expect(bus.ignored.get("n1")?.take()).to.deep.equal(["ERR_INVALID_SIGNATURE 1"]);
  });

  test("excludes a node that sends more or fewer values than the request has inputs", async () => {
    const request = anyRequest();
    const two = [randomBytes(64), randomBytes(64)];
    const wrong = rejection(bus.exchange("n3", request, two), RoundError);
    const right = ["n1", "n2"].map((node) => rejection(bus.exchange(node, request), RoundError));
    for (const { parties } of await Promise.all(right)) expect(parties).to.deep.equal([3]);
    expect((await wrong).parties).to.deep.equal([1, 2]);
  });
});
