/** @module Which calls share a request, and when it is sent. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import { Call, CallMeasures } from "../../src/client/signing/call.js";
import { Lane } from "../../src/client/signing/lane.js";
import { Outage } from "../../src/client/signing/outage.js";
import { nameQueue, SigningQueue, type Sender } from "../../src/client/signing/queue.js";
import type { KeyUse, Outcome, Work } from "../../src/client/signing/work.js";
import { codeOf, HsmError, QuorumError } from "../../src/base/errors.js";
import type { KeyRecord } from "../../src/keys/key-record.js";
import { replacements } from "../support/replace.js";
import { VirtualClock } from "../support/virtual-clock.js";

/** One key's batch in a request, which the test answers. */
interface Part {
  readonly work: Work;
  readonly answer: () => void;
  readonly fail: (error: Error) => void;
}

interface CallTerms {
  readonly use?: KeyUse;
  readonly sender?: Sender;
  readonly bytes?: number;
  readonly preimage?: Uint8Array;
  readonly timeoutMs?: number;
}

const unsignable = 255;

function useOf(keyId: string, more: { proposal?: object; dealing?: object } = {}): KeyUse {
  const record = {
    keyId,
    proposal: { scheme: "prss", maxInputs: 256, ...more.proposal },
    dealing: { hash: keyId, requires: [], parties: ["n1", "n2"], ...more.dealing },
  };
  const requireSignable = (...all: Uint8Array[]): void => {
    if (all.some((one) => one[0] === unsignable)) throw new HsmError("ERR_INVALID_ARGUMENT", "no");
  };
  return { record, key: { requireSignable }, encoding: "ecdsa" } as unknown as KeyUse;
}

