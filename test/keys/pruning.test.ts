import { expect } from "chai";
import { oneHistory } from "../../src/keys/histories.js";
import { dealingsOf, refreshesOf, type KeyRecord } from "../../src/keys/key-record.js";
import { KeyTracker } from "../../src/keys/key-tracker.js";
import { planRecovery } from "../../src/keys/recovery.js";
import { refreshCount } from "../../src/keys/refresh.js";
import { erasureOf } from "../../src/node/keys/erasure-rule.js";
import { claimedSender, type StoredMessage } from "../../src/streams/wire/envelope.js";
import { cluster } from "./members.js";
import { event, keyId, refreshedKey } from "./refreshed-key.js";

function recordAfter(messages: readonly StoredMessage[]): KeyRecord {
  const tracker = new KeyTracker(cluster, { verify: claimedSender });
  for (const message of messages) tracker.apply(message);
  return tracker.get(keyId)!;
}

describe("the pruning of old dealings from a key's record after many refreshes", () => {
  let messages: StoredMessage[];
  before(() => void (messages = refreshedKey(25, 2)));

  it("keeps the first dealing, the recent dealings, and any dealing that a node has not erased", () => {
    const record = recordAfter(messages);
    const recent = Array.from({ length: 17 }, (_, i) => 9 + i);
    expect(dealingsOf(record).map(({ epoch }) => epoch)).to.deep.equal([0, 2, ...recent]);
    expect(refreshCount(record)).to.equal(25);
  });

  it("lets a node erase an old share although the dealings that followed are pruned", () => {
    const record = recordAfter(messages);
    const dealing = record.others[1]!;
    const erasure = erasureOf({
      isUnused: false,
      shown: { record, dealing, party: 3 },
      wasActive: true,
      isUndestroyable: false,
      isClient: () => true,
      isClosed: () => false,
      isUnproven: () => false,
      lacksShareOf: ({ hash }) => hash !== record.dealing.hash,
    });
    expect(erasure).to.deep.equal({ when: "now" });
  });

  it("still lets a refresh request for a pruned dealing end the client's previous request, and then fail as outdated", () => {
    const [forgotten, present] = [1, 25].map(
      (epoch) => recordAfter(refreshedKey(epoch, 2)).dealing.hash,
    );
    const requests = [present, forgotten].map((proposal) =>
      event("alice", "refresh-proposed", { proposal }),
    );
    const attempts = refreshesOf(recordAfter([...messages, ...requests])).slice(-2);
    expect(attempts.map(({ end }) => end)).to.deep.equal([
      "the same client requested another refresh",
      "another operation changed the key's shares first",
    ]);
  });

  it("is not triggered by an event that nodes skip, so that clients and nodes keep the same dealings", () => {
    const record = recordAfter(messages);
    const terms = { proposal: record.dealing.hash, expires: "2099-01-01T00:00:00.000Z" };
    const request = event("alice", "redeal-proposed", terms);
    const receipt = event("n3", "refreshed-erased", { proposal: record.others[1]?.hash, party: 3 });
    const seen = event("n3", "redeal-seen", { proposal: request.hash });
    const [node, client] = [[], [seen]].map((more) =>
      recordAfter([...messages, request, receipt, ...more]),
    );
    expect(client?.changes).to.not.deep.equal(node?.changes);
    expect(client?.others).to.deep.equal(node?.others);
  });

  it("does not make a recovery fall back to a pruned epoch if the key log ends with a rolled-back copy of the stream", () => {
    const restoredStore = refreshedKey(4, 2);
    const chosen = oneHistory(cluster, [...messages, ...restoredStore]);
    expect(recordAfter(chosen).dealing.epoch).to.equal(25);
  });

  it("causes no warning about the pruned dealings in a recovery", () => {
    const { keys, warnings } = planRecovery(cluster, [{ name: "n1", messages }], []);
    expect(keys[0]?.dealing.epoch).to.equal(25);
    expect(warnings).to.deep.equal([]);
  });
});
