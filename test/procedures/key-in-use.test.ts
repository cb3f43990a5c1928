/** @module When the signers' reports suffice to call a key unused. */
import { expect } from "chai";
import { unsureClients } from "../../src/procedures/key/in-use.js";
import { MachineReport } from "../../src/streams/channels/machine-report.js";

const [before, created, after] = ["01", "02", "03"].map((day) => `2027-01-${day}T00:00:00.000Z`);
const whole = {
  name: "ns",
  zones: ["a. dns"],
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
});
