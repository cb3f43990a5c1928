import { expect } from "chai";
import { requireCapability, requireOfEach } from "../../src/client/capabilities.js";
import { HsmError } from "../../src/errors.js";

describe("a client's request for a guard or signing limit, which the nodes must enforce,", () => {
  const need = { capability: "guard", what: "this" } as const;
  const quorum = { nodes: ["n1", "n2", "n3"], count: 2 };

  it("waits until every running node has announced support for the feature", async () => {
    let asked = 0;
    await requireCapability({ haveEnough: () => ++asked > 1 }, need, quorum, {});
    expect(asked).to.equal(2);
  });

  it("is refused with advice if a node does not announce support for the feature", async () => {
    const limits = { waitMs: 0 };
    const waiting = requireCapability({ haveEnough: () => false }, need, quorum, limits);
    const error: unknown = await waiting.catch((caught: unknown) => caught);
    expect(error).to.be.instanceOf(HsmError).and.include({ code: "ERR_UNSUPPORTED_MECHANISM" });
    expect(String(error)).to.contain("upgrade all nodes");
  });

  it("names the nodes that lack a feature which each node needs", async () => {
    const health = { has: (_name: string, node: string) => node === "n2" };
    const waiting = requireOfEach(health, need, quorum.nodes, new AbortController().signal, 0);
    const error: unknown = await waiting.catch((caught: unknown) => caught);
    expect(error).to.be.instanceOf(HsmError).and.include({ code: "ERR_UNSUPPORTED_MECHANISM" });
    expect(String(error)).to.match(/start or upgrade n1, n3$/);
  });
});
