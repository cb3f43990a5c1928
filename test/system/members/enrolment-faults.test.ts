/** @module A node's part in dealing a key, while the node or NATS is killed or the dealer disappears. */
import { readdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import { KeyStore } from "../../../src/node/vault/key-store.js";
import { formatSubject, streamNames } from "../../../src/streams/wire/subjects.js";
import { testKey } from "../../support/keys.js";
import { eventually } from "../../support/eventually.js";
import { shareOf, type FakeClient, type ProposedKey } from "../../node/fake-client.js";
import { timeFromNow } from "../../support/ids.js";
import {
  spawnNodeAhead,
  startManagedHarness,
  startServing,
  type Harness,
  type NodeProcess,
} from "../../node/harness.js";

const dealt = testKey(1024);
const share = (party: number): Uint8Array => shareOf(dealt, party);

describe("a node that receives its share of a new key from a dealer", function () {
  this.timeout(120_000);
  let harness: Harness;
  let alice: FakeClient;
  let config: string;
  let node: NodeProcess;

  before(async () => {
    harness = await startManagedHarness();
    alice = await harness.client("alice");
    config = await harness.configure("n1");
    node = await startServing(config);
  });
  after(() => harness.stop());

  const filesOf = (key: string): Promise<string[]> => harness.keyFiles("n1", key);
  const settled = (): Promise<void> => alice.settle(dealt, "n1");
  const typesOf = (key: string): Promise<string[]> => alice.nodeEventTypes(key);

  describe("if the dealer has died", () => {
    /** Past the proposal's expiry and the 30 s that a node allows for other clocks. */
    const aheadMs = 65_000;
    const expiring = (): { expires: string } => ({ expires: timeFromNow(30_000) });
    /** Still in time by the clock that is ahead. */
    const lasting = (): { expires: string } => ({ expires: timeFromNow(110_000) });
    async function restartAhead(on: "start" | "signal"): Promise<void> {
      await node.kill();
      node = spawnNodeAhead(config, aheadMs, on);
      await node.logged('"serving"');
    }
    afterEach(async () => {
      await node.kill();
      node = await startServing(config);
    });

    it("withdraws its acceptance once the key's proposal has expired, and then erases its share", async () => {
      await restartAhead("signal");
      const proposed = await alice.propose(dealt, expiring());
      await alice.deal(proposed, await alice.event(proposed.id, "n1", "ready"));
      await alice.event(proposed.id, "n1", "accepted");
      expect(await filesOf(proposed.id)).to.have.length(1);
      node.child.kill("SIGUSR2");
      const { code } = await alice.event(proposed.id, "n1", "rejected");
      expect(code).to.equal("ERR_EXPIRED");
      await alice.event(proposed.id, "n1", "erased");
      expect(await filesOf(proposed.id)).to.deep.equal([]);
      expect((await alice.ask(proposed.id, lasting())).share.code).to.equal("ERR_KEY_NOT_ACTIVE");
    });

    it("withdraws its acceptance and erases its share even if it was down when the key's proposal expired", async () => {
      const proposed = await alice.propose(dealt, expiring());
      await alice.deal(proposed, await alice.event(proposed.id, "n1", "ready"));
      await alice.event(proposed.id, "n1", "accepted");
      await restartAhead("start");
      await alice.event(proposed.id, "n1", "erased");
      expect(await filesOf(proposed.id)).to.deep.equal([]);
    });

    it("keeps its share when the key was activated in time", async () => {
      const proposed = await alice.establish(dealt, ["n1"], expiring());
      await restartAhead("start");
      expect((await alice.ask(proposed.id, lasting())).share.kind).to.equal("shares");
    });
  });

  describe("after a crash", () => {
    it("that came before it accepted the share, announces a new recipient key and accepts the share when it is resent", async () => {
      const proposed = await alice.propose(dealt);
      const first = await alice.event(proposed.id, "n1", "ready");
      await node.kill();
      await alice.deal(proposed, first);
      node = await startServing(config);
      const second = await alice.event(proposed.id, "n1", "ready", 2);
      expect(second.sealingKey).to.not.equal(first.sealingKey);
      await alice.deal(proposed, second);
      await alice.event(proposed.id, "n1", "accepted");
    });

    it("erases its shares of keys that were destroyed meanwhile, before it signs anything", async () => {
      const proposed = await alice.establish(dealt, ["n1"]);
      const abandoned = await alice.propose(dealt);
      await alice.deal(abandoned, await alice.event(abandoned.id, "n1", "ready"));
      await alice.event(abandoned.id, "n1", "accepted");
      await node.kill();
      const request = alice.request(proposed.id);
      await alice.send(request);
      await alice.decide("destroyed", proposed);
      await alice.decide("abandoned", abandoned);
      node = await startServing(config);
      expect(await filesOf(proposed.id)).to.deep.equal([]);
      expect(await filesOf(abandoned.id)).to.deep.equal([]);
      await alice.event(abandoned.id, "n1", "erased");
      await alice.event(proposed.id, "n1", "erased");
      const answer = await eventually("the answer", () => alice.answerOf("n1", request));
      expect(answer.share.code).to.equal("ERR_KEY_NOT_ACTIVE");
      const chain = await harness.chainOf("n1");
      const numberOf = (hash: string | undefined): number =>
        chain.find(({ message }) => message.hash === hash)?.n ?? 0;
      const erased = chain.findLast(({ message }) => message.subject.includes(proposed.id));
      expect(numberOf(answer.message.hash)).to.be.greaterThan(erased?.n ?? Infinity);
    });

    it("that left its acceptance in the journal but unpublished, publishes exactly one acceptance", async () => {
      const proposed = await alice.propose(dealt);
      await alice.event(proposed.id, "n1", "ready");
      await node.kill();
      const { id: key, proposal } = proposed;
      const store = await KeyStore.open(harness.dataDir("n1"));
      await store.save({ key, epoch: 0, party: 1, proposal }, share(1));
      const body = { version: 1, type: "accepted", key, node: "n1", party: 1, proposal };
      const subject = formatSubject({ kind: "key", key });
      await harness.journal("n1", streamNames.keys, subject, { ...body, time: timeFromNow() });
      node = await startServing(config);
      await settled();
      expect(await typesOf(key)).to.deep.equal(["ready", "accepted"]);
    });

    it("publishes the key events that it had not yet published", async () => {
      const proposed: ProposedKey = await alice.propose(dealt);
      await alice.deal(proposed, await alice.event(proposed.id, "n1", "ready"));
      await alice.event(proposed.id, "n1", "accepted");
      await node.stop();
      node = await startServing(config);
      await settled();
      expect(await typesOf(proposed.id)).to.deep.equal(["ready", "accepted"]);
    });
  });

  it("fetches its share itself if the NATS consumer does not deliver the share", async () => {
    const proposed = await alice.establish(dealt, ["n1"]);
    expect(await filesOf(proposed.id)).to.have.length(1);
    // What was seen after SIGKILL: the stream starts anew behind its consumer.
    await harness.server.kill();
    const messages = join(harness.dir, "store-0/jetstream/THSM/streams/THSM_DEAL/msgs");
    // nats-server 2.15 starts a new block when the queue becomes empty, which depends on the node's acknowledgement.
    expect((await readdir(messages)).join()).to.match(/\d\.blk/);
    await rm(messages, { recursive: true });
    await harness.server.restart();
    await alice.establish(dealt, ["n1"]);
  });
});
