/** @module When the signers' reports suffice to call a key unused. */
import { expect } from "chai";
import type { KeyInfo } from "../../src/client/index.js";
import { publication, unsureClients } from "../../src/admin/key/in-use.js";
import { MachineReport, type ReportedKey } from "../../src/streams/channels/machine-report.js";
import { reportedZone } from "../health/reported-zone.js";

const [before, created, after] = ["01", "02", "03"].map((day) => `2027-01-${day}T00:00:00.000Z`);
const ksk = { id: "aa", role: "KSK", tag: 1, isPublished: true };
const zonesWith = (...keys: ReportedKey[]) => [reportedZone({ keys })];
const whole = {
  name: "ns",
  zones: zonesWith(ksk),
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
    [
      "does not trust a zone whose keys were never listed",
      { zones: zonesWith({ algorithm: 13, tag: 1, isPublished: true }) },
      ["ns"],
    ],
    [
      "does not trust a zone that is not served",
      { zones: zonesWith({ ...ksk, isPublished: false }) },
      ["ns"],
    ],
    [
      "does not trust a list of keys that was cut",
      { zones: zonesWith(...Array.from({ length: 32 }, () => ksk)) },
      ["ns"],
    ],
    [
      "does not wait for a removed zone to be served",
      { zones: [reportedZone({ cause: "removed", keys: [{ ...ksk, isPublished: false }] })] },
      [],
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
    const use = (seen: ReportedKey): string | undefined => {
      const zones = zonesWith(ksk, Object.assign({ isPublished: true }, seen));
      return publication(key, [Object.assign(new MachineReport(), whole, { zones })])?.name;
    };
    expect(use({ algorithm: 15, tag: 3613 })).to.include("3613 that a. publishes");
    expect(use({ algorithm: 15, tag: 3612 })).to.include("3612");
    expect(use({ algorithm: 15, tag: 3612, isPublished: false, signs: true })).to.include("3612");
    expect(use({ algorithm: 13, tag: 3613 })).to.equal(undefined);
    expect(use({ ...ksk, algorithm: 15, tag: 3613 })).to.equal(undefined);
  });
});
