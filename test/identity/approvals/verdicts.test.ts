/** @module The pure rules for verdicts and proposals that the simulator's scenarios do not reach. */
import { expect } from "chai";
import {
  nameVerdict,
  listSpentVerdicts,
  type Action,
  type Verdict,
} from "../../../src/identity/approvals/verdict.js";
import { requestLifetimeMs } from "../../../src/identity/approvals.js";
import { hasExpired, type OpenProposal } from "../../../src/keys/roster-tracker.js";

describe("a node administrator's stored rejection of a redeal", () => {
  const verdict = (action: Action, ...covers: string[]): Verdict => ({
    kind: "redeal",
    action,
    covers,
    code: "",
  });
  const all = [verdict("reject", "c"), verdict("approve", "a", "c"), verdict("approve", "a", "b")];
  const spent = (...open: string[]): number[] =>
    listSpentVerdicts(new Map(all.map((one) => [nameVerdict(one), one])), (hash) =>
      open.includes(hash),
    ).map((name) => all.findIndex((one) => nameVerdict(one) === name));

  it("is kept while a stored approval covers the same request, and is removed after that approval is gone", () => {
    expect(spent("a")).to.deep.equal([]);
    expect(spent("b")).to.deep.equal([1, 0]);
  });
});

describe("a roster proposal", () => {
  const now = 10 * requestLifetimeMs;
  const isOver = (...times: number[]): boolean =>
    hasExpired(
      { times: new Map(times.map((ms, i) => [`operator-${i}`, ms])) } as OpenProposal,
      now,
    );

  it("counts as expired if dated far in the past or future, unless another operator has proposed it with a current time", () => {
    expect([isOver(0), isOver(2 * now), isOver(now, 0), isOver(now, 2 * now)]).to.deep.equal([
      true,
      true,
      false,
      false,
    ]);
  });
});
