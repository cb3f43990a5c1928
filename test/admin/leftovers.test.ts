import { expect } from "chai";
import type { StatusFinding } from "../../src/health/findings.js";
import { leftovers } from "../../src/admin/roster/wait.js";

/** Each status has the next of these findings, and then none. */
function leftAfter(...codes: StatusFinding["code"][]): Promise<string[]> {
  return leftovers("", () =>
    Promise.resolve({ findings: codes.splice(0, 1).map((code) => ({ code, text: code })) }),
  );
}

describe("the warnings at the end of a roster change", () => {
  it("do not mention an agent that is merely still reloading its NATS server", async () => {
    expect(await leftAfter("agent-down", "agent-down", "agent-behind")).to.deep.equal([]);
  });

  it("name an agent that stays down", async () => {
    const always = Array.from({ length: 100 }, () => "agent-down" as const);
    expect(await leftAfter(...always)).to.deep.equal(["agent-down"]);
  });

  it("are printed without delay for a fault that waiting would not clear", async () => {
    expect(await leftAfter("roster-differs")).to.deep.equal(["roster-differs"]);
  });
});
