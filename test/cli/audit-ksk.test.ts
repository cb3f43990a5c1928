import { expect } from "chai";
import { toFinding } from "../../src/audit/checks/findings.js";
import { linesOf } from "../../src/cli/auditing/ksk.js";

describe("the text of thsm audit ksk", () => {
  const lastLine = (seq: number[]): string | undefined => {
    const finding = toFinding({ code: "AUDIT_KSK_UNCHECKED", stream: "THSM_REQ", seq, text: "" });
    return linesOf({ version: 1, findings: [finding], zones: [] }).at(-1);
  };

  it("advises an investigation of an unchecked request, but not of a stopped service", () => {
    expect(lastLine([7])).to.include("docs/repair/incidents.md");
    expect(lastLine([])).to.equal("0 zones, 1 finding");
  });

  it("says how to settle an import, but not for a finding about a request", () => {
    const textFor = (seq: number[]): string => {
      const code = "AUDIT_KSK_UNKNOWN_KEY";
      const finding = toFinding({ code, stream: "THSM_KEY", seq, text: "" });
      return linesOf({ version: 1, findings: [finding], zones: [] }).join("\n");
    };
    expect(textFor([])).to.include("If you have imported");
    expect(textFor([7])).not.to.include("If you have imported");
  });

  it("names an unaccounted zone", () => {
    const zones = [{ zone: "example.", isUnaccounted: true, servers: [], silent: [], keys: [] }];
    expect(linesOf({ version: 1, findings: [], zones })[0]).to.include("example. is unaccounted");
  });
});
