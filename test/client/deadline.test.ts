import { expect } from "chai";
import { whileAdvancing } from "../../src/client/deadline.js";
import { HsmError } from "../../src/base/errors.js";
import { failure } from "../support/errors.js";

describe("a client's wait for a long task that reports progress", () => {
  const never = new Promise<never>(() => undefined);
  const late = () => new HsmError("ERR_DEADLINE", "late");

  it("ends at the first interval without progress", async () => {
    let checks = 0;
    const waiting = whileAdvancing(never, { deadlineMs: Infinity, late }, 1, () => ++checks < 3);
    await failure(waiting, "ERR_DEADLINE");
    expect(checks).to.equal(3);
  });

  it("ends at its deadline although the work advances", async () => {
    const limits = { deadlineMs: Date.now() + 20, late };
    await failure(
      whileAdvancing(never, limits, 1, () => true),
      "ERR_DEADLINE",
    );
  });
});
