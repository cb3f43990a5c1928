/** @module The error of a signature without a quorum starts with what the operator must repair. */
import { expect } from "chai";
import { quorumError, type Shortfall } from "../../src/client/signing/shortfall.js";

const roundFailed = { code: "ERR_ROUND_FAILED", reason: "n5 sent nothing" };
const errorOf = (facts: Partial<Shortfall>) =>
  quorumError({
    threshold: 3,
    holders: 5,
    parties: 5,
    refusals: new Map(),
    wrong: [],
    silent: [],
    notAsked: [],
    down: [],
    waitedMs: 8000,
    ...facts,
  });

describe("the error message when too few nodes sign", () => {
  it("names only the nodes that are down if too few are left", () => {
    const { message, answers } = errorOf({
      down: ["n2", "n4", "n5"],
      refusals: new Map([["n1", roundFailed]]),
      silent: ["n5", "n3", "n2"],
      notAsked: ["n1", "n3", "n4"],
    });
    expect(message).to.equal(
      "nodes n2, n4, n5 are down or unreachable; signing needs 3 of 5 nodes, and failed after 8 s; run thsm status",
    );
    expect(answers).to.include({ n1: "ERR_ROUND_FAILED", n3: "silent", n4: "not asked" });
  });

  it("names each node's reason for failing if enough nodes are running", () => {
    const { message } = errorOf({
      down: ["n2"],
      refusals: new Map([["n1", roundFailed]]),
      wrong: ["n3"],
      silent: ["n2", "n5"],
      notAsked: ["n1", "n4"],
    });
    expect(message.split("; ")).to.deep.equal([
      "node n2 is down or unreachable",
      "node n1 refused with ERR_ROUND_FAILED",
      "node n3 sent an invalid share",
      "node n5 did not answer",
      "signing needs 3 of 5 nodes, and failed after 8 s",
      "n1 reports: n5 sent nothing",
    ]);
  });

  it("states how many nodes have a share, and does not list a node as down if that node has signed", () => {
    const { message } = errorOf({ holders: 3, down: ["n1", "n2"], silent: ["n2"] });
    expect(message).to.match(/^node n2 is down or unreachable; only 3 nodes have a share; /);
  });
});
