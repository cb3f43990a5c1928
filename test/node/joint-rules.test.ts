/** @module Each rule of a joint dealing, against a member that breaks it. test/scheme has the rules of the arithmetic. */
import { rename } from "node:fs/promises";
import { expect } from "chai";
import { receiptsOf } from "../../src/client/changes/receipts.js";
import { KeyMaker } from "../../src/client/keygen/key-maker.js";
import { validFor } from "../../src/client/keys/decisions.js";
import { nodesWithShare } from "../../src/keys/dealing.js";
import { proposedNumbers } from "../../src/keys/group-key.js";
import { JointRound } from "../../src/keys/joint-round.js";
import { hashView } from "../../src/keys/joint.js";
import { unconfirmedNodes } from "../../src/keys/settlement.js";
import { requireAllowed } from "../../src/node/signing/policy.js";
import { openKey, schemeOfNew } from "../../src/scheme/index.js";
import type { EncryptedShare } from "../../src/streams/wire/deals.js";
import { reasonAfter } from "../../src/streams/wire/erasures.js";
import type { SignRequest } from "../../src/streams/wire/requests.js";
import { createRecipientKey } from "../../src/streams/wire/sealing.js";
import { toBase64url } from "../../src/base/util/encoding.js";
import { messageHeaders } from "../../src/streams/connection/headers.js";
import { shareMessage } from "../../src/streams/wire/share-message.js";
import { confirmationProof } from "../support/confirmation.js";
import { JointRig, keyId, nodes, type Body } from "./joint-rig.js";
import { memoryCluster, type MemberName } from "./memory-cluster.js";

const { cluster, keys } = memoryCluster({});
const everyone = [1, 2, 3];
const custodianKeys = [1, 3].map((i) =>
  toBase64url(Buffer.concat([Buffer.alloc(32, i), Buffer.alloc(32, i + 1)])),
);
const backup = { custodians: ["a", "b"], custodianKeys, opening: 2 };
const refusal = (work: Promise<unknown>) => work.then(() => "accepted", String);

