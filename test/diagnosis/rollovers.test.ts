import { expect } from "chai";
import { findingsOfRollovers } from "../../src/diagnosis/cluster/rollovers.js";
import { newRecord } from "../../src/keys/key-life.js";
import { KeyTable } from "../../src/keys/key-table.js";
import { hourMs } from "../../src/util/durations.js";
import { rosterCluster } from "../support/rosters.js";

describe("the warning about failed key generations", () => {
  const cluster = rosterCluster();
  const parties = cluster.parties.map(({ name }) => name);

  /** After an old key, each attempt has its age in hours. A negative one has succeeded. */
  function warnings(...attempts: number[]): number {
    const table = new KeyTable();
    for (const [i, hours] of [-100, ...attempts].entries()) {
      const time = new Date(Date.now() - Math.abs(hours) * hourMs).toISOString();
      const terms = { token: "dns", algorithm: "ed25519", scheme: "frost", threshold: 3, parties };
      const proposal = { type: "proposed", key: `${i}`, epoch: 0, time, ...terms };
      const state = hours < 0 ? "active" : "abandoned";
      table.set({ ...newRecord(proposal as never, `${i}`, true), state, changes: [] });
    }
    // Status has only the outlines of settled keys, and those have no time.
    const records = table.outlines();
    const summaries = Array.from(table.keys, ({ summary }) => summary);
    const view = { cluster, client: undefined, isWorking: () => true };
    return findingsOfRollovers({ records, summaries }, view, undefined).length;
  }

  it("appears only after two failures in a row", () =>
    expect([warnings(1), warnings(2, 1)]).to.deep.equal([0, 1]));
  it("disappears once a key is generated", () => expect(warnings(3, 2, -1)).to.equal(0));
  it("disappears after a day", () => expect(warnings(26, 25)).to.equal(0));
});
