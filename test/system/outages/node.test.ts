/** @module One real node, whose disk fills up or whose process is killed, keeps its journal's hash chain, and its part in dealing a key. */
import { randomInt } from "node:crypto";
import { cp, readdir, readFile, rename, rm, mkdir } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { watch } from "node:fs";
import { expect } from "chai";
import type { SignRequest } from "../../../src/streams/wire/requests.js";
import { streamNames, formatSubject } from "../../../src/streams/wire/subjects.js";
import { clusterStatus } from "../../../src/health/index.js";
import { KeyStore } from "../../../src/node/vault/key-store.js";
import { testKey } from "../../support/keys.js";
import { eventually } from "../../support/eventually.js";
import { shareOf, type FakeClient, type ProposedKey } from "../../node/fake-client.js";
import { timeFromNow } from "../../support/ids.js";
import {
  expectContiguous,
  spawnNode,
  startManagedHarness,
  startServing,
  spawnNodeBy,
  spawnNodeAhead,
  type ChainedMessage,
  type Harness,
  type NodeProcess,
} from "../../node/harness.js";
import { isSlow } from "../../support/slow.js";
import { fillDisk, onSmallDisk } from "../../support/small-disk.js";
import { needs, slow } from "../../support/needs.js";

/** A node ignores a request that expired while it was down, so one burst of kills must be shorter than a request's life. */
const [bursts, kills] = [isSlow ? 25 : 1, 8];

