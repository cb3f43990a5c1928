import { expect } from "chai";
import { knownVulnerabilities } from "../../src/streams/connection/server-versions.js";

describe("releases of nats-server", () => {
  it("are classified by whether they have known vulnerabilities", () => {
    const isOpen = (version: string): boolean => knownVulnerabilities(version) !== undefined;
    const open = [
      "2.9.10",
      "2.10.29",
      "2.11.14",
      "2.11.17",
      "2.12.11",
      "2.13.0",
      "2.12.15",
      "2.14.9",
      "2.15.2",
      "1.4.1",
    ];
    expect(open.filter((version) => !isOpen(version))).to.deep.equal([]);
    const fixed = ["2.14.10", "2.15.3", "2.16.0", "2.15.3-preview.1", "3.0.0", "unknown"];
    expect(fixed.filter(isOpen)).to.deep.equal([]);
  });
});
