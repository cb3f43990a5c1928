/** @module A node's routine work with many keys. The tests count records that are unpacked and files that are touched. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import type { StoredKey } from "../../src/keys/key-table.js";
import { silentLogger as log } from "../../src/base/log.js";
import type { KeyDirectory } from "../../src/node/keys/key-directory.js";
import { KeyLog } from "../../src/node/keys/key-log.js";
import { KeyStore } from "../../src/node/vault/key-store.js";
import { ShareGapFinder } from "../../src/node/keys/share-gaps.js";
import { ShareWatch } from "../../src/node/keys/share-watch.js";
import { formatEntry } from "../../src/streams/files/entry-line.js";
import type { StoredMessage } from "../../src/streams/wire/envelope.js";
import { keyLogName } from "../../src/streams/files/key-log.js";
import type { StreamReader } from "../../src/streams/access/read.js";
import { SnapshotFile } from "../../src/streams/files/snapshot-file.js";
import { Snapshots, type Snapshot } from "../../src/streams/files/snapshots.js";
import { examples } from "../streams/examples.js";
import { sharePath, startCustody, type CustodyRig } from "./custody-rig.js";
import { memoryCluster, storedMessage, type MemberName } from "./memory-cluster.js";

const { cluster, keys } = memoryCluster();
const count = 300;
const ids = Array.from({ length: count }, (_, i) => String(i + 1).padStart(32, "a"));

function say(signer: MemberName, type: string, key: string, more: object): StoredMessage {
  const body = { ...examples[type]?.body, key, ...more };
  return storedMessage(keys[signer], "THSM_KEY", `thsm.v1.key.${key}`, body);
}

describe("a node with many keys", function () {
  this.timeout(60_000);
  const history: StoredMessage[] = [];
  let dataDir: string;
  let rig: CustodyRig;
  let directory: KeyDirectory;
  let unpacked = new Set<string>();

  before(async () => {
    dataDir = mkdtempSync(join(tmpdir(), "thsm-many-"));
    const store = await KeyStore.open(dataDir);
    const saved = ids.map((key) => {
      const proposed = say("alice", "proposed", key, { minimum: 2 });
      const { hash: proposal } = proposed;
      history.push(
        proposed,
        say("n1", "accepted", key, { proposal, node: "n1", party: 1 }),
        say("n2", "accepted", key, { proposal, node: "n2", party: 2 }),
        say("alice", "activated", key, { proposal, accepted: [1, 2] }),
      );
      return store.save({ key, epoch: 0, party: 1, proposal }, new Uint8Array(32));
    });
    await Promise.all(saved);
    // The first start records the active dealings.
    await startCustody(dataDir, history);
    rig = await startCustody(dataDir, history, { beforeStart: watchRecords });
  });
  after(() => rmSync(dataDir, { recursive: true }));

  function watchRecords(given: KeyDirectory): void {
    directory = given;
    for (const key of directory.table.keys) {
      const { record } = key;
      const get = (): StoredKey["record"] => (unpacked.add(record.keyId), record);
      Object.defineProperty(key, "record", { get });
    }
  }

  it("starts, runs its periodic tasks and reports without expanding any compacted key record", async () => {
    const { shares, gaps } = watch();
    await shares.check(count);
    await rig.pass(10_000, 1000);
    expect(gaps.gaps.unusable).to.deep.equal([]);
    expect(directory.active.map((one) => one.keyIds.size)).to.deep.equal([count]);
    expect([...unpacked]).to.deep.equal([]);
  });

  it("checks a bounded number of share files in each pass, and eventually all of them", async () => {
    const { shares, gaps, calls } = watch();
    void gaps.gaps;
    calls.has = 0;
    await shares.check();
    void gaps.gaps;
    expect(calls).to.deep.equal({ stampOf: 216, load: 16, has: 0 });
    for (let pass = 0; pass < 20; pass++) await shares.check();
    expect(calls.load).to.equal(count);
  });

  it("checks all share files once it has found one file missing", async () => {
    const { shares, gaps } = watch();
    const lost = [ids[150]!, ids[280]!];
    for (const key of lost) rmSync(sharePath(dataDir, key));
    await shares.check();
    expect(gaps.gaps.unusable.map(({ key }) => key)).to.deep.equal(lost);
  });

  it("loads a key's full record at the start if that key's share file is missing", async () => {
    unpacked = new Set();
    await startCustody(dataDir, history, { beforeStart: watchRecords });
    expect([...unpacked]).to.deep.equal([ids[150], ids[280]]);
  });

  function watch() {
    const calls = { stampOf: 0, load: 0, has: 0 };
    const store = {
      secretFault: () => rig.store.secretFault(),
      stampOf: (one: never) => (calls.stampOf++, rig.store.stampOf(one)),
      check: async (one: never) => void (calls.load++, await rig.store.load(one)),
      has: (one: never) => (calls.has++, rig.store.has(one)),
    };
    const shares = new ShareWatch({ directory, store, vault: store, isLoaded: () => false, log });
    const unused = { isLoaded: () => false, isStopped: () => false, refusalCause: () => undefined };
    const parts = { directory, shares, store, custody: rig.custody, keys: unused, rates: unused };
    return { shares, calls, gaps: new ShareGapFinder(parts) };
  }

  describe("and a long THSM_KEY", () => {
    const stream = (): StoredMessage[] =>
      Array.from({ length: 9000 }, (_, i) => ({ ...history[i % history.length]!, seq: i + 1 }));

    it("compares one new and one old block of events with the stream in each pass, and finds an altered event in any block", async () => {
      const [messages, ranges, errors] = [stream(), [] as string[], [] as unknown[]];
      const reader = {
        lastSeq: () => Promise.resolve(messages.length),
        replay(_: string, from: number, to: number) {
          ranges.push(`${from}-${to}`);
          return messages.slice(from - 1, to).map((message) => ({ message }));
        },
      } as unknown as StreamReader;
      const snapshots = new Snapshots({
        file: new SnapshotFile<Snapshot<string>>(join(dataDir, "snapshot"), cluster, "test"),
        projection: {
          snapshot: () => "state",
          restore: () => true,
          apply() {},
          hasTombstone: () => false,
        },
        log: { ...log, error: ({ event }: { event?: unknown }) => errors.push(event) },
        reader,
      });
      for (const message of messages) snapshots.note(message);
      snapshots.saveIfDue();
      messages[4100] = { ...messages[8]!, seq: 4101 };
      for (let i = 0; i < 2; i++) await snapshots.check();
      expect([ranges.join(), errors]).to.deep.equal(["1-2048,8193-9000,2049-4096,6145-8192", []]);
      await snapshots.check();
      expect(errors).to.deep.equal(["snapshot-differs-from-stream"]);
    });

    it("finds a block of events in its key log, even if the log holds two versions of the stream, and detects every damaged line", async () => {
      const messages = stream();
      const lines = messages.map((message) => formatEntry({ seq: message.seq, message }));
      const holds = (all: string[], from: number): Promise<boolean> => {
        writeFileSync(join(dataDir, keyLogName), all.join(""));
        return new KeyLog(dataDir, log).holds(cluster, messages.slice(from, from + 50));
      };
      expect(await holds(lines, 6000)).to.equal(true);
      expect(
        await holds([...lines, ...lines.slice(0, 5000), ...lines.slice(0, 5000)], 6000),
      ).to.equal(true);
      expect(await holds(lines.with(6020, "damaged\n"), 6000)).to.equal(false);
    });
  });
});
