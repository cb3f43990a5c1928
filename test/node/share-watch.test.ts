/** @module A node's checks of its share files: while it runs, and without NATS. */
import { chmodSync, mkdtempSync, readFileSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { silentLogger, type Logger } from "../../src/base/log.js";
import { checkShares, checkStateFiles } from "../../src/node/check-files.js";
import { IgnoredMessages } from "../../src/node/monitoring/ignored.js";
import { KeyDirectory } from "../../src/node/keys/key-directory.js";
import { KeyLog } from "../../src/node/keys/key-log.js";
import { KeyStore } from "../../src/node/vault/key-store.js";
import { ShareGapFinder } from "../../src/node/keys/share-gaps.js";
import { ShareWatch } from "../../src/node/keys/share-watch.js";
import type { StoredMessage } from "../../src/streams/wire/envelope.js";
import { keyLogName } from "../../src/streams/files/key-log.js";
import { streamNames } from "../../src/streams/wire/subjects.js";
import { examples } from "../streams/examples.js";
import { failure } from "../support/errors.js";
import { Vault } from "../../src/node/vault/index.js";
import { sharePath } from "./custody-rig.js";
import { memoryCluster, storedMessage, type MemberName } from "./memory-cluster.js";

const { cluster, keys } = memoryCluster();
const say = (signer: MemberName, type: string, more: object): StoredMessage => {
  const { subject = "", body } = examples[type] ?? {};
  return storedMessage(keys[signer], streamNames.keys, subject, { ...body, ...more });
};
const proposed = say("alice", "proposed", {});
const { hash: proposal } = proposed;
const history = [
  proposed,
  ...(["n1", "n2", "n3"] as const).map((node, i) =>
    say(node, "accepted", { node, party: i + 1, proposal }),
  ),
  say("alice", "activated", { proposal, accepted: [1, 2, 3] }),
];
const key = String(examples["proposed"]?.body["key"]);
const binding = { key, epoch: 0, party: 1, proposal };

describe("the check of a node's share files", () => {
  let dataDir: string;
  let path: string;
  let store: KeyStore;
  let shares: ShareWatch;
  let gaps: ShareGapFinder;
  let directory: KeyDirectory;
  let events: string[];
  const memory = { isLoaded: false, isStopped: false };

  beforeEach(async () => {
    dataDir = mkdtempSync(join(tmpdir(), "thsm-shares-"));
    path = sharePath(dataDir, key);
    store = await KeyStore.open(dataDir);
    await store.save(binding, new Uint8Array(100));
    const ignored = new IgnoredMessages(silentLogger);
    directory = new KeyDirectory({ cluster, node: "n1", ignored, onChange: () => {} });
    const keyLog = await new KeyLog(dataDir, silentLogger).load();
    for (const message of history) {
      keyLog.add(cluster, message);
      directory.apply(message);
    }
    await keyLog.close();
    events = [];
    Object.assign(memory, { isLoaded: false, isStopped: false });
    const record = ({ event }: { event: string }): void => void events.push(event);
    const log = { error: record, info: record } as unknown as Logger;
    shares = new ShareWatch({
      directory,
      store,
      vault: new Vault(store),
      isLoaded: () => memory.isLoaded,
      log,
    });
    await shares.check();
    gaps = new ShareGapFinder({
      directory,
      shares,
      store,
      custody: { disputed: [], inventory: { locks: () => false } },
      keys: { isLoaded: () => memory.isLoaded, isStopped: () => memory.isStopped },
      rates: { refusalCause: () => undefined },
    });
  });
  afterEach(() => rmSync(dataDir, { recursive: true }));

  async function cause(): Promise<string | undefined> {
    await shares.check();
    return gaps.unusable.get(key);
  }
  const offline = async (): Promise<string[]> =>
    (await checkShares(dataDir, "n1", cluster)).unusable.map((one) => `${one.keyId} ${one.cause}`);

  const flip = (): void => {
    const bytes = readFileSync(path);
    rmSync(path);
    writeFileSync(path, bytes.fill((bytes[50] ?? 0) ^ 1, 50, 51), { mode: 0o600 });
  };
  const faults: [string, () => unknown, string][] = [
    ["deleted", () => rmSync(path), "missing"],
    ["truncated", () => truncateSync(path, 60), "damaged"],
    ["emptied", () => truncateSync(path, 0), "damaged"],
    ["changed in one bit", flip, "damaged"],
    [
      "swapped for another node's",
      () => store.save({ ...binding, party: 2 }, new Uint8Array(100)),
      "damaged",
    ],
  ];
  for (const [what, plant, offlineCause] of faults) {
    it(`detects a share file that was ${what}, and notices when the file is repaired`, async () => {
      const good = readFileSync(path);
      expect(await cause()).to.equal(undefined);
      await plant();
      expect(await cause()).to.equal("damaged");
      expect(await offline()).to.deep.equal([`${key} ${offlineCause}`]);
      expect(await cause()).to.equal("damaged");
      writeFileSync(path, good, { mode: 0o600 });
      expect(await cause()).to.equal(undefined);
      expect(await offline()).to.deep.equal([]);
      expect(events).to.deep.equal(["share-damaged", "share-readable-again"]);
    });
  }

  it("finds a file that the node would refuse to read", async () => {
    chmodSync(path, 0o644);
    expect(await cause()).to.equal("damaged");
    await failure(checkShares(dataDir, "n1", cluster), "ERR_UNTRUSTED_FILE");
  });

  it("distinguishes a share that survives only in memory from a share that can no longer sign", async () => {
    expect(await cause()).to.equal(undefined);
    directory.find(key)!.noteRequest();
    memory.isStopped = true;
    expect(await cause()).to.equal("stopped");
    Object.assign(memory, { isLoaded: true, isStopped: false });
    rmSync(path);
    expect(await cause()).to.equal("in-memory");
  });

  it("remembers that a share file is damaged while its key is in the destroyed state", async () => {
    flip();
    expect(await cause()).to.equal("damaged");
    const destroyed = say("alice", "destroyed", { proposal });
    directory.apply(destroyed);
    expect(await cause()).to.equal(undefined);
    directory.apply(say("alice", "revived", { proposal, after: destroyed.hash }));
    expect(gaps.unusable.get(key)).to.equal("damaged");
  });

  it("does not decrypt an unchanged file again", async () => {
    store.load = () => Promise.reject(new Error("read again"));
    expect(await cause()).to.equal(undefined);
  });

  it("detects that the node's secret was replaced or removed", async () => {
    expect(shares.secretFault).to.equal(undefined);
    writeFileSync(join(dataDir, "secret"), Buffer.alloc(32));
    await shares.check();
    expect(shares.secretFault).to.include("secret has changed");
    expect(await offline()).to.deep.equal([`${key} damaged`]);
    rmSync(join(dataDir, "secret"));
    await shares.check();
    expect(shares.secretFault).to.include("cannot read");
    await failure(checkShares(dataDir, "n1", cluster), "ERR_INVALID_CONFIG");
  });

  it("counts a share as unverified if there is no key log, but still detects a truncated file", async () => {
    expect(await checkShares(dataDir, "n1", cluster)).to.include({ verified: 1, unverified: 0 });
    rmSync(join(dataDir, keyLogName));
    expect(await checkShares(dataDir, "n1", cluster)).to.include({ verified: 0, unverified: 1 });
    truncateSync(path, 10);
    expect(await offline()).to.deep.equal([`${key} damaged`]);
  });

  it("fails if lost node state awaits the administrator's confirmation, but tolerates damaged files that the node repairs itself", async () => {
    for (const file of ["seen", "checkpoints.json"]) writeFileSync(join(dataDir, file), "{");
    await checkStateFiles(dataDir);
    writeFileSync(join(dataDir, "inventory"), JSON.stringify({ lost: ["active"] }));
    await failure(checkStateFiles(dataDir), "ERR_JOURNAL");
  });
});
