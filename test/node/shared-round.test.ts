/** @module One round for the parts of a request. */
import { setImmediate as turn } from "node:timers/promises";
import { expect } from "chai";
import { RoundError } from "../../src/base/errors.js";
import type { RoundCall } from "../../src/node/signing/rounds.js";
import { SharedRound } from "../../src/node/signing/shared-round.js";
import type { SignedRoundMessage } from "../../src/streams/wire/rounds.js";
import { toBase64url } from "../../src/base/util/encoding.js";

const word = (text: string): string => toBase64url(Buffer.from(text));
const none = "AA";

function callOf(texts: readonly string[], other = "n2"): RoundCall {
  const nodes = new Map(["n1", other].map((node, at) => [at + 1, node]));
  const words = texts.map((text) => Buffer.from(text));
  return { request: "part", nodes, words, enough: 2, leftMs: 1000 };
}

describe("one signing round that serves all keys of a multi-key request", () => {
  let sent: RoundCall[];
  /** Three parts with two inputs, one and one. */
  function placesWith(others: readonly string[]) {
    sent = [];
    const exchange = (call: RoundCall): Promise<SignedRoundMessage[]> => {
      sent.push(call);
      const all = [call.words.map(toBase64url), others];
      return Promise.resolve(all.map((words) => ({ body: { words } }) as SignedRoundMessage));
    };
    const round = new SharedRound({ exchange }, "whole", [2, 1, 1]);
    return [round.place(0), round.place(1), round.place(2)] as const;
  }
  const failureOf = (promise: Promise<unknown>): Promise<unknown> =>
    promise.then(
      () => undefined,
      (error: unknown) => (error instanceof RoundError ? error.parties : error),
    );

  it("waits for all keys, sends one round message, and gives each key its own values", async () => {
    const [first, refused, last] = placesWith(["A", "B", "C", "D"].map(word));
    const rounds = [last.exchange(callOf(["d"])), first.exchange(callOf(["a", "b"]))];
    await turn();
    expect(sent).to.deep.equal([]);
    refused.leave();
    const heard = (await Promise.all(rounds)).map((all) =>
      all.map((one) => one?.body.words.join()),
    );
    expect(heard).to.deep.equal([
      [word("d"), word("D")],
      [`${word("a")},${word("b")}`, `${word("A")},${word("B")}`],
    ]);
    expect(sent.map(({ request, words }) => [request, words.map(toBase64url)])).to.deep.equal([
      ["whole", [word("a"), word("b"), none, word("d")]],
    ]);
  });

  it("fails only for the key that another node has refused, and names that node", async () => {
    const places = placesWith([word("A"), word("B"), none, word("D")]);
    const calls = [["a", "b"], ["c"], ["d"]].map((texts, at) =>
      places[at]!.exchange(callOf(texts)),
    );
    expect(await Promise.all(calls.map(failureOf))).to.deep.equal([undefined, [2], undefined]);
  });

  it("ignores values for a key from nodes that do not hold that key", async () => {
    const [first, foreign, last] = placesWith(["A", "B", "C", "D"].map(word));
    const round = first.exchange(callOf(["a", "b"]));
    expect(await failureOf(foreign.exchange(callOf(["c"], "n3")))).to.deep.equal([]);
    foreign.leave();
    last.leave();
    await round;
    expect(sent[0]?.words.map(toBase64url).slice(2)).to.deep.equal([none, none]);
  });

  it("sends no round message if no key needs a round", async () => {
    for (const place of placesWith([])) place.leave();
    await turn();
    expect(sent).to.deep.equal([]);
  });
});
