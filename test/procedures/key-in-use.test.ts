/** @module When the signers' reports suffice to call a key unused. */
import { expect } from "chai";
import type { KeyInfo } from "../../src/client/index.js";
import { formatViews } from "../../src/diagnosis/zone-views.js";
import { publication, unsureClients } from "../../src/procedures/key/in-use.js";
import { MachineReport } from "../../src/streams/channels/machine-report.js";

const [before, created, after] = ["01", "02", "03"].map((day) => `2027-01-${day}T00:00:00.000Z`);
const whole = {
  name: "ns",
  zones: ["a. dns aa:KSK:1"],
  zoneCount: 1,
  zonesTime: after,
  mayBeOffline: false,
};

describe("thsm key destroy", () => {
  const cases: [string, Partial<MachineReport>, string[]][] = [
    ["trusts a whole report that is newer than the key", {}, []],
    ["does not trust a signer that has never reported", { name: "other" }, ["ns"]],
    ["does not trust a report that was cut", { zoneCount: 2 }, ["ns"]],
    ["does not trust a listing that is older than the key", { zonesTime: before! }, ["ns"]],
    ["does not trust a signer that watches no zone", { zones: [], zoneCount: 0 }, ["ns"]],
    ["does not trust a zone whose keys were never listed", { zones: ["a. -"] }, ["ns"]],
    [
      "does not trust a list of keys that was cut",
      { zones: [`a. dns${" aa:ZSK:1".repeat(32)}`] },
      ["ns"],
    ],
    [
      "does not wait for an offline client without zones",
      { zonesTime: before!, zones: [], zoneCount: 0, mayBeOffline: true },
      [],
    ],
  ];
  for (const [name, changes, expected] of cases)
    it(name, () => {
      const report = Object.assign(new MachineReport(), whole, changes);
      expect(unsureClients(["ns"], [report], created!)).to.deep.equal(expected);
    });

  it("finds a successor that a signer publishes, but does not name", () => {
    // The first key of RFC 8080, section 6.1, whose tag is 3613 as a KSK.
    const point = Buffer.from("l02Woi0iS8Aa25FQkUd9RMzZHJpBoRQwAQEX1SxZJA4=", "base64");
    const key = { point, policy: { encodings: [], hashes: [] } } as unknown as KeyInfo;
    const use = (line: string, ...published: string[]): string | undefined => {
      const view = { published, signers: [], sinceMs: 0, serial: 1, servers: [] };
      const fields = { zones: [line], ...formatViews([view]) };
      return publication(key, [Object.assign(new MachineReport(), whole, fields)])?.name;
    };
    expect(use("a. dns aa:KSK:1", "15.1", "15.3613")).to.include("3613 that a. publishes");
    expect(use("a. dns aa:KSK:1", "15.1", "15.3612")).to.include("3612");
    expect(use("a. dns aa:KSK:1", "15.1", "13.3613")).to.equal(undefined);
    expect(use("a. dns aa:KSK:3613", "15.3613")).to.equal(undefined);
  });
});
