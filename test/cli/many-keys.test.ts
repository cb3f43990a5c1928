import { expect } from "chai";
import { describeChanges } from "../../src/cli/key/many-keys.js";

describe("the result of a command for several keys", () => {
  const resultOf = (done: number, failed: number) =>
    describeChanges<{ failure?: string }>(
      Array.from({ length: done + failed }, (_, at) => (at < done ? {} : { failure: "refused" })),
      String,
    );

  it("has a total if there are more than ten keys", () => {
    expect(resultOf(10, 0)).to.deep.include({ notes: [], hasFailed: false });
    expect(resultOf(9, 2)).to.deep.include({ notes: ["9 of 11 keys are done"], hasFailed: true });
  });
});
