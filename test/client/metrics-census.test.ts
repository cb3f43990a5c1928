/** @module A scrape of the client's metrics reads a bounded number of keys, and still finds the weakest. */
import { expect } from "chai";
import { censusOf } from "../../src/client/metrics-census.js";
import type { KeyRecord } from "../../src/keys/key-record.js";
import { KeyTable } from "../../src/keys/key-table.js";
import { KeyTracker } from "../../src/keys/key-tracker.js";
import { clusterDigest } from "../../src/streams/wire/cluster-digest.js";
import { cluster, say } from "../keys/members.js";
import { examples } from "../streams/examples.js";

function activeKey(): KeyRecord {
  const lives = new KeyTracker(cluster);
  const modulus = Buffer.alloc(128, 0xff).toString("base64url");
  const proposed = say("alice", { ...examples["proposed"]?.body, modulus });
  const apply = (type: string, who: string, more: object = {}): KeyRecord | undefined =>
    lives.apply(say(who, { ...examples[type]?.body, proposal: proposed.hash, ...more }))?.record;
  lives.apply(proposed);
  for (const party of [1, 2, 3]) apply("accepted", `n${party}`, { node: `n${party}`, party });
  return apply("activated", "alice") ?? expect.fail("no key");
}

describe("the client's metrics of 1,000 keys", () => {
  it("reflect changed and destroyed keys at the next scrape, which reads only about 100 key records", () => {
    const model = activeKey();
    const table = new KeyTable();
    const change = (keyId: string, changes: Partial<KeyRecord>): void =>
      table.set({ ...model, keyId, ...changes });
    for (let i = 0; i < 1000; i++) change(`${i}`, {});
    let reads = 0;
    const get = table.get.bind(table);
    table.get = (keyId) => (reads++, get(keyId));
    const scrape = (missing: string[] = []) => {
      const lists = {
        unusable: missing.map((key) => ({ key, cause: "missing" })),
        unrecorded: [],
        findings: [],
      };
      const report = { cluster: clusterDigest(cluster), lifetimeMs: 120_000, ...lists };
      return censusOf(table, {
        cluster,
        reports: new Map([["n1", report]]),
        isWorking: () => true,
      });
    };
    expect(scrape()).to.deep.include({ spareNodes: 1, epochs: new Map([[0, 1000]]) });

    reads = 0;
    change("500", { dealing: { ...model.dealing, epoch: 1, parties: ["n1", "n2", "retired"] } });
    change("600", { state: "destroyed" });
    change("700", { state: "destroyed", owner: "session" });
    const { weakestKeys, ...counts } = scrape(["999"]);
    expect(reads).to.be.below(110);
    expect(weakestKeys).to.have.length(100);
    const weak = weakestKeys.filter(({ spare }) => spare === 0).map(({ keyId }) => keyId);
    expect(weak).to.have.members(["500", "999"]);
    const epochs = new Map([
      [0, 997],
      [1, 1],
    ]);
    expect(counts).to.deep.equal({
      spareNodes: 0,
      keysOnRetiredNodes: 1,
      destroyedKeys: 1,
      epochs,
    });

    for (const keyId of ["500", "600"]) change(keyId, {});
    const whole = { spareNodes: 1, keysOnRetiredNodes: 0, destroyedKeys: 0 };
    expect(scrape()).to.deep.include({ ...whole, epochs: new Map([[0, 999]]) });
  });
});