describe("the rules of joint dealings:", () => {
  let rig: JointRig;
  beforeEach(async () => {
    rig = await JointRig.start();
  });
  afterEach(() => rig.close());

  /** The node changes its events of one type, and never ends an attempt. */
  function corrupt(node: string, type: string, change: (body: Body) => object | Promise<object>) {
    rig.tamper = async (body) => {
      if (body.node !== node) return body;
      if (body.type === "joint-refused") return undefined;
      return body.type === type ? { ...body, ...(await change(body)) } : body;
    };
  }

  function expectBlamed(node: string, reason: string): void {
    expect(rig.joint.end).to.contain(reason);
    expect(rig.joint.complaint?.blames).to.deep.equal([node]);
  }

  it("an attacker with a retired node's disk gets no share of the next dealing", async () => {
    let isRetired = false;
    await rig.close();
    rig = await JointRig.start((section) => {
      const own = memoryCluster(section).cluster;
      Object.assign(own.find("node", "n3")!, { retired: isRetired });
      return own;
    });
    await rig.propose("ed25519", 2);
    await rig.complete(everyone);
    isRetired = true;
    await rig.restart("n1", {});
    await rig.attempt([2, 3]);
    expect(rig.joint.end).to.contain("n3 is retired");
    expect(rig.senders("joint-dealt")).to.deep.equal([]);
  });

  describe("in a key generation,", () => {
    beforeEach(() => rig.propose("ed25519", 2));

    for (const [reason, section, more] of [
      ["a threshold of at least 3", { threshold: 3 }, {}],
      ["does not list custodian", {}, backup],
    ] as const) {
      it(`a node refuses a key that its own settings do not allow: ${reason}`, async () => {
        await rig.restart("n2", section);
        await rig.attempt(everyone, more);
        expect(rig.joint.end).to.contain(reason);
        expect(rig.senders("joint-dealt")).to.deep.equal([]);
        expect(rig.record.state).to.equal("abandoned");
      });
    }

    it("a dealing node cannot change its commitments after it has announced itself ready", async () => {
      corrupt("n3", "joint-dealt", async () => {
        const round = new JointRound(rig.record, rig.joint);
        const late = await round.scheme.contribute(round.plan, 3);
        const dealt = {
          view: hashView(rig.joint)!,
          commitments: late.commitments.map(toBase64url),
        };
        return { ...dealt, proof: toBase64url(late.prove(round.dealtContext("n3", dealt))) };
      });
      await rig.attempt(everyone);
      await rig.recordDealing();
      expectBlamed("n3", "invalid commitments");
    });

    it("a dealing node must prove that it knows its polynomial's constant term", async () => {
      corrupt("n3", "joint-dealt", () => ({ proof: "AAAA" }));
      await rig.attempt(everyone);
      await rig.recordDealing();
      expectBlamed("n3", "invalid commitments");
    });

    it("the attempt fails if a dealing node saw different recipient keys than the other nodes", async () => {
      corrupt("n3", "joint-dealt", () => ({ view: "0".repeat(64) }));
      await rig.attempt(everyone);
      expect(rig.joint.end).to.equal("n3: it dealt to other one-time keys");
    });

    it("a node deals nothing after another process has announced a recipient key in its name", async () => {
      const { publicKey: sealingKey } = await createRecipientKey();
      corrupt("n3", "joint-ready", () => ({ sealingKey }));
      await rig.attempt(everyone);
      expect(rig.senders("joint-dealt")).to.have.members(["n1", "n2"]);
    });

    it("the client cannot substitute its own key for the key that the nodes generated", async () => {
      await rig.attempt(everyone);
      const own = (await schemeOfNew("ed25519")!.prepare(0, () => undefined))(3, 2);
      await rig.recordDealing(proposedNumbers(own.record));
      expect(rig.joint.end).to.contain("does not match the dealers' commitments");
      expect(rig.shareCounts).to.deep.equal([0, 0, 0]);
    });

    it("the client cannot record a backup that the nodes did not make", async () => {
      const recording = () =>
        refusal(
          rig.publish("alice", {
            type: "backed-up",
            proposal: rig.record.dealing.hash,
            backup: "0".repeat(64),
            ...backup,
          }),
        );
      expect(await recording()).to.contain("other custodians");
      await rig.attempt(everyone);
      await rig.recordDealing();
      expect(await recording()).to.contain("other custodians");
    });

    it("an absent node holds no share, and cannot accept the key in place of a participating node", async () => {
      await rig.complete([1, 3]);
      expect(rig.shareCounts).to.deep.equal([1, 0, 1]);
      expect(unconfirmedNodes(rig.record.dealing)).to.deep.equal([]);
      const accepting = rig.publish("n2", {
        type: "joint-accepted",
        party: 2,
        proposal: rig.joint.dealing,
      });
      expect(await refusal(accepting)).to.contain("took no part");
    });

    describe("if the sub-share from node n3 to node n1 is lost,", () => {
      beforeEach(async () => {
        rig.drops = ({ subject }) => subject.includes(".n3.n1.");
        await rig.attempt(everyone);
      });
      async function sendWrong(signer: MemberName): Promise<void> {
        const real = JSON.parse(
          Buffer.from(rig.packets.find(rig.drops)!.data).toString(),
        ) as EncryptedShare;
        const plain = Buffer.concat([Buffer.of(0, 32), Buffer.alloc(32, 1)]);
        const message = await shareMessage(
          "sub-share",
          keys[signer],
          Object.assign(real, { to: "n1" }),
          plain,
        );
        rig.deliver({
          subject: message.subject,
          data: message.payload,
          headers: messageHeaders(message),
        });
      }

      it("no node signs, and the key cannot be activated", async () => {
        await rig.recordDealing();
        expect(rig.shareCounts).to.deep.equal([0, 1, 1]);
        const test = { client: "alice", key: keyId, epoch: 0, kind: "test" } as SignRequest;
        const entry = rig.running.get("n2")!.directory.find(keyId)!;
        expect(() => requireAllowed(test, entry, cluster)).to.throw("not all nodes have accepted");
        expect(await refusal(rig.activate())).to.contain("fewer parties accepted");
      });

      it("n1 blames n3 for then sending an invalid sub-share, and all shares are erased", async () => {
        await sendWrong("n3");
        await rig.recordDealing();
        expectBlamed("n3", "an invalid sub-share");
        expect(rig.shareCounts).to.deep.equal([0, 0, 0]);
        expect(nodesWithShare(rig.record.dealing)).to.deep.equal([]);
      });

      it("n1 ignores a sub-share that n3 has not signed, and accepts the sub-share that n3 sends again", async () => {
        await sendWrong("n2");
        rig.drops = () => false;
        await rig.recordDealing();
        expect(rig.shareCounts).to.deep.equal([1, 1, 1]);
      });

      it("n1 reports the missing sub-share before a client with a short timeout gives up", async () => {
        await rig.recordDealing(validFor(24_000));
        const now = performance.now.bind(performance);
        performance.now = () => now() + 6000;
        await rig.settle().finally(() => Reflect.deleteProperty(performance, "now"));
        expectBlamed("n3", "no sub-share");
      });

      it("a restart of n1 aborts the attempt, but a restart of a node that already has its share does not", async () => {
        await rig.recordDealing();
        await rig.restart("n2", {});
        expect(rig.joint.end).to.equal(undefined);
        await rig.restart("n1", {});
        await rig.settle();
        expect(rig.joint.end).to.contain("n1: this node has restarted");
        expect(rig.shareCounts).to.deep.equal([0, 0, 0]);
      });
    });
  });

  describe("for an active key,", () => {
    beforeEach(async () => {
      await rig.propose("ed25519", 2);
      await rig.complete(everyone);
    });

    it("a refresh changes nothing but the shares", async () => {
      expect(await refusal(rig.attempt([1, 2], backup))).to.contain("no custodians");
      expect(await refusal(rig.attempt([1]))).to.contain("must name 2 dealers");
      await rig.attempt([1, 2]);
      const changes = {
        token: "other",
        requires: ["resharing"],
        clients: ["bob"],
        purpose: "redeal",
        transcript: "0".repeat(64),
      };
      for (const [field, value] of Object.entries(changes)) {
        expect(await refusal(rig.recordDealing({ [field]: value }))).to.contain(
          `changes the key's ${field}`,
        );
      }
      expect(await refusal(rig.recordDealing({ threshold: 3 }))).to.contain("another threshold");
      expect(await refusal(rig.recordDealing({ minimum: 2 }))).to.contain("all parties");
    });

    it("a request for the old refresh protocol, which has no proofs, ends at once", async () => {
      const { hash: proposal } = rig.record.dealing;
      await rig.publish("alice", {
        type: "refresh-proposed",
        proposal,
        dealers: [1, 2],
        ...validFor(60_000),
      });
      expect(rig.record.changes.at(-1)?.end).to.equal("the key needs a joint refresh");
      await rig.complete([1, 2]);
      expect(rig.record.dealing.epoch).to.equal(1);
    });

    for (const purpose of ["refresh", "resharing"]) {
      it(`an attacker with a copy of a holder's identity key gets no sub-share in a ${purpose}`, async () => {
        const { publicKey: sealingKey } = await createRecipientKey();
        const redeal = purpose === "refresh" ? undefined : await rig.request(nodes);
        for (const forged of [{ sealingKey }, { sealingKey, proof: undefined }]) {
          corrupt("n3", "joint-ready", () => forged);
          await rig.attempt([1, 2], { redeal });
          expectBlamed("n3", "an invalid announcement");
          expect(rig.senders("joint-dealt")).to.deep.equal([]);
        }
      });
    }

    it("a resharing needs k holders' approvals, or all holders' approvals if it changes the custodians or clients", async () => {
      for (const [approvers, more] of [
        [["n1"], {}],
        [["n1", "n3"], {}],
        [["n1", "n2"], backup],
        [["n1", "n2"], { clients: ["bob"] }],
      ] as const) {
        const redeal = await rig.request(approvers, more);
        expect(await refusal(rig.attempt([1, 2], { redeal }))).to.contain("approved it");
      }
    });

    it("a node deals only if its own console has the approval, whatever approval the stream shows", async () => {
      const redeal = await rig.request(["n1"]);
      await rig.publish("n2", { type: "redeal-approved", proposal: redeal });
      await rig.attempt([1, 2], { redeal });
      expect(rig.joint.end).to.equal("n2: this node's administrator has not approved the request");
    });

    it("a node that has approved an unfinished redeal takes part in no refresh", async () => {
      await rig.request(["n3"]);
      await rig.attempt([1, 2]);
      expect(rig.joint.end).to.contain("has approved a redeal");
    });

    it("one approval of a resharing allows 16 attempts, and a veto aborts the running attempt", async () => {
      const redeal = await rig.request(["n1", "n2"]);
      for (let i = 0; i < 16; i++) await rig.attempt([1, 2], { redeal });
      expect(await refusal(rig.attempt([1, 2], { redeal }))).to.contain("covers 16 attempts");
      await rig.recordDealing();
      expect(rig.shareCounts).to.deep.equal([2, 2, 2]);
      await rig.publish("n3", { type: "redeal-vetoed", proposal: redeal });
      expect(rig.shareCounts).to.deep.equal([1, 1, 1]);
    });

    it("no approval makes a node release its share of a key that the nodes generated", async () => {
      const { publicKey: sealingKey } = await createRecipientKey();
      await rig.request(nodes, { type: "redeal-proposed", sealingKey });
      expect(rig.senders("redeal-released")).to.deep.equal([]);
    });

    it("old shares are kept until all new holders have proved that they have their new shares", async () => {
      const { proofs } = rig.record.dealing;
      corrupt("n3", "joint-confirmed", () => ({ proof: proofs.get(3) }));
      await rig.complete([1, 2]);
      expect(unconfirmedNodes(rig.record.dealing)).to.deep.equal(["n3"]);
      expect(rig.shareCounts).to.deep.equal([2, 2, 2]);
      corrupt("n3", "joint-confirmed", () => ({ type: "refreshed-confirmed", proof: undefined }));
      await rig.complete([1, 2]);
      expect(rig.shareCounts).to.deep.equal([3, 3, 3]);
      rig.tamper = (body) => body;
      await rig.complete([1, 2]);
      expect(rig.shareCounts).to.deep.equal([1, 1, 1]);
    });

    it("all nodes keep their old shares while one node's secret file is missing, and erase them once it is back", async () => {
      const secret = `${rig.dataDir("n3")}/secret`;
      await rig.attempt([1, 2]);
      await rig.recordDealing();
      await rename(secret, `${secret}.aside`);
      await rig.activate();
      expect(rig.shareCounts).to.deep.equal([2, 2, 2]);
      await rename(`${secret}.aside`, secret);
      for (let ticks = 0; ticks < 30; ticks++) await rig.settle();
      expect(rig.shareCounts).to.deep.equal([1, 1, 1]);
    });

    it("a node that a resharing removes keeps its old share if the new holders' proofs are for a different public key", async () => {
      const redeal = await rig.request(nodes, {}, ["n2", "n3"]);
      await rig.attempt([1, 2], { redeal });
      rig.tamper = (body) => (body.node === "n1" ? body : undefined);
      const other = (await schemeOfNew("ed25519")!.prepare(0, () => undefined))(2, 2);
      await rig.recordDealing(proposedNumbers(other.record));
      const { dealing: proposal } = rig.joint;
      const parties = [
        ["n2", 1],
        ["n3", 2],
      ] as const;
      for (const [node, party] of parties)
        await rig.publish(node, { type: "joint-accepted", proposal, party });
      await rig.activate();
      for (const [node, party] of parties) {
        const proof = await confirmationProof(
          rig.record.dealing,
          openKey(other.record),
          party,
          other.secretOf(party),
        );
        await rig.publish(node, { type: "joint-confirmed", proposal, party, proof });
      }
      expect(unconfirmedNodes(rig.record.dealing)).to.deep.equal([]);
      expect(rig.shareCounts[0]).to.equal(1);
      expect(rig.running.get("n1")?.custody.kept.map(({ cause }) => cause)).to.deep.equal([
        "unproven",
      ]);
    });

    it("a node still counts as holding its old share if its erasure receipt lists a remaining share that THSM_KEY does not know", async () => {
      corrupt("n3", "joint-erased", () => ({ holds: ["f".repeat(64)] }));
      await rig.complete([1, 2]);
      expect(rig.record.others.map(nodesWithShare)).to.deep.equal([["n3"]]);
      const honest = rig.bodies.find(({ type, node }) => type === "joint-erased" && node === "n1");
      expect(honest?.["holds"]).to.deep.equal([rig.record.dealing.hash]);
    });

    it("an erasure receipt that lists an unknown remaining share is refused while NATS hides the new shares' confirmations", async () => {
      rig.tamper = (body) => (body.type === "joint-confirmed" ? undefined : body);
      await rig.complete([1, 2]);
      const receipt = {
        type: "joint-erased",
        party: 3,
        proposal: rig.joint.dealing,
        holds: ["f".repeat(64)],
      };
      expect(await refusal(rig.publish("n3", receipt))).to.contain("still holds a share");
    });

    it("a new holder's missing confirmation is reported even if all old holders are lost", async () => {
      rig.tamper = (body) => (body.type === "joint-confirmed" ? undefined : body);
      await rig.complete([1, 2]);
      const record = { ...rig.record, others: [{ ...rig.record.others[0], lost: nodes }] };
      const receipts = receiptsOf(record as never, []);
      expect(receipts).to.deep.include({ pending: [], unconfirmed: nodes });
    });

    it("the key's record stays bounded in size over many refreshes", async () => {
      const sizes: number[][] = [];
      for (let i = 0; i < 20; i++) {
        await rig.complete([1, 2]);
        sizes.push([rig.record.changes.length, rig.record.others.length]);
      }
      expect(sizes.at(-1)).to.deep.equal(sizes.at(-2));
    });
  });

  describe("for a key that a dealer created,", () => {
    async function expectNoSubShare(redeal: string): Promise<void> {
      await rig.attempt([1, 2], { redeal });
      const { publicKey: sealingKey } = await createRecipientKey();
      await rig.publish("n3", {
        type: "joint-ready",
        proposal: rig.joint.hash,
        sealingKey,
        subsetKeys: [],
      });
      expectBlamed("n3", "an invalid announcement");
      expect(rig.packets).to.deep.equal([]);
    }

    it("a node's joint dealing events are refused if they name a dealing of the old refresh protocol", async () => {
      for (const node of nodes) await rig.restart(node, undefined);
      await rig.deal(nodes);
      const { hash, proposal: first } = rig.record;
      const refresh = await rig.publish("alice", {
        type: "refresh-proposed",
        proposal: hash,
        dealers: [1, 2],
        ...validFor(60_000),
      });
      rig.running.clear();
      const sealingKey = `${"B".repeat(42)}A`;
      for (const node of nodes)
        await rig.publish(node, { type: "refresh-ready", proposal: refresh, sealingKey });
      for (const node of ["n1", "n2"])
        await rig.publish(node, {
          type: "refresh-dealt",
          proposal: refresh,
          commitments: ["AQAB"],
        });
      const proposal = await rig.publish(
        "alice",
        Object.assign({}, first, {
          type: "refreshed",
          refresh,
          epoch: 1,
          minimum: 3,
        }) as unknown as Body,
      );
      for (const fields of [
        { type: "joint-erased", holds: [] },
        { type: "joint-accepted" },
        { type: "joint-rejected", code: "ERR_EXPIRED", reason: "" },
        { type: "joint-confirmed", proof: "AAAA" },
      ]) {
        expect(await refusal(rig.publish("n3", { proposal, party: 3, ...fields }))).to.match(
          /no joint dealing|does not apply/,
        );
      }
    });

    it("an impostor cannot get a holder's sub-shares as if it were a new node by forging the holder's erasure receipt", async () => {
      await rig.deal(nodes);
      rig.running.delete("n3");
      const { hash: proposal } = rig.record;
      await rig.publish("bob", {
        type: "destroyed",
        proposal,
        reason: reasonAfter("1".repeat(64), "stale"),
      });
      await rig.publish("n3", { type: "erased", proposal, party: 3 });
      await expectNoSubShare(await rig.request(["n1", "n2"]));
    });

    it("a node whose acceptance of the key is not on record gets sub-shares as a new node only if the approved request lists it as absent", async () => {
      await rig.deal(["n1", "n2"]);
      rig.running.delete("n3");
      const proposal = await rig.request(["n1", "n2"]);
      await expectNoSubShare(proposal);
      // A node acts on only one approved request for a key.
      await rig.publish("alice", { type: "redeal-ended", proposal, reason: "replaced" });
      await rig.restart("n3", {});
      await rig.complete([1, 2], { redeal: await rig.request(["n1", "n2"], { absent: ["n3"] }) });
      expect(rig.shareCounts).to.deep.equal([1, 1, 1]);
    });
  });

  describe("a client that finds an existing key with the id of the key that it is to generate", () => {
    function generate(isDealerless: boolean): Promise<string> {
      const ready = () => Promise.resolve();
      const bus = {
        keys: { catchUp: ready, until: ready, record: () => rig.record, info: () => ({}) },
      };
      const context = {
        config: { name: "alice", enrollmentMs: 1000 },
        cluster,
        closing: new AbortController().signal,
        sweep: ready,
      };
      const options = { token: "zones", label: "", algorithm: "ed25519", isDealerless } as const;
      return refusal(
        new KeyMaker(context as never).findOrMake(bus as never, options, Date.now() + 60_000),
      );
    }

    it("refuses the key if another client created it", async () => {
      await rig.deal(nodes, "bob");
      expect(await generate(false)).to.contain("client bob has created a key of its own");
    });

    it("accepts an existing key that it dealt itself, unless the caller asks for generation without a dealer", async () => {
      await rig.deal(nodes);
      expect(await generate(false)).to.equal("accepted");
      expect(await generate(true)).to.contain("has dealt key");
    });

    it("refuses the key if fewer than k nodes have confirmed it", async () => {
      rig.tamper = (body) =>
        body.type === "joint-confirmed" && body.node !== "n1" ? undefined : body;
      await rig.propose("ed25519", 2);
      await rig.complete(everyone);
      expect(await generate(true)).to.contain("n2, n3 did not confirm");
    });
  });

  it("a node is blamed in a P-256 generation unless it commits to exactly the shared random seeds that it must distribute", async () => {
    await rig.propose("p256", 3);
    corrupt("n3", "joint-ready", () => ({ subsetKeys: ["A".repeat(43)] }));
    await rig.attempt(everyone);
    expectBlamed("n3", "an invalid announcement");
  });
});
