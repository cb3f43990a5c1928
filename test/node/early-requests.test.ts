/** @module Requests that reach a node before its consumer delivers them. */
import { expect } from "chai";
import { EarlyRequests, maxAhead } from "../../src/node/signing/early-requests.js";
import type { Delivery } from "../../src/streams/consume.js";
import type { StoredMessage } from "../../src/streams/envelope.js";

const stored = (seq: number, hash = `hash ${seq}`): StoredMessage =>
  ({ seq, hash }) as StoredMessage;

describe("a republished request", () => {
  let handled: Delivery[];
  let acked: number[];
  let early: EarlyRequests;
  beforeEach(() => {
    [handled, acked] = [[], []];
    early = new EarlyRequests({ after: 10, handle: (one) => handled.push(one), now: Date.now });
  });
  const numbers = (): number[] => handled.map(({ message }) => message.seq);
  const deliver = (message: StoredMessage): void =>
    early.deliver({ message, ack: () => acked.push(message.seq), retry: () => undefined });

  it("is handled once, and acknowledged to the consumer only when its answer is stored", async () => {
    early.start(stored(11));
    early.start(stored(11));
    deliver(stored(11));
    early.start(stored(11));
    await new Promise(setImmediate);
    expect(acked).to.deep.equal([]);
    handled[0]?.ack();
    await new Promise(setImmediate);
    expect([numbers(), acked]).to.deep.equal([[11], [11]]);
  });

  it("is handled again after a failure", async () => {
    early.start(stored(11));
    handled[0]?.retry(0);
    deliver(stored(11));
    await new Promise(setImmediate);
    expect([numbers(), acked]).to.deep.equal([[11, 11], []]);
  });

  it("hides neither a lost request nor another one with its number", () => {
    early.start(stored(12));
    deliver(stored(11));
    deliver(stored(12, "other"));
    expect(numbers()).to.deep.equal([12, 11, 12]);
  });

  it("is left to the consumer if it is old, or far ahead", () => {
    for (const seq of [10, 11 + maxAhead, 10 + maxAhead]) early.start(stored(seq));
    expect(numbers()).to.deep.equal([10 + maxAhead]);
  });
});
