import { expect } from "chai";
import { within } from "../../src/client/deadline.js";
import { HsmError } from "../../src/base/errors.js";
import { failure } from "../support/errors.js";

describe("a wait with a deadline", () => {
  const late = (): HsmError => new HsmError("ERR_DEADLINE", "late");
  const never = new Promise<never>(() => undefined);

  it("ends with the result, the deadline or the abort signal, whichever comes first", async () => {
    const deadlineMs = Date.now() + 20;
    expect(await within(Promise.resolve(1), { deadlineMs, late })).to.equal(1);
    await failure(within(never, { deadlineMs, late }), "ERR_DEADLINE");
    await failure(within(never, { deadlineMs: Number.NaN, late }), "ERR_DEADLINE");
    const signal = AbortSignal.abort();
    await failure(within(never, { deadlineMs: Infinity, signal, late }), "ERR_ABORTED");
    const failing = Promise.reject(new HsmError("ERR_BROKER", "no"));
    await failure(within(failing, { deadlineMs: Infinity, late }), "ERR_BROKER");
  });
});
