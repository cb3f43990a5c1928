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

  it("names an unaccounted zone", () => {
    const zones = [{ zone: "example.", isUnaccounted: true, servers: [], silent: [], keys: [] }];
    expect(linesOf({ version: 1, findings: [], zones })[0]).to.include("example. is unaccounted");
  });
});
