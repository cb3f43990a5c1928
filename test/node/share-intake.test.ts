import { expect } from "chai";
import { silentLogger } from "../../src/base/log.js";
import { IgnoredMessages } from "../../src/node/monitoring/ignored.js";
import { KeyDirectory, type KeyEntry } from "../../src/node/keys/key-directory.js";
import { KeyQuota } from "../../src/node/keys/key-quota.js";
import { ShareIntake } from "../../src/node/keys/share-intake.js";
import { streamNames } from "../../src/streams/wire/subjects.js";
import { examples } from "../streams/examples.js";
import { failure } from "../support/errors.js";
import { numbersOf, testKey } from "../support/keys.js";
import { timeFromNow } from "../support/ids.js";
import { entryIn } from "../support/stored-key.js";
import { memoryCluster, storedMessage } from "./memory-cluster.js";

const { cluster, keys } = memoryCluster();

/** A sound proposal for token "zones". */
function proposed(more: object = {}): KeyEntry {
  const { subject = "", body } = examples["proposed"] ?? {};
  const numbers = {
    ...numbersOf(testKey(1024)),
    threshold: 2,
    parties: ["n1", "n2", "n3"],
    minimum: 2,
  };
  const event = { ...body, ...numbers, ...more, time: timeFromNow(), expires: timeFromNow(60_000) };
  const ignored = new IgnoredMessages(silentLogger);
  const directory = new KeyDirectory({ cluster, node: "n1", ignored, onChange: () => undefined });
  directory.apply(storedMessage(keys.alice, streamNames.keys, subject, event));
  const [entry] = directory.entriesOf(String(body?.["key"]));
  if (entry === undefined) throw new TypeError("no key");
  return entry;
}

describe("a node's check whether to accept a share from a dealer", () => {
  it("refuses a new key with the same id as a redealt key on the node's disk", async () => {
    const entry = proposed();
    const times = { clockToleranceMs: 30_000, dealLifetimeMs: 120_000, now: Date.now };
    const store = { keys: [], hasShareOf: (key: string) => key === entry.record.keyId };
    const intake = new ShareIntake({ cluster, store, directory: { find: () => entry }, ...times });
    await failure(() => intake.requireAcceptable(entry), "ERR_CONFLICT");
  });

  it("refuses an RSA key record with parameters that only a resharing may set", () => {
    const entry = proposed({ public: "AQ" });
    const times = { clockToleranceMs: 30_000, dealLifetimeMs: 120_000, now: Date.now };
    const store = { keys: [], hasShareOf: () => false };
    const intake = new ShareIntake({ cluster, store, directory: { find: () => entry }, ...times });
    expect(() => intake.requireAcceptable(entry)).to.throw("only a joint dealing");
  });

  it("still accepts other tokens' keys, however many keys one token has", async () => {
    const entry = proposed();
    /** Of a node that has so many keys of this token, and so many of another one. */
    const take = (own: number, others: number): void => {
      const held = (name: string, count: number): string[] =>
        Array.from({ length: count }, (_, i) => `${name}${i}`);
      new ShareIntake({
        cluster,
        store: { keys: [...held("own", own), ...held("other", others)], hasShareOf: () => false },
        directory: { find: (key) => (key.startsWith("own") ? entry : undefined) },
        maxShares: 20_000,
        clockToleranceMs: 30_000,
        dealLifetimeMs: 120_000,
        now: Date.now,
      }).requireAcceptable(entry);
    };
    take(9999, 0);
    await failure(() => take(10_000, 0), "ERR_REFUSED_BY_POLICY");
    take(0, 10_000);
    take(4000, 10_000);
    await failure(() => take(5000, 10_000), "ERR_REFUSED_BY_POLICY");
  });

  it("accepts a new dealing of an active key even if the key's token has reached its quota", async () => {
    const entry = proposed();
    const store = { keys: ["a", "b"], hasShareOf: () => false };
    const times = { clockToleranceMs: 30_000, dealLifetimeMs: 120_000, now: Date.now };
    const directory = { find: () => entry };
    const intake = new ShareIntake({ cluster, store, directory, maxShares: 4, ...times });
    await failure(() => intake.requireAcceptable(entry), "ERR_REFUSED_BY_POLICY");
    intake.requireAcceptable(entryIn({ ...entry.life.record, state: "active" }, entry.hash, "n1"));
  });
});

describe("a node's limit on the number of keys per token", () => {
  it("admits 50,000 keys while listing the stored shares only once, and admits another key after an erasure", async () => {
    const entry = proposed();
    const held: string[] = [];
    let [listings, lookUps, nowMs] = [0, 0, 0];
    const quota = new KeyQuota({
      store: {
        get keys() {
          listings++;
          return held;
        },
      },
      directory: { find: () => (lookUps++, entry) },
      now: () => nowMs,
    });
    const admit = (): void => quota.admit(entry.record.proposal.token, true);
    for (let i = 0; i < 50_000; i++) {
      admit();
      held.push(String(i));
    }
    expect([listings, lookUps]).to.deep.equal([1, 0]);
    for (let i = 0; i < 3; i++) await failure(admit, "ERR_REFUSED_BY_POLICY");
    expect(listings).to.equal(2);
    held.pop();
    nowMs += 10_000;
    admit();
    expect([listings, lookUps]).to.deep.equal([3, 50_000 + 49_999]);
  });
});