describe("the client's queue of signing calls", () => {
  const clock = new VirtualClock();
  const replace = replacements();
  const usualKey = useOf("k");
  let queue: SigningQueue;
  let usualSender: Sender;
  /** Each request's session and parts. */
  let requests: { readonly by: string; readonly parts: readonly Part[] }[];
  /** The parts that are not answered yet. */
  let open: (Part & { readonly by: string })[];
  /** The number of each call that was answered, or the code of its error. */
  let ends: (number | string)[];
  let calls: number;

  function start(window: number, batch: number, isLong = false, isLocal = !isLong): void {
    [requests, open, ends, calls] = [[], [], [], 0];
    queue = new SigningQueue({ window, batch }, { isLong, isLocal });
    usualSender = senderOf("a");
  }
  beforeEach(() => clock.install());

  function senderOf(by: string, more: Partial<Sender> = {}): Sender {
    const sign: Sender["sign"] = (works) => {
      const parts: Part[] = [];
      requests.push({ by, parts });
      return works.map((work) => {
        const { promise, resolve, reject } = Promise.withResolvers<Outcome>();
        const signatures = work.inputs.map(({ data }) => data);
        const outcome = { signatures } as unknown as Outcome;
        const part = { by, work, answer: () => resolve(outcome), fail: reject };
        parts.push(part);
        open.push(part);
        return promise;
      });
    };
    return { sign, openedBy: () => Promise.resolve(), outage: new Outage(), ...more };
  }

  /** Each call signs its own number, counted from 1. */
  function call(terms: CallTerms = {}, number: number = ++calls % unsignable): Call {
    const { use = usualKey, sender = usualSender, bytes = 32, timeoutMs = 3_600_000 } = terms;
    const late = (): HsmError => new HsmError("ERR_DEADLINE", "late");
    const context = { measures: new CallMeasures(), open: new Set<Call>(), late };
    const made = new Call(context, timeoutMs, undefined);
    const data = new Uint8Array(bytes).fill(number);
    queue.add(sender, use, { call: made, data, encoded: data, preimage: terms.preimage });
    made.result.then(
      ([signed = 0]) => ends.push(signed),
      (error: unknown) => ends.push(codeOf(error)),
    );
    return made;
  }

  /** Makes the calls in one turn of the event loop. */
  async function callTogether(count: number, terms: CallTerms = {}): Promise<void> {
    for (let i = 0; i < count; i++) call(terms);
    await clock.advance(0);
  }

  async function callOneByOne(count: number, pauseMs: number): Promise<void> {
    for (let i = 0; i < count; i++) {
      call();
      await clock.advance(pauseMs);
    }
  }

  /** Answers the oldest parts after a time. */
  async function answer(afterMs = 0, count = open.length): Promise<void> {
    await clock.advance(afterMs);
    for (const part of open.splice(0, count)) part.answer();
    await clock.advance(0);
  }

  /** Lets the queue learn the duration of a request, and forgets that request. */
  async function learn(meanMs: number): Promise<void> {
    await callTogether(1);
    await answer(meanMs);
    await clock.advance(1000);
    [requests, ends, calls] = [[], [], 0];
  }

  const sent = (): number[][] =>
    requests.map(({ parts }) =>
      parts.flatMap(({ work }) => work.inputs.map(({ data }) => data[0] ?? 0)),
    );
  const sizes = (): number[] => sent().map(({ length }) => length);

  describe("for one key", () => {
    it("batches simultaneous calls, and sends no more requests than the window allows", async () => {
      start(2, 3);
      await callTogether(9);
      expect(sent()).to.deep.equal([
        [1, 2, 3],
        [4, 5, 6],
      ]);
      await answer(10, 1);
      expect(sent()[2]).to.deep.equal([7, 8, 9]);
      await answer();
      expect(ends).to.deep.equal([1, 2, 3, 4, 5, 6, 7, 8, 9]);
    });

    it("uses as few requests as possible, and sends all of them at once", async () => {
      for (const [callers, expected] of [
        [8, [8]],
        [16, [16]],
        [30, [15, 15]],
        [46, [16, 16, 14]],
        [70, [16, 16, 16, 16]],
      ] as const) {
        start(4, 16);
        await learn(40);
        await callTogether(callers);
        expect(sizes()).to.deep.equal(expected);
      }
    });

    it("waits for hundreds of callers that return one by one, but not for a trickle of calls", async () => {
      for (const [pauseMs, count, first] of [
        [0.5, 200, 200],
        [30, 10, 7],
      ] as const) {
        start(4, 256);
        await learn(400);
        await callTogether(200);
        await answer(400);
        await callOneByOne(count, pauseMs);
        expect(sizes()).to.deep.equal([200, first]);
      }
    });

    it("splits only a group of more than 16 callers on separate machines", async () => {
      for (const [callers, expected] of [
        [16, [16]],
        [32, [16, 16]],
        [64, [32, 32]],
        [150, [50, 50, 50]],
      ] as const) {
        start(4, 64, false, false);
        await learn(40);
        await callTogether(callers);
        expect(sizes()).to.deep.equal(expected);
      }
    });

    it("signs faster on separate machines than with one request at a time", async () => {
      /** Works on one request at a time. The costs are those of P-256 in the benchmark. */
      function machine(requestMs: number, inputMs: number): (inputs: number) => Promise<void> {
        let last = Promise.resolve();
        return (inputs) => (last = last.then(() => sleep(requestMs + inputMs * inputs)));
      }
      async function countSignatures(callers: number, isLocal: boolean): Promise<number> {
        start(4, 64, false, isLocal);
        const [daemon, nodes] = [machine(2, 0.11), machine(3, 0.16)];
        const sign = async ({ inputs }: Work): Promise<Outcome> => {
          await daemon(inputs.length);
          await sleep(7);
          await nodes(inputs.length);
          await daemon(inputs.length);
          return { signatures: inputs.map(({ data }) => data) } as unknown as Outcome;
        };
        const sender = senderOf("a", { sign: (works) => works.map(sign) });
        let isOver = false;
        const callAgain = (): void => void (isOver || call({ sender }).result.then(callAgain));
        for (let i = 0; i < callers; i++) callAgain();
        await clock.advance(2000);
        isOver = true;
        const { length } = ends;
        await clock.advance(1000);
        return length;
      }
      for (const callers of [32, 64]) {
        const ratio =
          (await countSignatures(callers, false)) / (await countSignatures(callers, true));
        expect(ratio).to.be.above(1.25);
      }
    });

    it("keeps a batch within the key's policy, and makes it larger for a scheme with a round", () => {
      const limit = (use: KeyUse, key: object = {}): number =>
        new Lane({ ...use, key: { ...use.key, ...key } }, { window: 4, batch: 16 }, 0).maxInputs;
      const round = { needsRound: true, threshold: 3, parties: 5 };
      expect(limit(usualKey)).to.equal(16);
      expect(limit(usualKey, round)).to.equal(256);
      expect(limit(usualKey, { ...round, parties: 7 })).to.equal(128);
      const older = useOf("k", { proposal: { maxInputs: 64 } });
      expect(limit(older, round)).to.equal(64);
      // More would fill a node's queue with only a few keys.
      const large = { ...usualKey, key: { ...usualKey.key, ...round } };
      expect(new Lane(large, { window: 4, batch: 16 }, 0).minCapacity).to.equal(256);
      expect(limit(older, { ...round, parties: 7 })).to.equal(32);
      expect(limit(useOf("k", { proposal: { maxInputs: 5 } }), round)).to.equal(5);
      expect(limit(useOf("k", { proposal: { rateLimit: 3 } }), round)).to.equal(3);
      expect(limit(useOf("k", { dealing: { requires: ["guard"] } }), round)).to.equal(1);
    });

    it("never delays one caller, or the second of two", async () => {
      start(4, 16);
      await learn(40);
      for (let i = 1; i <= 3; i++) {
        await callTogether(1);
        expect(requests).to.have.length(i);
        await answer(40);
      }
      await callOneByOne(2, 0);
      expect(sizes()).to.deep.equal([1, 1, 1, 1, 1]);
    });

    it("lets further callers wait for the request in flight, and for the next calls of its callers", async () => {
      start(4, 16);
      await learn(40);
      await callTogether(5);
      await callOneByOne(3, 5);
      await answer(25);
      await callOneByOne(4, 1);
      expect(sizes()).to.deep.equal([5]);
      await callTogether(1);
      expect(sizes()).to.deep.equal([5, 8]);
    });

    it("waits longer for returning callers if requests are larger", async () => {
      start(4, 256);
      await callTogether(256);
      await answer(60);
      await callOneByOne(256, 0.1);
      expect(sizes()).to.deep.equal([256, 256]);
    });

    it("stops waiting for callers that never return", async () => {
      start(4, 16);
      await callTogether(8);
      await answer(40);
      await callTogether(3);
      await clock.advance(19);
      expect(sizes()).to.deep.equal([8]);
      await clock.advance(1);
      expect(sizes()).to.deep.equal([8, 3]);
    });

    it("waits only once for a request that hangs", async () => {
      start(4, 16);
      await learn(40);
      await callTogether(3);
      open.shift();
      await callTogether(2);
      await clock.advance(79);
      expect(sizes()).to.deep.equal([3]);
      await clock.advance(1);
      await answer(40);
      await callTogether(2);
      expect(sizes()).to.deep.equal([3, 2, 2]);
    });

    it("omits calls that were cancelled", async () => {
      start(1, 8);
      await callTogether(1);
      const cancelled = call();
      call();
      cancelled.fail(new Error("cancelled"));
      await answer();
      expect(sent()).to.deep.equal([[1], [3]]);
    });

    it("counts preimages towards the size of a request", async () => {
      start(1, 8);
      await callTogether(3, { preimage: new Uint8Array(5000) });
      expect(sent()).to.deep.equal([[1, 2]]);
    });

    it("keeps batches within the request size limit, sends a larger input alone, and delays no full batch", async () => {
      start(4, 8);
      await learn(40);
      for (const bytes of [7000, 4000, 2000, 60_000, 1]) call({ bytes });
      await clock.advance(0);
      expect(sent()).to.deep.equal([[1, 2], [3], [4]]);
      await clock.advance(80);
      expect(sent()[3]).to.deep.equal([5]);
    });

    it("still uses over 70 % of its capacity for calls that meet their deadlines under tenfold overload", async () => {
      const [servedMs, timeoutMs, batch, rounds] = [20, 200, 4, 100];
      start(1, batch);
      let inTime = 0;
      const sign = async ({ inputs }: Work): Promise<Outcome> => {
        await sleep(servedMs);
        return { signatures: inputs.map(({ data }) => data) } as unknown as Outcome;
      };
      const sender = senderOf("a", { sign: (works) => works.map(sign) });
      for (let round = 0; round < rounds; round++) {
        for (let i = 0; i < 10 * batch; i++) {
          const { result, deadlineMs } = call({ sender, timeoutMs });
          result.then(
            () => (inTime += Date.now() <= deadlineMs ? 1 : 0),
            () => undefined,
          );
        }
        await clock.advance(servedMs);
      }
      expect(inTime).to.be.above(0.7 * rounds * batch);
    });

    it("sends a call with little time left if the batch has room for it", async () => {
      start(4, 16);
      await learn(40);
      call({ timeoutMs: 100 });
      for (let round = 0; round < 8; round++) {
        await callTogether(3);
        await answer(40);
      }
      expect(ends.slice(0, 4)).to.deep.equal([1, 2, 3, 4]);
    });

    it("fails only the call whose input cannot be signed", async () => {
      start(1, 4);
      for (const number of [1, unsignable, 3]) call({}, number);
      await clock.advance(0);
      await answer();
      expect(ends).to.deep.equal(["ERR_INVALID_ARGUMENT", 1, 3]);
    });

    it("fails all calls of a failed request, and continues with later calls", async () => {
      start(1, 2);
      await callTogether(3);
      open.shift()?.fail(new HsmError("ERR_BROKER", "no"));
      await clock.advance(0);
      await answer();
      expect(ends).to.deep.equal(["ERR_BROKER", "ERR_BROKER", 3]);
    });

    it("fails a call that got no signature", async () => {
      start(1, 2);
      const outcome = { signatures: [Uint8Array.of(1)] } as unknown as Outcome;
      await callTogether(2, { sender: senderOf("a", { sign: () => [Promise.resolve(outcome)] }) });
      expect(ends).to.deep.equal([1, "ERR_INTERNAL"]);
    });

    it("tells the session's circuit breaker of each outcome", async () => {
      start(1, 1);
      await callTogether(2);
      await clock.advance(120_000);
      open.shift()?.fail(new QuorumError({}, "two nodes are silent"));
      await clock.advance(0);
      const begin = (): void => usualSender.outage.begin();
      begin();
      expect(begin).to.throw(QuorumError);
      await answer();
      expect(begin).not.to.throw();
    });

    for (const [own, leftMs, reported] of [
      ["ERR_BROKER_UNREACHABLE", 5, "ERR_QUORUM_NOT_REACHED"],
      ["ERR_EXPIRED", 5, "ERR_QUORUM_NOT_REACHED"],
      ["ERR_BROKER_UNREACHABLE", 5000, "ERR_BROKER_UNREACHABLE"],
      ["ERR_REFUSED_BY_POLICY", 5, "ERR_REFUSED_BY_POLICY"],
    ] as const) {
      it(`fails a call with ${reported} if its own request fails with ${own}, ${leftMs} ms after an earlier request found no quorum`, async () => {
        start(1, 1);
        for (const timeoutMs of [2000, 2000 + leftMs]) call({ timeoutMs });
        await clock.advance(2000);
        open.shift()?.fail(new QuorumError({}, "two nodes are silent"));
        await clock.advance(leftMs);
        open.shift()?.fail(new HsmError(own, "its own"));
        await clock.advance(0);
        expect(ends).to.deep.equal(["ERR_QUORUM_NOT_REACHED", reported]);
      });
    }
  });

  describe("on a high-latency link", () => {
    it("does not queue callers behind earlier requests, up to four times the usual window", async () => {
      start(2, 16, true);
      await callOneByOne(9, 16);
      expect(sent()).to.deep.equal([[1], [2], [3], [4], [5], [6], [7], [8]]);
    });

    it("does not queue callers either if the key's policy allows only one input in a request", async () => {
      start(4, 16, true);
      await callTogether(16, { use: useOf("k", { proposal: { maxInputs: 1 } }) });
      expect(requests).to.have.length(16);
    });

    it("combines a session's first calls into few requests", async () => {
      start(4, 64, true);
      await callOneByOne(64, 0.5);
      await clock.advance(10);
      expect(sent().flat()).to.have.length(64);
      expect(requests.length).to.be.within(7, 8);
    });

    it("keeps requests full, although callers return one by one", async () => {
      start(4, 16, true);
      await callTogether(64);
      await answer(400);
      await callOneByOne(64, 0.25);
      expect(sizes()).to.deep.equal(Array.from({ length: 8 }, () => 16));
    });
  });

  describe("for several keys", () => {
    const keysSent = (): string =>
      requests.map(({ parts }) => parts.map(({ work }) => work.record.keyId).join("")).join(" ");

    /** Makes the calls in one turn, and lets every wait for other keys pass. */
    async function requestsFor(
      ...all: (string | (CallTerms & { count?: number }))[]
    ): Promise<string> {
      start(4, 16);
      for (const terms of all) {
        if (typeof terms === "string") for (const name of terms) call({ use: useOf(name) });
        else for (let i = 0; i < (terms.count ?? 1); i++) call(terms);
      }
      await clock.advance(10);
      return keysSent();
    }

    it("merges simultaneous calls into requests of up to 16 keys", async () => {
      expect(await requestsFor("abcdefg")).to.equal("abcdefg");
      expect(await requestsFor("abcdefghijklmnopqrst")).to.equal("abcdefghijklmnop qrst");
    });

    it("separates calls that cannot share a request", async () => {
      const use = useOf("x");
      for (const odd of [
        { use, timeoutMs: 1000 },
        { use, sender: senderOf("b") },
        { use: useOf("x", { dealing: { requires: ["guard"] } }) },
        { use, count: 9 },
        { use, bytes: 4000 },
      ]) {
        expect((await requestsFor("ab", odd, "c")).split(" ")).to.have.members(["abc", "x"]);
      }
      expect(await requestsFor("ab", { use: { ...useOf("a"), hash: "sha256" } })).to.equal("ab a");
      const halves = ["a", "b", "c"].map((name) => ({ use: useOf(name), count: 8 }));
      expect(await requestsFor(...halves)).to.equal("ab c");
    });

    it("is another queue if the scheme, the nodes or the quorum differ", () => {
      const records: KeyRecord[] = [
        useOf("a"),
        useOf("b", { proposal: { scheme: "shoup" } }),
        useOf("c", { dealing: { parties: ["n1", "n3"] } }),
        useOf("d", { dealing: { holders: [1] } }),
        useOf("e", { dealing: { threshold: 1 } }),
      ].map(({ record }) => record);
      expect(new Set(records.map(nameQueue)).size).to.equal(records.length);
      expect(nameQueue(useOf("f").record)).to.equal(nameQueue(useOf("a").record));
    });

    it("sends two keys' calls at once, and lets further keys wait for each other for at most 10 ms", async () => {
      start(4, 16);
      await learn(500);
      for (const name of "abcde") await callTogether(1, { use: useOf(name) });
      await clock.advance(9);
      expect(keysSent()).to.equal("a b cd");
      await clock.advance(1);
      expect(keysSent()).to.equal("a b cd e");
    });

    it("does not let a stuck or refused key block the others", async () => {
      start(1, 1);
      await callTogether(3, { use: useOf("s") });
      open.shift();
      for (const name of "arb") call({ use: useOf(name) });
      await clock.advance(0);
      open.splice(1, 1)[0]?.fail(new HsmError("ERR_RATE_LIMITED", "refused"));
      await answer();
      expect(keysSent()).to.equal("s arb");
      expect(ends).to.have.members([4, "ERR_RATE_LIMITED", 6]);
    });

    it("fails the calls of every key if the request cannot be signed with the identity key", async () => {
      start(4, 16);
      const sign = (): never => {
        throw new HsmError("ERR_NOT_LOGGED_IN", "locked");
      };
      const sender = senderOf("a", { sign });
      for (const name of "ab") call({ sender, use: useOf(name) });
      await clock.advance(0);
      expect(ends).to.deep.equal(["ERR_NOT_LOGGED_IN", "ERR_NOT_LOGGED_IN"]);
    });

    it("does not look at every key for each call, and forgets idle keys", async () => {
      start(4, 16);
      const original = Object.getOwnPropertyDescriptor(Lane.prototype, "isBusy");
      const seen = new Set<Lane>();
      replace.getter(Lane.prototype, "isBusy", function (this: Lane) {
        seen.add(this);
        return original?.get?.call(this) === true;
      });
      for (let i = 0; i < 500; i++) call({ use: useOf(`key ${i}`) });
      expect(seen.size).to.equal(0);
      await answer(10, 500);
      await clock.advance(50);
      await callTogether(1);
      seen.clear();
      await answer();
      expect(seen.size).to.equal(1);
    });
  });

  describe("for several sessions that sign with one key", () => {
    beforeEach(() => start(2, 2));

    function openSession(by: string, more: Partial<Sender> = {}, use = usualKey): Call[] {
      const sender = senderOf(by, more);
      return Array.from({ length: 100 }, () => call({ sender, use }));
    }

    /** Ends so many requests, the oldest first, and says whose they were. */
    async function serve(count: number, eachMs: number, error?: Error): Promise<string> {
      let served = "";
      for (let i = 0; i < count; i++) {
        await clock.advance(eachMs);
        const next = open.shift();
        served += next?.by ?? "-";
        if (error === undefined) next?.answer();
        else next?.fail(error);
        await clock.advance(0);
      }
      return served;
    }

    it("lets the sessions take turns when nodes are slow, and send no more in total than one session would", async () => {
      for (const name of "abc") openSession(name);
      expect(await serve(30, 2000)).to.equal("abc".repeat(10));
      expect(open).to.have.length(2);
    });

    it("lets the encodings of one session take turns too", async () => {
      await callTogether(100);
      await callTogether(100, { use: { ...usualKey, encoding: "other" } });
      await serve(8, 2000);
      expect(requests.filter(({ parts }) => parts[0]?.work.encoding === "other")).to.have.length(4);
    });

    it("gives a single call its turn, although another encoding always has a full batch", async () => {
      start(4, 16);
      await callTogether(250);
      await callTogether(1, { use: { ...usualKey, encoding: "other" } });
      await serve(2, 2000);
      expect(requests.map(({ parts }) => parts[0]?.work.encoding)).to.include("other");
    });

    it("keeps a session's turn for this key while it signs with another key", async () => {
      openSession("b");
      await clock.advance(0);
      await callTogether(1);
      const other = useOf("other");
      let served = "";
      for (let i = 0; i < 6; i++) {
        await callTogether(1, { use: other });
        const at = open.findIndex(({ work }) => work.key === other.key);
        open.splice(at, 1)[0]?.answer();
        served += await serve(1, 2000);
      }
      expect(served).to.contain("a");
    });

    it("keeps as many signatures in flight as were completed in the last second", async () => {
      for (const name of "abcdefghij") openSession(name);
      await serve(30, 110);
      expect(open).to.have.length(10);
      await serve(10, 2000);
      expect(open).to.have.length(2);
    });

    it("keeps no more than a second of the nodes' work in flight if several keys are overloaded", async () => {
      for (const use of ["w", "x", "y", "z"].map((name) => useOf(name)))
        for (const name of "abcdefghij") openSession(name, {}, use);
      await serve(200, 55);
      // The nodes answer 19 requests in a second.
      expect(open.length).to.be.within(8, 25);
    });

    it("continues after failed signatures, without changing its estimate of the nodes' capacity", async () => {
      for (const name of "abc") openSession(name);
      expect(await serve(12, 1, new Error("no"))).not.to.contain("-");
      expect(open).to.have.length(2);
    });

    it("does not wait for a session whose opening event is not yet stored", async () => {
      openSession("a", { openedBy: () => new Promise(() => undefined) });
      openSession("b");
      expect(await serve(6, 2000)).to.equal("ababbb");
      expect(ends).to.have.length(8);
    });

    it("skips a session whose callers have cancelled", async () => {
      openSession("a");
      await clock.advance(0);
      const cancelled = openSession("b");
      openSession("c");
      for (const one of cancelled) one.fail(new Error("cancelled"));
      expect(await serve(4, 2000)).to.equal("aaac");
    });
  });
});
