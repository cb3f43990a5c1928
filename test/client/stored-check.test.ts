import { expect } from "chai";
import type { Charge } from "../../src/client/blame/blame-book.js";
import { StoredCheck } from "../../src/client/blame/stored-check.js";
import type { Answer } from "../../src/client/signing/collector.js";
import { Slots, type Slot } from "../../src/client/signing/slots.js";
import { silentLogger } from "../../src/base/log.js";
import {
  assembleMessage,
  signMessage,
  type StoredMessage,
} from "../../src/streams/wire/envelope.js";
import { examples } from "../streams/examples.js";
import { memoryCluster, type MemberName } from "../node/memory-cluster.js";
import { replacements } from "../support/replace.js";
import { VirtualClock } from "../support/virtual-clock.js";
import { fixedRandom } from "../support/keys.js";

const { cluster, keys } = memoryCluster();
const secondMs = 1000;
const perSecond = 16;
const timeOf = (ms: number): string => new Date(ms).toISOString();
const signature = `ed25519 ${"ab".repeat(8)} ${"A".repeat(86)}`;

describe("the client's check that the signature shares it used are in the audit log", () => {
  const replace = replacements();
  const clock = new VirtualClock();
  let nowMs: number;
  let check: StoredCheck;
  /** Subject → what the stream has there. */
  let stored: Map<string, StoredMessage>;
  let looked: string[];
  let said: string[];
  let count: number;
  /** Asked for the how many-th time: does a server answer that lags, and has nothing of this minute? */
  let isLagging: (asked: number) => boolean;

  beforeEach(() => {
    [nowMs, looked, count, said, stored] = [secondMs, [], 0, [], new Map()];
    isLagging = () => false;
    clock.install();
    // The check samples at random, and one test needs a particular share to be left out.
    const random = fixedRandom("stored check");
    replace.value(Math, "random", () => Buffer.from(random(4)).readUInt32BE() / 2 ** 32);
    const reader = {
      isClosed: false,
      lastEntry: async (_: string, subject: string) => {
        looked.push(subject);
        const message = isLagging(looked.length) ? undefined : stored.get(subject);
        return await Promise.resolve(message && { message, seq: message.seq });
      },
    };
    const say = ({ node, code }: Charge, verdict: string): void =>
      void said.push(`${node} ${verdict} ${code}`);
    const book = {
      charge: (charge: Charge): void => say(charge, charge.verdict),
      withdraw: (charge: Charge): boolean => {
        say(charge, "withdrawn");
        return true;
      },
    };
    check = new StoredCheck(cluster, reader, book, silentLogger, () => nowMs);
  });
  afterEach(() => check.close());

  /** Of the next share in the node's chain, signed now. */
  const bodyOf = (node: string, signedMs = nowMs, n = ++count): Answer["body"] =>
    ({ ...examples["shares"]?.body, node, n, time: timeOf(signedMs) }) as Answer["body"];

  /** A share of a node that answers who has the seat now. */
  function useAt(seat: Slot, node: string, afterMs = secondMs): StoredMessage {
    const body = bodyOf(node);
    const subject = `thsm.v1.share.${node}.alice.session.${seat.number}`;
    const message = assembleMessage("THSM_SHARE", subject, Buffer.from(`${count}`), signature);
    check.watch({ body, hash: message.hash, message }, message, seat);
    nowMs += afterMs;
    return { ...message, seq: count, time: body.time };
  }

  /** Shares of a node that are used in a second. */
  function use(node: string, many: number): StoredMessage[] {
    const used = Array.from({ length: many }, () => {
      const body = bodyOf(node);
      const subject = `thsm.v1.share.${node}.alice.session.${count}`;
      const message = assembleMessage("THSM_SHARE", subject, Buffer.from(subject), signature);
      check.watch({ body, hash: message.hash, message }, message);
      return { ...message, seq: count, time: body.time };
    });
    nowMs += secondMs;
    return used;
  }
  const store = (messages: readonly StoredMessage[]): void => {
    for (const one of messages) stored.set(one.subject, one);
  };
  const areLookedAt = (wanted: readonly StoredMessage[]): boolean =>
    wanted.every(({ subject }) => looked.includes(subject));
  /** Lets time pass, and then the check look once. */
  const pass = async (seconds: number): Promise<void> => {
    nowMs += seconds * secondMs;
    await clock.advance(250);
  };
  /** Lets time pass until it has come. */
  const later = async (what: string, come: () => boolean): Promise<void> => {
    for (let i = 0; i < 100 && !come(); i++) await pass(5);
    expect(come(), what).to.equal(true);
  };
  /** The stream stores one share of the node in each second. */
  const serve = async (node: string, seconds: number): Promise<void> => {
    for (let i = 0; i < seconds; i++) {
      store(use(node, 1));
      await pass(0);
    }
  };
  /** The stream stores nothing, and its followers answer reads. */
  const outage = async (seconds: number): Promise<void> => {
    for (let i = 0; i < seconds; i++) await pass(1);
  };
  const storeAndLook = async (messages: readonly StoredMessage[]): Promise<void> => {
    store(messages);
    await clock.run(check.settle(secondMs));
  };

  it("checks every share while the signing rate is low", async () => {
    for (let second = 0; second < 20; second++) await storeAndLook(use("n1", perSecond));
    expect(looked).to.have.lengthOf(20 * perSecond);
  });

  it("checks a share that is used after an idle time", async () => {
    for (let burst = 1; burst <= 2; burst++) {
      store(use("n1", 1));
      await outage(5);
      expect(looked).to.have.lengthOf(burst);
    }
  });

  it("checks only a sample of the shares while the signing rate is high", async () => {
    await storeAndLook(use("n1", 1000));
    looked.length = 0;
    for (let second = 0; second < 20; second++) await storeAndLook(use("n1", 1000));
    expect(looked.length / 20).to.be.within(0.7 * perSecond, 1.3 * perSecond);
    expect(said).to.deep.equal([]);
    await storeAndLook(use("n1", perSecond));
    looked.length = 0;
    await storeAndLook(use("n1", perSecond));
    expect(looked, "few again").to.have.lengthOf(perSecond);
  });

  it("keeps suspecting a node until all of the node's used shares are stored", async () => {
    await storeAndLook(use("n1", 4 * perSecond));
    const missing = use("n3", 40);
    store(use("n1", perSecond));
    await later("the charge", () => said.length > 0);
    expect(new Set(said)).to.deep.equal(new Set(["n3 suspect not-stored"]));
    await later("those that were spared", () => areLookedAt(missing));
    const [last, ...others] = missing.toReversed();
    if (last === undefined) throw new Error("none");
    store(others);
    looked.length = 0;
    await later("the others", () => areLookedAt(others));
    looked.length = 0;
    await later("the one", () => areLookedAt([last]));
    expect(said).to.not.include("n3 withdrawn not-stored");
    store([last]);
    await later("the end", () => said.includes("n3 withdrawn not-stored"));
  });

  for (const isEvicted of [true, false]) {
    const title = isEvicted
      ? "suspects no node whose share was evicted with the signature's other shares"
      : "suspects a node whose share is missing beside the signature's other shares";
    it(title, async () => {
      const sibling = use("n1", 1);
      store(sibling);
      await pass(1);
      if (isEvicted) stored.clear();
      const subject = "thsm.v1.share.n3.alice.session.rid";
      const message = assembleMessage("THSM_SHARE", subject, Buffer.from(subject), signature);
      const subjects = [subject, sibling[0]!.subject];
      check.watch(
        { body: bodyOf("n3"), hash: message.hash, message },
        message,
        undefined,
        subjects,
      );
      await serve("n3", 5);
      for (let i = 0; i < 70; i++) await pass(10);
      expect(said).to.deep.equal(isEvicted ? [] : ["n3 suspect not-stored"]);
    });
  }

  it("delays suspecting a node that may be cut off from NATS, until a later share of that node is stored", async () => {
    use("n3", 1);
    store(use("n1", 1));
    for (const seconds of [2, 4, 8, 16]) await pass(seconds);
    expect(said).to.deep.equal([]);
    store(use("n3", 1));
    await later("the charge", () => said.length > 0);
    expect(said).to.deep.equal(["n3 suspect not-stored"]);
  });

  it("frees a NATS subject for reuse only once its share is found, and does not mistake that older share for a later missing one", async () => {
    const seats = new Slots();
    const take = (): Slot => {
      const seat = seats.take();
      if (seat === undefined) throw new Error("no seat");
      return seat;
    };
    const first = take();
    const stored1 = useAt(first, "n3");
    first.leave();
    expect(take().number, "taken").to.equal(1);
    await storeAndLook([stored1]);
    const again = take();
    expect(again.number, "free again").to.equal(0);
    const missing = useAt(again, "n3");
    store([useAt(take(), "n3")]);
    await later("the charge", () => said.length > 0);
    expect(said).to.deep.equal(["n3 suspect not-stored"]);
    store([missing]);
    await later("the end", () => said.includes("n3 withdrawn not-stored"));
    again.leave();
    expect(take().number).to.equal(0);
  });

  /** An answer in the name of n3 at seat 0. */
  function answer(by: MemberName, n: number, signedMs = nowMs): Answer {
    const body = bodyOf("n3", signedMs, n);
    const subject = `thsm.v1.share.n3.${body.client}.${body.session}.0`;
    const message = signMessage(keys[by], "THSM_SHARE", subject, body);
    return { body, hash: message.hash, message };
  }

  for (const [what, signer, n, expected] of [
    [
      "suspects a node if the share's reused NATS subject holds only an earlier answer that the client has not seen",
      "n3",
      6,
      ["n3 suspect not-stored"],
    ],
    [
      "does not suspect a node if the share's reused NATS subject already holds a later answer",
      "n3",
      8,
      [],
    ],
    [
      "does not suspect a node if the share's reused NATS subject holds a forged earlier answer",
      "n2",
      6,
      [],
    ],
  ] as const) {
    it(what, async () => {
      store([{ ...answer(signer, n).message, seq: ++count, time: timeOf(nowMs - secondMs) }]);
      const used = answer("n3", 7);
      check.watch(used, used.message, new Slots().take());
      count = 10;
      await serve("n3", 20);
      expect(said).to.deep.equal(expected);
    });
  }

  it("withdraws a suspicion once the missing share is stored, although an earlier unchecked share's NATS subject was reused", async () => {
    const seats = new Slots();
    const useNext = (afterMs: number): StoredMessage => {
      const seat = seats.take();
      if (seat === undefined) throw new Error("no seat");
      const used = useAt(seat, "n3", afterMs);
      seat.leave();
      return used;
    };
    // After a second with so many nearly none is looked for.
    await storeAndLook(use("n3", 1000));
    const many = Array.from({ length: 10 }, () => useNext(0));
    const spared = many.at(-1);
    nowMs += 10 * secondMs;
    const next = useNext(secondMs);
    expect(next.subject, "at the same seat").to.equal(spared?.subject);
    await storeAndLook([...many, next]);
    const missing = useNext(secondMs);
    store(use("n3", 1));
    await later("the charge", () => said.length > 0);
    await later(
      "the one that was spared",
      () => looked.filter((one) => one === next.subject).length > 1,
    );
    store([missing]);
    await later("the end", () => said.includes("n3 withdrawn not-stored"));
    expect(said).to.deep.equal(["n3 suspect not-stored", "n3 withdrawn not-stored"]);
  });

  for (const [what, node, seconds] of [
    ["stores its other shares", "n3", 8],
    ["stores nothing while others do", "n1", 64],
  ] as const) {
    it(`suspects a node that ${what} within ${seconds} s`, async () => {
      use("n3", 1);
      await serve(node, seconds - 1);
      expect(said).to.deep.equal(["n3 suspect not-stored"]);
    });
  }

  describe("with an honest node whose share is delayed", () => {
    const expectFound = async (delayed: readonly StoredMessage[]): Promise<void> => {
      store(delayed);
      looked.length = 0;
      await later("the delayed share", () => areLookedAt(delayed));
      expect(said).to.deep.equal([]);
    };

    for (const node of ["n3", "n1"] as const) {
      it(`does not suspect the node if the client later uses a share of ${node} that was stored before the delayed share`, async () => {
        const body = bodyOf(node);
        const message = signMessage(keys[node], "THSM_SHARE", `thsm.v1.share.${node}.a.b.0`, body);
        store([{ ...message, seq: count, time: body.time }]);
        const delayed = use("n3", 1);
        check.watch({ body, hash: message.hash, message }, message);
        for (let i = 0; i < 50; i++) await pass(10);
        await expectFound(delayed);
      });

      it(`does not suspect the node if newer shares of ${node} are stored only in short breaks between outages`, async () => {
        const delayed = use("n3", 1);
        for (const seconds of [6, 30, 30, 12]) {
          await serve(node, 1);
          await outage(seconds);
        }
        await expectFound(delayed);
      });
    }

    it("does not suspect the node if 20 of its newer shares are stored at once just before an outage", async () => {
      const delayed = use("n3", 1);
      const backlog = Array.from({ length: 20 }, () => use("n3", 1)).flat();
      store(backlog.map((one) => Object.assign(one, { time: timeOf(nowMs) })));
      await outage(45);
      await expectFound(delayed);
    });

    it("does not suspect the node if the share is still missing 12 s after a 19 s outage", async () => {
      const delayed = use("n3", 1);
      await serve("n3", 1);
      await outage(19);
      await serve("n3", 12);
      await expectFound(delayed);
    });

    it("does not shorten the delayed share's time limit when the client closes", async () => {
      const delayed = use("n3", 1);
      await serve("n3", 1);
      const settled = check.settle(2 * secondMs);
      for (let i = 0; i < 8; i++) await pass(0.25);
      await clock.run(settled);
      await expectFound(delayed);
    });

    for (const aheadMs of [0, 8000]) {
      it(`does not suspect the node if its retry of an earlier answer hides the share on the same subject, with its clock ${aheadMs} ms ahead`, async () => {
        const earlier = answer("n3", 1, nowMs + aheadMs);
        nowMs += secondMs;
        const used = answer("n3", 2, nowMs + aheadMs);
        check.watch(used, used.message, new Slots().take());
        count = 2;
        // The stream has stored `used`, and then the node's next try of `earlier`.
        store([{ ...earlier.message, seq: ++count, time: timeOf(nowMs + 500) }]);
        for (let i = 0; i < 20; i++) {
          const body = bodyOf("n3", nowMs + aheadMs);
          const message = signMessage(keys.n3, "THSM_SHARE", `thsm.v1.share.n3.a.b.${i}`, body);
          check.watch({ body, hash: message.hash, message }, message);
          store([{ ...message, seq: count, time: timeOf(nowMs) }]);
          await pass(1);
        }
        expect(looked).to.include(used.message.subject);
        expect(said).to.deep.equal([]);
      });
    }
  });

  it("does not suspect the node if a lagging NATS server repeatedly reports a stored share as missing", async () => {
    const [older] = use("n3", 1);
    const [newer] = use("n3", 1);
    if (older === undefined || newer === undefined) throw new Error("none");
    store([older, newer]);
    // Whoever asks for the older one at first meets the server that lags, and then it is any's turn.
    let misses = 0;
    let isAnswered = false;
    isLagging = (asked) => {
      const isOlder = looked.at(-1) === older.subject;
      const lags = (isOlder && misses++ < 8) || asked % 3 === 0;
      isAnswered ||= isOlder && !lags;
      return lags;
    };
    await later("the older one", () => misses >= 8);
    await later("an answer", () => isAnswered);
    for (let i = 0; i < 3; i++) await pass(64);
    expect(said).to.deep.equal([]);
  });
});
