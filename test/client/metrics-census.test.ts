/** @module A scrape of the client's metrics reads a bounded number of keys, and still finds the weakest. */
import { expect } from "chai";
import { KeyCensus } from "../../src/client/metrics-census.js";
import type { KeyRecord } from "../../src/keys/key-record.js";
import { summaryOf, type KeySummary } from "../../src/keys/key-summary.js";
import { KeyTracker } from "../../src/keys/key-tracker.js";
import { clusterDigest } from "../../src/streams/cluster-digest.js";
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
  it("follow each change, and read only a sample of the keys", async () => {
    const model = activeKey();
    const records = new Map(
      Array.from({ length: 1000 }, (_, i) => [`${i}`, { ...model, keyId: `${i}` }]),
    );
    let reads = 0;
    const listeners: ((summary: KeySummary) => void)[] = [];
    const census = new KeyCensus({
      record: (keyId) => (reads++, records.get(keyId)),
      summaries: () => [...records.values()].map(summaryOf),
      onChange: (listener) => (listeners.push(listener), () => {}),
    });
    const change = (keyId: string, changes: Partial<KeyRecord>): void => {
      const record = { ...model, keyId, ...changes };
      records.set(keyId, record);
      for (const listener of listeners) listener(summaryOf(record));
    };
    const scrape = async (missing: string[] = []) => {
      const lists = { missing, causes: missing.map(() => "missing"), unrecorded: [], faults: [] };
      const report = { cluster: clusterDigest(cluster), lifetimeMs: 120_000, ...lists };
      await census.update();
      return census.figures({ cluster, reports: new Map([["n1", report]]), isWorking: () => true });
    };
    expect(await scrape()).to.deep.include({ spareNodes: 1, epochs: new Map([[0, 1000]]) });

    reads = 0;
    change("500", { dealing: { ...model.dealing, epoch: 1, parties: ["n1", "n2", "retired"] } });
    change("600", { state: "destroyed" });
    change("700", { state: "destroyed", owner: "session" });
    const { weakestKeys, ...counts } = await scrape(["999"]);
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
    expect(await scrape()).to.deep.include({ ...whole, epochs: new Map([[0, 999]]) });
  });
});
