import { hash } from "node:crypto";
import { expect } from "chai";
import { resultOf } from "../../src/client/keys/destroy.js";
import { KeyNames } from "../../src/health/key-names.js";
import { unlessRefused } from "../../src/base/errors.js";
import type { Cluster } from "../../src/identity/cluster.js";
import { exposuresOf } from "../../src/keys/exposure.js";
import { dnskeyNameOf } from "../../src/keys/group-key.js";
import type { KeyRecord } from "../../src/keys/key-record.js";
import { needsRecord } from "../../src/keys/key-summary.js";
import { KeyTracker } from "../../src/keys/key-tracker.js";
import { stateVersion } from "../../src/streams/files/snapshots.js";
import { summaryOf } from "./key-summary.js";
import { cluster as members } from "./members.js";
import { recordedStreams } from "./recorded-streams.js";
import { event, keyId, refreshedKey } from "./refreshed-key.js";
import { judge } from "../../src/health/cluster/judge.js";
import { unpackKeys } from "../../src/health/cluster/key-state.js";
import { View } from "../../src/health/cluster/view.js";

function reportOn(cluster: Cluster, records: readonly KeyRecord[]): unknown {
  const nodes = cluster.parties.map(({ name: node }) => ({ node, alive: node !== "n2" }));
  const tracker = Object.assign(new KeyTracker(cluster), {
    settingsOf: () => ({ destroyDelaySeconds: 60 }),
  });
  return judge(new View(cluster, { records, nodes, tracker, nowMs: 0 }));
}

describe("a member's in-memory table of key records", () => {
  it("reaches the same state if every record is compacted immediately instead of being cached", () => {
    for (const { name, cluster, key, final, entries } of recordedStreams) {
      const tracker = new KeyTracker(cluster, { capacity: 0 });
      for (const one of entries) tracker.judge(one.event, one.hash);
      expect(tracker.get(key)).to.not.equal(tracker.get(key));
      expect(summaryOf(tracker.get(key)!), name).to.deep.equal(final);
    }
  });

  it("gives thsm status the same results from a key's summary as from its full record", () => {
    let compared = 0;
    for (const { name, cluster, key, entries } of recordedStreams) {
      const tracker = new KeyTracker(cluster);
      for (const one of entries) {
        tracker.judge(one.event, one.hash);
        const stored = tracker.table.get(key);
        if (stored === undefined || needsRecord(stored.summary)) continue;
        const { records: outlines = [] } = unpackKeys(
          { tracker, history: tracker.times },
          new KeyNames(),
          cluster,
        );
        expect(reportOn(cluster, outlines), name).to.deep.equal(reportOn(cluster, [stored.record]));
        compared++;
      }
      expect([...tracker.table.groups].map(({ keyIds }) => keyIds.size)).to.deep.equal([1]);
    }
    expect(compared).to.be.above(20);
  });

  it("lists a key as pending only while an operation on the key is unfinished", () => {
    const tracker = new KeyTracker(members);
    const counts = refreshedKey(1).map((message) => {
      tracker.apply(message);
      return [...tracker.table.pending].length;
    });
    expect(counts.join("").replaceAll(/(.)\1+/g, "$1")).to.equal("01010");
  });

  it("finds a token's proposed or active key by its public key, also after a restart", () => {
    const tracker = new KeyTracker(members);
    const history = refreshedKey(1);
    for (const message of history.slice(0, 5)) tracker.apply(message);
    const { proposal, hash: first } = tracker.get(keyId)!;
    const found = ({ table }: KeyTracker, token = proposal.token): string[] =>
      table.withPublicKey(token, dnskeyNameOf(proposal)!).map(({ state }) => state);
    expect([found(tracker), found(tracker, "other")]).to.deep.equal([["proposed"], []]);
    for (const message of history.slice(5)) tracker.apply(message);
    const restarted = new KeyTracker(members);
    restarted.restore(structuredClone(tracker.snapshot()!), false);
    expect([found(tracker), found(restarted)]).to.deep.equal([["active"], ["active"]]);
    tracker.apply(event("alice", "destroyed", { proposal: first }));
    expect(found(tracker)).to.deep.equal([]);
  });

  it("returns lists of keys that later key events do not change", () => {
    const tracker = new KeyTracker(members, { capacity: 0 });
    const messages = refreshedKey(1);
    for (const message of messages.slice(0, 9)) tracker.apply(message);
    const earlier = tracker.all();
    for (const message of messages.slice(9)) tracker.apply(message);
    const epochs = [earlier, earlier, tracker.all()].map(([one]) => one?.dealing.epoch);
    expect(epochs).to.deep.equal([0, 0, 1]);
  });

  it("compacts a key's record after its last erasure receipt, and no replay revives the key", () => {
    const [whole, shrinking] = [{}, { shrinksErased: true }].map(
      (options) => new KeyTracker(members, options),
    ) as [KeyTracker, KeyTracker];
    const history = refreshedKey(2);
    const apply = (messages: typeof history): number => {
      for (const tracker of [whole, shrinking])
        for (const message of messages) unlessRefused(() => tracker.apply(message));
      return shrinking.get(keyId)!.changes.length;
    };
    apply(history);
    const { hash: proposal, dealing } = whole.get(keyId)!;
    const destroyed = event("alice", "destroyed", { proposal });
    const receipts = [1, 2, 3].map((party) =>
      event(`n${party}`, "refreshed-erased", { proposal: dealing.hash, party }),
    );
    expect(apply([destroyed, ...receipts.slice(0, 2)])).to.equal(3);
    expect(apply(receipts.slice(2))).to.equal(0);
    apply([...history, event("bob", "revived", { proposal, after: destroyed.hash })]);
    const [kept, shrunk] = [whole.get(keyId)!, shrinking.get(keyId)!];
    expect(shrunk.state).to.equal("destroyed");
    for (const view of [resultOf, exposuresOf]) expect(view(shrunk)).to.deep.equal(view(kept));
  });

  it("keeps the pruned dealings of tombstones, and of no other key, across releases", () => {
    const tracker = new KeyTracker(members);
    for (const message of refreshedKey(19)) tracker.apply(message);
    const upgraded = () => {
      const later = new KeyTracker(members);
      later.restore(structuredClone(tracker.snapshot()!), true);
      return later.snapshot()!.forgotten;
    };
    expect(upgraded().size).to.equal(0);
    const { hash: proposal, dealing } = tracker.get(keyId)!;
    tracker.apply(event("alice", "destroyed", { proposal }));
    for (const party of [1, 2, 3])
      tracker.apply(event(`n${party}`, "refreshed-erased", { proposal: dealing.hash, party }));
    expect(upgraded()).to.deep.equal(tracker.snapshot()!.forgotten).and.have.keys(keyId);
  });

  it("does not change the contents of its snapshots unless stateVersion is increased", () => {
    const states = recordedStreams.map(({ cluster, entries }) => {
      const tracker = new KeyTracker(cluster, { shrinksErased: true });
      for (const one of entries) tracker.judge(one.event, one.hash);
      const { records = [], ...rest } = tracker.snapshot() ?? {};
      return structuredClone([
        rest,
        records.map(([summary, { shape, outline }]) => [summary, shape, outline]),
        [...tracker.all()],
      ]);
    });
    const text = JSON.stringify(states, (_, value: unknown) =>
      value instanceof Map || value instanceof Set ? [...value] : (value ?? null),
    );
    // If this fails, increase stateVersion, and then record the new digest.
    expect(`${stateVersion} ${hash("sha256", text).slice(0, 16)}`).to.equal("21 9ce90412b0988f37");
  });
});
