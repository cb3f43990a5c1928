/** @module The calls between root and the process of a service's user. */
import { expect } from "chai";
import { Peer } from "../../src/health/jobs/peer.js";

function connect(serve: (request: never) => Promise<unknown>): { root: Peer; child: Peer } {
  const root: Peer = new Peer((message) =>
    setImmediate(() => child.receive(structuredClone(message))),
  );
  const child: Peer = new Peer(
    (message) => setImmediate(() => root.receive(structuredClone(message))),
    serve,
  );
  return { root, child };
}

describe("the channel between root's doctor and a user's process", () => {
  type Request = { asks: { ask: (n: number) => Promise<number> }[]; data: Map<string, number> };

  it("passes functions in a call's input, and their results and errors", async () => {
    const { root } = connect(async ({ asks, data }: Request) => [
      await asks[0]!.ask(data.get("n")!),
      await asks[1]!.ask(0).catch(String),
    ]);
    const asks = [
      { ask: async (n: number) => n + 1 },
      { ask: () => Promise.reject(new Error("no")) },
    ];
    expect(await root.call({ asks, data: new Map([["n", 1]]) })).to.deep.equal([2, "Error: no"]);
  });

  it("lets the user's process invoke nothing else, and nothing after the call has ended", async () => {
    let calls = 0;
    let kept: Request["asks"] = [];
    const { root, child } = connect(async ({ asks }: Request) => void (kept = asks));
    await root.call({ asks: [{ ask: () => ++calls }] });
    expect(await kept[0]!.ask(0)).to.equal(undefined);
    expect(await child.call({ name: "testPin" })).to.equal(undefined);
    expect(calls).to.equal(0);
  });

  it("fails the calls in progress when the process ends", async () => {
    const { root } = connect(() => new Promise(() => undefined));
    const answer = root.call({}).catch(String);
    root.end(new Error("killed"));
    expect(await answer).to.equal("Error: killed");
  });
});
