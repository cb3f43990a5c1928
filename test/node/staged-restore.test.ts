/** @module Anyone can compute k−1 shares that match a public key, so all holders of a dealer's dealing must prove theirs. */
import { randomBytes } from "node:crypto";
import { expect } from "chai";
import { receiptsOf } from "../../src/client/changes/receipts.js";
import { proposalOf } from "../../src/client/keygen/key-proposal.js";
import { validFor } from "../../src/client/keys/decisions.js";
import { custodianApprovalBytes } from "../../src/identity/custodian.js";
import { proposedNumbers } from "../../src/keys/group-key.js";
import { findFalselyConfirmed, unprovenNodes } from "../../src/keys/settlement.js";
import { describeReceipts } from "../../src/admin/key/views/changes.js";
import { serializeKeyShare } from "../../src/scheme/index.js";
import { productOfPowers } from "../../src/scheme/math/modexp.js";
import { dealKey, withRecord } from "../../src/scheme/rsa/dealer.js";
import { dealOverIntegers } from "../../src/scheme/rsa/integer-dealer.js";
import { recordOf } from "../../src/scheme/rsa/party.js";
import type { StoredMessage } from "../../src/streams/wire/envelope.js";
import { shareMessage } from "../../src/streams/wire/share-message.js";
import { toBase64url } from "../../src/base/util/encoding.js";
import { randomId } from "../support/ids.js";
import { testKey, testPrimes } from "../support/keys.js";
import { entryOf, keyOf, rosterCluster } from "../support/rosters.js";
import { JointRig, keyId, nodes, type Body } from "./joint-rig.js";

type Dealt = ReturnType<typeof withRecord>;

const real = testKey(1024);
const backup = "b".repeat(64);
const custodians = ["x1", "x2"];
const custodianKeys = custodians.map((one) =>
  toBase64url(
    Buffer.concat([Buffer.from(keyOf(one).publicKey.text, "base64url"), randomBytes(32)]),
  ),
);
const test = (): object => ({ session: randomId(), rid: randomId() });
const random = (length: number): bigint => BigInt(`0x${randomBytes(length).toString("hex")}`);

/** With v = w^e, v^d is w. Two chosen shares and w determine the third verification key. */
function forge(): Dealt {
  const { modulus, publicExponent } = real.group;
  const [w, chosen] = [random(100) ** 2n % modulus, [random(100), random(101), 1n] as const];
  const v = productOfPowers([[w, publicExponent]], modulus);
  const terms = { modulus, publicExponent, threshold: 3, parties: 3 };
  const { group, shares } = withRecord(terms, (party) => chosen[party - 1]!, v);
  const last = (w * productOfPowers([[v, 3n * (chosen[1] - chosen[0])]], modulus)) % modulus;
  return { group: { ...group, verificationKeys: group.verificationKeys.with(2, last) }, shares };
}

