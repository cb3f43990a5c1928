/** @module Which runs share a request. */
import { expect } from "chai";
import { Gatherer } from "../../src/client/signing/gatherer.js";
import type { PublishedRequest } from "../../src/client/signing/session-record.js";
import type { RequestFields, Work } from "../../src/client/signing/work.js";

interface Call {
  readonly key: string;
  readonly inputs?: number;
  readonly bytes?: number;
  readonly nodes?: readonly string[];
  readonly scheme?: string;
  readonly timeoutMs?: number;
}

describe("the client's merging of signing requests for different keys", () => {
  let requests: string[];
  let failure: Error | undefined;
  beforeEach(() => {
    [requests, failure] = [[], undefined];
  });

  function gathererOf(): Gatherer {
    const requestAll = (all: readonly RequestFields[]): PublishedRequest[] => {
      if (failure !== undefined) throw failure;
      if (all.length > 0) requests.push(all.map(({ rid }) => rid).join(""));
      return all.map(() => ({}) as PublishedRequest);
    };
    let turn = 0;
    const rank = (nodes: readonly string[]): string[] =>
      turn++ % 2 === 0 ? [...nodes] : nodes.toReversed();
    return new Gatherer({ requestAll }, { rank });
  }

  /** Starts all calls in one turn. */
  function start(gatherer: Gatherer, calls: readonly (Call | string)[]): Promise<unknown>[] {
    return calls.map((call) => {
      const given: Call = typeof call === "string" ? { key: call } : call;
      const { key, inputs = 1, bytes = 32, nodes = ["n1", "n2", "n3"] } = given;
      const { scheme = "prss", timeoutMs = 25_000 } = given;
      const record = { keyId: key, proposal: { scheme }, dealing: { parties: nodes } };
      const data = Array.from({ length: inputs }, () => new Uint8Array(bytes));
      const work = { record, inputs: data, deadlineMs: Date.now() + timeoutMs } as unknown as Work;
      return gatherer.during(work, async (together) => {
        if (together === undefined) return await Promise.resolve(requests.push(key));
        const parties = together
          .rank(nodes)
          .slice(0, 2)
          .map((node) => nodes.indexOf(node));
        return await together.publish(work, {
          kind: "sign",
          rid: key,
          attempt: 1,
          parties,
        } as unknown as RequestFields);
      });
    });
  }
  async function requestsFor(calls: readonly (Call | string)[]): Promise<string> {
    await Promise.all(start(gathererOf(), calls));
    return requests.splice(0).toSorted().join(" ");
  }

  it("sends the first two keys' requests separately, and merges the others into requests of up to 16 keys", async () => {
    expect(await requestsFor("abcdefg".split(""))).to.equal("a b cdefg");
    expect(await requestsFor("abcdefghijklmnopqrst".split(""))).to.equal("a b cdefghijklmnopqr st");
  });

  it("merges nothing if only one key signs", async () => {
    expect(await requestsFor("aaaa".split(""))).to.equal("a a a a");
  });

  it("separates calls that cannot share a request", async () => {
    expect(await requestsFor("abcdce".split(""))).to.equal("a b cd ce");
    for (const odd of [{ nodes: ["n1", "n2", "n4"] }, { scheme: "shoup" }, { timeoutMs: 1000 }])
      expect(await requestsFor(["a", "b", "c", { key: "d", ...odd }, "e"])).to.equal("a b ce d");
    const [large, long] = [
      { key: "d", inputs: 9 },
      { key: "e", bytes: 4000 },
    ];
    expect(await requestsFor(["a", "b", "c", large, long, "f"])).to.equal("a b cf d e");
    const half = ["c", "d", "e"].map((key) => ({ key, inputs: 8 }));
    expect(await requestsFor(["a", "b", ...half])).to.equal("a b cd e");
  });

  it("sends the waiting requests when the session closes, and merges nothing afterwards", async () => {
    const gatherer = gathererOf();
    const calls = start(gatherer, "abcd".split(""));
    gatherer.close();
    calls.push(...start(gatherer, ["e", "f"]));
    expect(requests).to.deep.equal(["a", "b", "cd", "e", "f"]);
    await Promise.all(calls);
  });

  it("fails every merged signing if the client cannot sign the merged request with its identity key", async () => {
    failure = new Error("locked");
    const outcomes = await Promise.allSettled(start(gathererOf(), "abcd".split("")));
    expect(outcomes.slice(2)).to.deep.equal(
      [1, 2].map(() => ({ status: "rejected", reason: failure })),
    );
  });
});
