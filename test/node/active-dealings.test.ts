/** @module A node keeps its share of a key that was active, whatever it is told later of the key's past. */
import { mkdirSync, mkdtempSync, renameSync, rmdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { ActiveDealings } from "../../src/node/keys/active-dealings.js";
import { KeyStore } from "../../src/node/vault/key-store.js";
import type { StoredMessage } from "../../src/streams/wire/envelope.js";
import { streamNames } from "../../src/streams/wire/subjects.js";
import { examples } from "../streams/examples.js";
import { failure } from "../support/errors.js";
import { timeFromNow } from "../support/ids.js";
import { numbersOf, testKey } from "../support/keys.js";
import { startCustody } from "./custody-rig.js";
import { memoryCluster, storedMessage, type MemberName } from "./memory-cluster.js";

const { keys } = memoryCluster();
const hourMs = 3_600_000;

const say = (signer: MemberName, type: string, more: object): StoredMessage => {
  const { subject = "", body } = examples[type] ?? {};
  return storedMessage(keys[signer], streamNames.keys, subject, { ...body, ...more });
};
const proposed = say("alice", "proposed", {
  ...numbersOf(testKey(1024)),
  time: timeFromNow(),
  expires: timeFromNow(60_000),
});
const { hash: proposal } = proposed;
const accept = (node: MemberName, party: number, signer = node): StoredMessage =>
  say(signer, "accepted", { node, party, proposal });
const accepted = [accept("n1", 1), accept("n2", 2), accept("n3", 3)];
const activated = say("alice", "activated", { proposal, accepted: [1, 2, 3] });
const truth = [proposed, ...accepted, activated];
const key = String(examples["proposed"]?.body["key"]);
const binding = { key, epoch: 0, party: 1, proposal };

describe("a node's share of a key that has been active", () => {
  let dataDir: string;
  beforeEach(async () => {
    dataDir = mkdtempSync(join(tmpdir(), "thsm-active-"));
    await (await ActiveDealings.open(dataDir)).addUnused(proposal);
    await (await KeyStore.open(dataDir)).save(binding, new Uint8Array(100));
  });
  afterEach(() => rmSync(dataDir, { recursive: true }));

  /** Whether n1 has its share still, when it has started so much later and read these messages. */
  async function keeps(messages: readonly StoredMessage[], laterMs: number): Promise<boolean> {
    const { store } = await startCustody(dataDir, messages, { laterMs });
    return store.has(binding);
  }

  const lies: [string, readonly StoredMessage[]][] = [
    ["NATS withholds the activation", [proposed, ...accepted]],
    [
      "NATS shows an abandonment before it that came too late",
      [proposed, ...accepted, say("alice", "abandoned", { proposal }), activated],
    ],
    [
      "cluster.toml has another identity for one of its nodes",
      [proposed, accept("n1", 1), accept("n2", 2), accept("n3", 3, "eve"), activated],
    ],
  ];
  for (const [what, messages] of lies) {
    it(`is not erased when ${what}`, async () => {
      expect(await keeps(truth, 0)).to.equal(true);
      expect(await keeps(messages, hourMs)).to.equal(true);
      expect(await keeps(truth, 2 * hourMs)).to.equal(true);
    });

    it(`is not erased when ${what}, even if the node has lost its records`, async () => {
      expect(await keeps(truth, 0)).to.equal(true);
      for (const name of ["active", "inventory"]) rmSync(join(dataDir, name), { force: true });
      expect(await keeps(messages, hourMs)).to.equal(true);
    });

    it(`is erased when ${what}, if the key was in fact never active`, async () => {
      expect(await keeps(messages, hourMs)).to.equal(false);
    });
  }

  it("is recorded on disk as active by a retry after the first write has failed", async () => {
    const path = join(dataDir, "active");
    const active = await ActiveDealings.open(dataDir);
    await active.add("old");
    renameSync(path, `${path}.aside`);
    mkdirSync(path);
    await active.remove("old");
    await failure(active.add(proposal), "ERR_JOURNAL");
    expect(active.has(proposal)).to.equal(false);
    rmdirSync(path);
    renameSync(`${path}.aside`, path);
    await active.add(proposal);
    expect((await ActiveDealings.open(dataDir)).has(proposal)).to.equal(true);
  });

  it("is erased when the key is destroyed", async () => {
    expect(await keeps(truth, 0)).to.equal(true);
    expect(
      await keeps([...truth, say("bob", "destroyed", { client: "bob", proposal })], 0),
    ).to.equal(false);
  });
});
