import { expect } from "chai";
import { Warnings } from "../../src/agent/warnings.js";
import { silentLogger } from "../../src/base/log.js";
import { replacements } from "../support/replace.js";

describe("an agent's warning", () => {
  const replace = replacements();

  it("is logged again when its reason has changed, at most twice a minute", () => {
    const logged: unknown[] = [];
    const warn = (facts: object): void => void logged.push(Reflect.get(facts, "reason"));
    const warnings = new Warnings({ ...silentLogger, warn });
    const at = (seconds: number, reason?: string): void => {
      replace.value(performance, "now", () => 1000 * seconds);
      warnings.set("copy", reason);
    };
    at(0, "no leader");
    at(10, "no space");
    expect(logged).to.deep.equal(["no leader"]);
    at(30, "no space");
    at(90, "no space");
    expect(logged).to.deep.equal(["no leader", "no space"]);
    at(91);
    at(92, "no space");
    expect(logged).to.have.lengthOf(3);
  });
});