describe("a node", function () {
  this.timeout(120_000);
  let harness: Harness;
  let alice: FakeClient;

  before(async () => {
    harness = await startManagedHarness();
    alice = await harness.client("alice");
  });
  after(() => harness.stop());

  describe("whose disk is full", function () {
    this.timeout(120_000);
    let node: NodeProcess;
    let key: ProposedKey;

    before(async () => {
      const config = await harness.configure("n2");
      await mkdir(harness.dataDir("n2"));
      node = spawnNodeBy(onSmallDisk(harness.dataDir("n2"), 8), config);
      await node.logged('"serving"');
      key = await alice.establish(testKey(1024), ["n2"]);
    });
    after(() => node.kill());

    const request = async (): Promise<SignRequest> => {
      const one = alice.request(key.id, { expires: timeFromNow(100_000) });
      await alice.send(one);
      return one;
    };
    const count = (text: string): number => node.output().split(text).length - 1;

    it("resumes once there is space, answers pending requests, and continues its hash chain", async () => {
      // The node looks for room by writing this file: it is created, and then removed.
      let renames = 0;
      const disk = `/proc/${node.child.pid}/root${harness.dataDir("n2")}`;
      const watcher = watch(disk, { persistent: false }, (event, name) => {
        if (event === "rename" && name === ".room") renames += 1;
      });
      const makeRoom = await fillDisk(node.child.pid ?? 0, harness.dataDir("n2"));
      // What was filled ahead is used up first.
      await eventually("the disk to be missed", async () => {
        await request();
        return count("signing nothing until there is room") === 1 || undefined;
      });
      const last = await request();
      // Whoever looks for it learns what it waits for.
      const { standing } = await clusterStatus(await harness.clientConfig("alice"));
      expect(standing.nodes.full).to.deep.equal(["n2"]);
      await eventually("a look that finds no room", () => renames >= 2);
      watcher.close();
      expect(node.child.exitCode).to.equal(null);
      expect(count('"event":"starting"')).to.equal(1);
      await makeRoom();
      await eventually(
        "the node to serve again",
        () => count('"event":"serving"') === 2 || undefined,
      );
      await eventually("an answer", () => alice.answerOf("n2", last));
      expectContiguous(await harness.chainOf("n2"));
      expect(await node.stop()).to.equal(0);
    });
  });

  needs(slow).describe("that crashes", function () {
    this.timeout(60_000 + bursts * kills * 6000);
    let config: string;
    let node: NodeProcess;
    let key: ProposedKey;

    before(async () => {
      // No checkpoint comes in while a chain is compared with its journal.
      config = await harness.configure("n1", "checkpointSeconds = 3600");
      node = await startServing(config);
      key = await alice.establish(testKey(1024), ["n1"]);
    });
    after(() => node.kill());

    const answersIn = (chain: readonly ChainedMessage[]): ChainedMessage[] =>
      chain.filter(({ message }) => message.subject.startsWith("thsm.v1.share."));

    /** Returns the number of requests, all of which the node has answered. */
    async function killUnderLoad(): Promise<number> {
      const sent: SignRequest[] = [];
      const loading = new AbortController();
      const load = (async () => {
        while (!loading.signal.aborted || sent.length <= 10 * kills) {
          const request = alice.request(key.id, { expires: timeFromNow(110_000) });
          sent.push(request);
          await alice.send(request);
          await sleep(isSlow ? 10 : 30);
        }
      })();
      for (let i = 0; i < kills; i++) {
        await sleep(randomInt(150));
        await node.kill();
        node = spawnNode(config);
        // Some die before they serve.
        if (i % 4 > 0) await node.logged('"serving"');
        else await sleep(randomInt(400));
      }
      loading.abort();
      await load;
      for (const request of sent) {
        // What was with a dead process comes back five seconds later.
        await eventually("every answer", () => alice.answerOf("n1", request), 30_000);
      }
      return sent.length;
    }

    it("answers every request once and continues its journal's hash chain, at whatever point kill -9 stops it", async () => {
      const earlier = answersIn(await harness.chainOf("n1")).length;
      let sent = 0;
      for (let i = 0; i < bursts; i++) sent += await killUnderLoad();

      // A node that runs may add to one stream while the next is read.
      await node.stop();
      const chain = await harness.chainOf("n1");
      expectContiguous(chain);
      const answers = answersIn(chain);
      expect(new Set(answers.map(({ message }) => message.subject)).size).to.equal(answers.length);
      expect(answers.length).to.equal(earlier + sent);
      const check = spawnNode(config, "--check");
      expect(await check.ended()).to.equal(0);
      expect(check.output()).to.contain(`, ${chain.length} journal messages verified`);
      node = await startServing(config);
    });

    it("publishes messages that it had journaled but not yet published", async () => {
      await node.stop();
      const event = { version: 1, type: "ignored", node: "n1", counts: ["ERR_EXPIRED 1"] };
      const subject = "thsm.v1.audit.node.n1";
      const body = { ...event, time: timeFromNow() };
      const { message } = await harness.journal("n1", streamNames.audit, subject, body);
      node = await startServing(config);
      const { share } = await alice.ask(key.id);
      // The node publishes to each stream independently.
      const marker = join(harness.dataDir("n1"), "published");
      await eventually(
        "the earlier messages",
        async () => Number(await readFile(marker, "utf8")) >= share.n,
      );
      const chain = await harness.chainOf("n1");
      expectContiguous(chain);
      expect(chain.map((one) => one.message.hash)).to.contain(message.hash);
    });

    it("republishes messages that NATS has lost", async () => {
      const kept = await alice.ask(key.id);
      await harness.server.stop();
      await cp(join(harness.dir, "store-0"), join(harness.dir, "backup"), { recursive: true });
      await harness.server.restart();
      const lost = await alice.ask(key.id);
      // The shares of a machine that lost power without having written them to disk. Stopped in
      // order, so that the consumer remembers the acknowledgement and does not bring the request back.
      await harness.server.stop();
      const path = join("jetstream", "THSM", "streams", "THSM_SHARE");
      const [store, backup] = [
        join(harness.dir, "store-0", path),
        join(harness.dir, "backup", path),
      ];
      await rm(store, { recursive: true });
      await cp(backup, store, { recursive: true });
      await harness.server.restart();
      const again = await eventually("the lost answer", () =>
        alice.answerOf("n1", lost.request).catch(() => undefined),
      );
      expect(again.message.hash).to.equal(lost.message.hash);
      const before = await alice.answerOf("n1", kept.request);
      expect(before?.message.hash).to.equal(kept.message.hash);
      expectContiguous(await harness.chainOf("n1"));
    });

    it("does not start from an old copy of its data", async () => {
      const data = harness.dataDir("n1");
      await node.stop();
      await cp(data, `${data}.old`, { recursive: true });
      node = await startServing(config);
      await alice.ask(key.id);
      await node.stop();
      await rename(data, `${data}.new`);
      await cp(`${data}.old`, data, { recursive: true });
      const stale = spawnNode(config);
      expect(await stale.ended()).to.equal(2);
      expect(stale.output()).to.contain("ERR_JOURNAL");
      await rm(data, { recursive: true });
      await rename(`${data}.new`, data);
      node = await startServing(config);
    });

    it("refuses to start while another instance of the node is running", async () => {
      const second = spawnNode(config);
      expect(await second.ended()).to.equal(2);
      expect(second.output()).to.contain("ERR_CONFLICT").and.to.contain(String(node.child.pid));
      await node.kill();
      node = await startServing(config);
      expect(await node.stop()).to.equal(0);
      const left = (await readdir(harness.dataDir("n1"))).filter((name) => name.includes("lock"));
      expect(left).to.have.length(1);
      node = await startServing(config);
    });
  });

  // In the gate, the simulator, node/share-intake and outages/recovery cover this.
  needs(slow).describe("that receives its share of a new key from a dealer", () => {
    const dealt = testKey(1024);
    const share = (party: number): Uint8Array => shareOf(dealt, party);
    let config: string;
    let node: NodeProcess;

    before(async () => {
      config = await harness.configure("n1");
      node = await startServing(config);
    });
    after(() => node.kill());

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
});