describe("the shares that a restore replaces", () => {
  let rig: JointRig;
  let first: string;

  async function deliver(proposal: string, epoch: number, { group, shares }: Dealt): Promise<void> {
    const ready = rig.bodies.filter((one) => one["proposal"] === proposal && "sealingKey" in one);
    for (const { node = "", ...body } of ready) {
      const [party, sealingKey] = [Number(body["party"]), String(body["sealingKey"])];
      const to = { key: keyId, epoch, client: "alice", node, party, proposal, sealingKey };
      const share = serializeKeyShare(shares[party - 1]!, group);
      const message = (await shareMessage("dealt", keyOf("alice"), to, share)) as StoredMessage;
      rig.running.get(node)!.custody.handle({ message, ack() {}, retry() {} });
    }
    await rig.settle();
  }

  /** Returns the hash of the new dealing, which is not activated yet. */
  async function restore(dealt: Dealt, parties: readonly string[] = nodes): Promise<string> {
    const sharing = { threshold: dealt.group.threshold, parties, ...validFor(100_000) };
    const identities = parties.map((node) => keyOf(node).publicKey.text);
    const request = { proposal: first, ...sharing, identities, reason: "", restores: backup };
    const sealingKey = toBase64url(randomBytes(32));
    const redeal = await rig.publish("alice", { type: "redeal-wished", ...request, sealingKey });
    for (const [i, one] of custodians.entries()) {
      const signature = toBase64url(keyOf(one).sign(custodianApprovalBytes(redeal)));
      const approval = { proposal: redeal, custodian: custodianKeys[i], signature };
      await rig.publish("alice", { type: "redeal-vouched", ...approval });
    }
    const own = {
      ...proposedNumbers(recordOf(dealt.group)),
      type: "redealt",
      redeal,
      epoch: 1,
      minimum: parties.length,
    };
    const hash = await rig.publish(
      "alice",
      Object.assign({}, rig.record.proposal, sharing, own as Body),
    );
    await deliver(hash, 1, dealt);
    return hash;
  }

  const holders = (): string[] =>
    nodes.filter((node) =>
      rig.running.get(node)?.store.has({ key: keyId, epoch: 0, proposal: first }),
    );
  const report = (): string => describeReceipts(receiptsOf(rig.record, []));

  async function start(key: Dealt = real): Promise<void> {
    const roster = { quorum: 2, archiving: ["aud"] };
    rig = await JointRig.start(() =>
      rosterCluster({ node: nodes.map((one) => entryOf(one)), roster }),
    );
    const terms = {
      client: "alice",
      threshold: 2,
      minimum: 3,
      enrollmentMs: 60_000,
      maxInputs: 64,
    };
    const names = { token: "zones", label: "" };
    first = await rig.publish("alice", proposalOf(terms, keyId, names, recordOf(key.group), nodes));
    await deliver(first, 0, key);
    const custody = { backup, opening: 2, custodians, custodianKeys };
    await rig.publish("alice", { type: "backed-up", proposal: first, ...custody });
    await rig.publish("alice", {
      type: "activated",
      proposal: first,
      accepted: [1, 2, 3],
      ...test(),
    });
  }
  const activate = (proposal: string): Promise<string> =>
    rig.publish("alice", { type: "redealt-activated", proposal, ...test() });
  const causes = (): string[] => rig.running.get("n1")!.custody.kept.map(({ cause }) => cause);
  afterEach(() => rig.close());

  for (const hasLastProof of [false, true]) {
    it(`stay if two forged shares are proved, and the third has ${hasLastProof ? "a copied" : "no"} proof`, async () => {
      await start();
      rig.running.delete("n3");
      const proposal = await restore(forge());
      await rig.publish("n3", { type: "redealt-accepted", proposal, party: 3 });
      await activate(proposal);
      const proof = rig.record.dealing.proofs.get(1);
      if (hasLastProof)
        await rig.publish("n3", { type: "share-proved", proposal, party: 3, proof });
      await rig.publish("n3", { type: "redealt-confirmed", proposal, party: 3 });
      expect(rig.record.dealing.confirmed.size).to.equal(3);
      expect(unprovenNodes(rig.record.dealing)).to.deep.equal(["n3"]);
      // Release 0.5.0 skips the proofs, so they must not change what the rules use.
      expect(findFalselyConfirmed(rig.record.dealing)).to.deep.equal([]);
      expect(holders()).to.deep.equal(["n1", "n2"]);
      expect(causes()).to.deep.equal(["unproven"]);
      expect(report()).to.include("still usable").and.not.include("thsm node erase");
    });
  }

  it("are erased once all holders have proved their new shares", async () => {
    await start();
    await activate(await restore(real));
    expect(rig.shareCounts).to.deep.equal([1, 1, 1]);
    expect(report()).to.equal("no older share is left of this key");
  });

  it("are erased once a node that has confirmed without a proof is upgraded", async () => {
    await start();
    const proposal = await restore(real);
    rig.running.delete("n3");
    await activate(proposal);
    await rig.publish("n3", { type: "redealt-confirmed", proposal, party: 3 });
    expect(causes()).to.deep.equal(["unproven"]);
    await rig.restart("n3", {});
    await rig.settle();
    expect(rig.shareCounts).to.deep.equal([1, 1, 1]);
    expect(report()).to.equal("no older share is left of this key");
  });

  it("are erased on a former holder that is upgraded after the holders have erased theirs", async () => {
    await start();
    const holding = ["n1", "n2"];
    const proposal = await restore(
      dealKey({ ...testPrimes(1024), parties: 2, threshold: 2 }),
      holding,
    );
    // Release 0.5.0 erases without proofs, while n3 is down.
    const vaults = holding.map((node) => rig.running.get(node)!.store);
    rig.running.delete("n3");
    rig.tamper = (body) => (/share-proved|erasure-scheduled/.test(body.type) ? undefined : body);
    await activate(proposal);
    rig.running.clear();
    rig.tamper = (body) => body;
    for (const [i, vault] of vaults.entries()) {
      await vault.erase({ key: keyId, epoch: 0, proposal: first });
      await rig.publish(holding[i]!, { type: "redealt-erased", proposal: first, party: i + 1 });
    }
    for (const node of nodes) await rig.restart(node, {}).then(() => rig.settle());
    expect(holders()).to.deep.equal([]);
  });

  it("stay in use if a retired client deals, because the nodes refuse its shares", async () => {
    await start();
    await rig.adopt({ retire: ["alice"] });
    await restore(real);
    expect([...rig.record.others[0]!.rejected.values()]).to.deep.equal(
      nodes.map(() => "client alice may not use token zones"),
    );
    expect(rig.shareCounts).to.deep.equal([1, 1, 1]);
  });

  it("stay if the client is retired by the time that the new shares are proved", async () => {
    await start();
    const proposal = await restore(real);
    await rig.adopt({ retire: ["alice"] });
    await activate(proposal);
    expect(unprovenNodes(rig.record.dealing)).to.deep.equal([]);
    expect(holders()).to.deep.equal(nodes);
    expect(causes()).to.deep.equal(["restored"]);
  });

  describe("of an imported RSA key", () => {
    const key = { ...testPrimes(1024), publicExponent: 65537n, parties: 3, threshold: 2 };

    /** As release 0.5.0 deals. */
    const withRandomBase = (): Dealt => {
      const { group, shares } = dealOverIntegers(key);
      return withRecord(group, (party) => shares[party - 1]!.secret, random(50) ** 2n);
    };

    it("are erased if the dealer derives the verification base from the public key", async () => {
      await start(withRandomBase());
      await activate(await restore(dealOverIntegers(key)));
      expect(rig.shareCounts).to.deep.equal([1, 1, 1]);
      expect(report()).to.equal("no older share is left of this key");
    });

    it("are erased by a joint refresh of a key that was imported with a random base", async () => {
      await start(withRandomBase());
      await rig.attempt([1, 2]);
      await rig.recordDealing({ redeal: undefined });
      await rig.activate();
      expect([rig.record.dealing.epoch, ...rig.shareCounts]).to.deep.equal([1, 1, 1, 1]);
    });

    it("stay if the dealer chooses another base, even after a joint refresh with valid proofs", async () => {
      await start(dealOverIntegers(key));
      await activate(await restore(withRandomBase()));
      await rig.attempt([1, 2]);
      await rig.recordDealing({ redeal: undefined });
      await rig.activate();
      expect(unprovenNodes(rig.record.dealing)).to.deep.equal([]);
      expect(holders()).to.deep.equal(nodes);
      expect(causes()).to.deep.equal(["unproven"]);
      expect(report()).to.include("still usable").and.not.include("thsm node erase");
    });
  });
});
