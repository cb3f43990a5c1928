/** @module What the nodes, the rules and the client allow after a share or a whole node is lost. */
import { readdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import { parseStatement } from "../../src/keys/ceremony/statement-text.js";
import type { GuardStatement } from "../../src/keys/ceremony/statement.js";
import { spareWarning } from "../../src/client/keys/key-loss.js";
import type { RedealWish } from "../../src/client/api.js";
import { draftMove } from "../../src/client/guard/draft.js";
import { progressOf } from "../../src/client/guard/progress.js";
import { planRedeal } from "../../src/client/redeal/plan.js";
import { dnskeyNameOf } from "../../src/keys/group-key.js";
import { guardInForce } from "../../src/keys/guard-record.js";
import { holdersOf } from "../../src/keys/guard-terms.js";
import { redealsOf } from "../../src/keys/key-record.js";
import { unconfirmedNodes } from "../../src/keys/settlement.js";
import { fewestSurvivors } from "../../src/keys/survivors.js";
import { warningsOn } from "../../src/node/keys/roster-review.js";
import { toBase64url } from "../../src/base/util/encoding.js";
import { adding, entryOf, rosterCluster } from "../support/rosters.js";
import { AdminConsole } from "../support/console.js";
import { GuardRig } from "./guard-rig.js";
import { JointRig, keyId } from "./joint-rig.js";

const custodianKeys = [1, 3].map((i) =>
  toBase64url(Buffer.concat([Buffer.alloc(32, i), Buffer.alloc(32, i + 1)])),
);
const backup = { custodians: ["a", "b"], custodianKeys, opening: 2 };
const survivors = ["n1", "n3"];
const withoutN2 = { lost: ["n2"], survivors };
const refusal = (work: () => unknown): Promise<string> =>
  Promise.resolve()
    .then(work)
    .then(() => "accepted", String);

describe("a key that has lost one of its shares", () => {
  let rig: JointRig;
  afterEach(() => rig.close());

  async function generate(algorithm: "p256" | "ed25519", threshold: number, size = 3) {
    const parties = Array.from({ length: size }, (_, i) => i + 1);
    const node = parties.map((party) => entryOf(`n${party}`));
    rig = await JointRig.start(() => rosterCluster({ node, roster: { quorum: (size + 1) / 2 } }));
    await rig.propose(algorithm, threshold);
    await rig.complete(parties);
  }

  function replace(old: string, next: string): Promise<string> {
    rig.running.delete(old);
    return rig.adopt(adding("node", next, { replaces: old }));
  }

  async function approveRoster(hash: string, nodes: readonly string[]): Promise<void> {
    for (const node of nodes) await new AdminConsole(rig.dataDir(node)).approveRoster(hash);
    await rig.settle();
  }

  async function guardKey(): Promise<GuardRig> {
    const people = new GuardRig(rig);
    await people.decide(await people.submit(people.guardText(holdersOf(rig.cluster, rig.record))));
    return people;
  }

  /** As the command does before its next request, because a node acts on only one approved request for a key. */
  const cancel = (proposal: string): Promise<string> =>
    rig.publish("alice", { type: "redeal-ended", proposal, reason: "replaced" });
  const counts = (): number[] =>
    rig.serving.map((node) => rig.running.get(node)!.store.shares.length);
  const approvals = (hash: string): string[] =>
    [...redealsOf(rig.record).find((one) => one.hash === hash)!.approved].toSorted();
  const plan = (terms: Partial<RedealWish> = {}, options: object = {}) =>
    planRedeal(rig.cluster, rig.record, { keyId, nodes: rig.serving, ...terms }, options);
  const guarded = (): object => ({ guard: guardInForce(rig.record)!.id });

  function expectSettled(name: string | undefined): void {
    const { dealing } = rig.record;
    expect([dealing.kind, dnskeyNameOf(dealing.proposal)]).to.deep.equal(["redeal", name]);
    expect([dealing.parties, unconfirmedNodes(dealing)]).to.deep.equal([rig.serving, []]);
    expect(counts()).to.deep.equal(rig.serving.map(() => 1));
  }

  describe("because a node is gone, if it is a 3-of-3 ECDSA key,", () => {
    beforeEach(() => generate("p256", 3));

    it("is reshared to the replacement node, and keeps its old shares until all new shares are proven", async () => {
      const name = dnskeyNameOf(rig.record.proposal);
      await approveRoster(await replace("n2", "n4"), survivors);
      expect(plan()).to.deep.include({ ...withoutN2, needed: 2, threshold: 3 });
      expect(warningsOn(rig.cluster, rig.cluster.roster!, [rig.record])[0]).to.include("all 2");
      const redeal = await rig.request([], withoutN2);
      await rig.attempt([1, 3], { redeal });
      await rig.recordDealing();
      await rig.publish("alice", { type: "joint-ended", proposal: rig.joint.hash, reason: "" });
      expect([rig.record.dealing.epoch, counts()]).to.deep.equal([0, [1, 1, 0]]);
      rig.tamper = (body) =>
        body.type === "joint-confirmed" && body.node === "n4" ? undefined : body;
      await rig.complete([1, 3], { redeal });
      expect(counts()).to.deep.equal([2, 2, 1]);
      rig.tamper = (body) => body;
      await rig.restart("n4", {});
      await rig.settle();
      expectSettled(name);
    });

    it("is not reshared while the lost node is still in the roster, whatever is approved", async () => {
      await rig.adopt(adding("node", "n4", { quorum: 3 }));
      const nodes = ["n1", "n3", "n4"];
      const advice = "thsm cluster change --replace n2 --lost";
      expect(await refusal(() => plan({ nodes }, { lost: ["n2"] }))).to.include(advice);
      expect(await refusal(() => plan({ repair: ["n2"] }))).to.include(advice);
      const redeal = await rig.request(survivors, withoutN2, nodes);
      expect(approvals(redeal)).to.deep.equal([]);
      for (const node of survivors)
        await rig.publish(node, { type: "redeal-approved", proposal: redeal });
      await rig.attempt([1, 3], { redeal });
      expect(rig.joint.end).to.be.a("string");
      expect(rig.senders("joint-dealt")).to.deep.equal([]);
    });

    it("is reshared only if each surviving node's administrator approves on that node's console", async () => {
      await replace("n2", "n4");
      const redeal = await rig.request(["n1"], withoutN2);
      expect(await refusal(() => rig.attempt([1, 3], { redeal }))).to.include("approved it");
      await rig.publish("n3", { type: "redeal-approved", proposal: redeal });
      expect(await refusal(() => rig.attempt([1], { redeal }))).to.include("must name 2 dealers");
      await rig.attempt([1, 3], { redeal });
      expect(rig.joint.end).to.equal("n3: this node's administrator has not approved the request");
    });

    it("cannot have its threshold, clients or custodians changed by the surviving nodes' resharing", async () => {
      await replace("n2", "n4");
      for (const change of [{ threshold: 2 }, { clients: ["bob"] }, backup]) {
        const text = await refusal(() => rig.request([], { ...withoutN2, ...change }));
        expect(text).to.include("survivors cannot change");
      }
      for (const planning of [
        () => plan({ clients: ["bob"] }),
        () => plan({}, { custodians: { custodians: [], opening: 2 } }),
        () => plan({}, { usesDealer: true }),
      ])
        expect(await refusal(planning)).to.include("first reshare it");
    });

    it("still needs three dealing nodes for a refresh, or for a redeal whose request does not list the surviving nodes", async () => {
      await replace("n2", "n4");
      for (const redeal of [undefined, await rig.request(survivors, { lost: ["n2"] })])
        expect(await refusal(() => rig.attempt([1, 3], { redeal }))).to.include("name 3 dealers");
    });

    it("is not reshared if the request names a dealing that a refresh has replaced", async () => {
      const { hash: proposal } = rig.record.dealing;
      await rig.complete([1, 2, 3]);
      await replace("n2", "n4");
      await rig.request([], { ...withoutN2, proposal });
      expect(rig.record.changes.at(-1)?.end).to.include("another operation");
    });

    it("gets no new guard from two holders while the third holder is still an active member", async () => {
      const people = await guardKey();
      const { guardId } = rig.record;
      await rig.adopt(adding("node", "n4", { quorum: 3 }));
      const moved = { parties: ["n1", "n3", "n4"], threshold: 3 };
      const terms = { ...holdersOf(rig.cluster, rig.record, moved), move: withoutN2 };
      await people.decide(await people.submit(people.guardText(terms)), ["n2"], "reject");
      await people.wait(120);
      expect(rig.record.guardId).to.equal(guardId);
    });

    it("does not let 16 redeal requests that list surviving nodes displace an earlier request that release 0.3.0 accepts", async () => {
      const { hash: proposal } = rig.record.dealing;
      await rig.complete([1, 2, 3]);
      const redeal = await rig.request([]);
      for (let i = 0; i < 16; i++) await rig.request([], { survivors: ["n1"], proposal });
      expect(redealsOf(rig.record).map(({ hash }) => hash)).to.include(redeal);
    });

    it("is reshared under a guard only with the approvers' consent, and the surviving nodes alone can accept the new guard", async () => {
      const [name, people] = [dnskeyNameOf(rig.record.proposal), await guardKey()];
      await approveRoster(await replace("n2", "n4"), survivors);
      await rig.request([], withoutN2);
      expect(rig.record.changes.at(-1)?.end).to.include("approvers must approve the move");
      const text = draftMove(rig.cluster, rig.record, { keyId, nodes: rig.serving })!;
      const move = parseStatement(text) as GuardStatement;
      const { guardId } = rig.record;
      const recovery = people.guardText({ ...move, authority: "administrators" });
      expect(await refusal(() => people.submit(recovery))).to.include("only the approvers");
      for (const [named, confirming] of [
        [undefined, survivors],
        [["n1"], []],
      ]) {
        const other = people.guardText({ ...move, move: { lost: ["n2"], survivors: named } });
        await people.decide(await people.submit(other), survivors);
        await people.wait(100);
        expect(people.receipts("guard-confirmed", other)).to.deep.equal(confirming);
      }
      await people.decide(await people.submit(text), ["n1"]);
      expect(rig.record.guardId).to.equal(guardId);
      await people.decide(text, ["n3"]);
      await rig.complete([1, 3], { ...guarded(), redeal: await rig.request([], withoutN2) });
      expectSettled(name);
      expect(guardInForce(rig.record)?.bound).to.have.members(rig.serving);
    });
  });

  describe("because a node is gone", () => {
    const request = (lost: string[], named: string[]): Promise<string> =>
      refusal(() => rig.request([], { lost, survivors: named }, ["n1", "n2", "n6"]));

    it("is not reshared by a minority of holders, even if their shares determine the key", async () => {
      await generate("p256", 3, 5);
      await replace("n3", "n6");
      const text = await refusal(() =>
        rig.request([], { lost: ["n3", "n4", "n5"], survivors: ["n1", "n2"] }, ["n1", "n2", "n6"]),
      );
      expect(text).to.include("at least 3 holders");
      expect(await request(["n4", "n5"], ["n1", "n2"])).to.include("all holders that are not lost");
      expect(await request(["n4", "n5"], ["n1", "n2", "n3"])).to.include("a quorum of holders");
    });

    it("is not reshared by a majority of holders whose shares do not determine the key", async () => {
      await generate("ed25519", 3);
      await replace("n2", "n4");
      expect(await refusal(() => rig.request([], withoutN2))).to.include("at least 3 holders");
      expect(await refusal(plan)).to.match(/only 2 nodes have one$/);
    });

    it("is reshared by only three of its five ECDSA holders once both others are retired, but not while a fourth is still a member", async () => {
      await generate("p256", 5, 5);
      const name = dnskeyNameOf(rig.record.proposal);
      await replace("n2", "n6");
      const three = { lost: ["n2", "n4"], survivors: ["n1", "n3", "n5"] };
      const elsewhere = ["n1", "n6", "n3", "n7", "n5"];
      await rig.adopt(adding("node", "n7", { quorum: 4 }));
      const early = await rig.request(three.survivors, three, elsewhere);
      expect(approvals(early)).to.deep.equal([]);
      await cancel(early);
      rig.running.delete("n4");
      await rig.adopt({ retire: ["n4"] });
      await rig.complete([1, 3, 5], { redeal: await rig.request(three.survivors, three) });
      expectSettled(name);
    });
  });

  describe("on a node that stays in the cluster", () => {
    const repair = { absent: ["n2"] };

    async function spoil(damage: (path: string) => Promise<void>): Promise<void> {
      const keys = join(rig.dataDir("n2"), "keys");
      await damage(join(keys, (await readdir(keys))[0]!));
      await rig.restart("n2", {});
    }

    const flip = async (path: string): Promise<void> =>
      writeFile(
        path,
        (await readFile(path)).map((byte, at) => (at === 40 ? ~byte : byte)),
      );

    for (const [algorithm, threshold, size, damage] of [
      ["ed25519", 2, 3, rm],
      ["p256", 3, 5, flip],
    ] as const) {
      it(`is repaired in one resharing: ${algorithm}`, async () => {
        await generate(algorithm, threshold, size);
        const name = dnskeyNameOf(rig.record.proposal);
        const dealers = [1, 3, 4].slice(0, threshold);
        const approvers = dealers.map((party) => `n${party}`);
        await rig.complete(dealers);
        await spoil(damage);
        const failing = await rig.request(approvers);
        await rig.attempt(dealers, { redeal: failing });
        expect(rig.joint.end).to.include("--repair n2");
        await cancel(failing);
        expect(plan({ repair: ["n2"] })).to.deep.include({
          ...repair,
          lost: [],
          needed: threshold,
        });
        const redeal = await rig.request(approvers, repair);
        const shown = await readFile(join(rig.dataDir("n1"), "console", "state.json"), "utf8");
        expect(JSON.parse(shown).redeals.at(-1)).to.deep.include({ newcomers: ["n2"] });
        await rig.complete(dealers, { redeal });
        expectSettled(name);
      });
    }

    it("is not repaired if --repair names a node that would get no share, or comes with a change that needs all holders", async () => {
      await generate("ed25519", 2);
      expect(await refusal(() => plan({ repair: ["n9"] }))).to.include("--repair names n9");
      const text = await refusal(() => plan({ repair: ["n2"], clients: ["bob"] }));
      expect(text).to.include("but n2 cannot");
    });

    it("is not repaired under an approval that was given for another node's replacement", async () => {
      await generate("ed25519", 2);
      await approveRoster(await replace("n3", "n4"), ["n1", "n2"]);
      expect(approvals(await rig.request([], repair))).to.deep.equal([]);
      expect(approvals(await rig.request([]))).to.deep.equal(["n1", "n2"]);
    });

    it("needs the consent of its guard's approvers for each repair", async () => {
      await generate("ed25519", 2);
      const [name, people] = [dnskeyNameOf(rig.record.proposal), await guardKey()];
      await spoil(rm);
      expect(approvals(await rig.request(survivors, repair))).to.deep.equal([]);
      const text = draftMove(rig.cluster, rig.record, {
        keyId,
        nodes: rig.serving,
        repair: ["n2"],
      })!;
      for (const [from, to, reason] of [
        ["n2 epoch 0", "n2 epoch 1", "the key is at epoch 0"],
        ["authority approvers", "authority administrators", "only the approvers"],
      ] as const)
        expect(await refusal(() => people.submit(text.replace(from, to)))).to.include(reason);
      await people.decide(await people.submit(text), survivors);
      const awaited = () => progressOf(rig.cluster, rig.record, rig.record.guardId).awaits;
      expect(awaited()).to.equal("move");
      expect(approvals(await rig.request(survivors, { absent: ["n2", "n3"] }))).to.deep.equal([]);
      await rig.complete([1, 3], { ...guarded(), redeal: await rig.request(survivors, repair) });
      expectSettled(name);
      expect(awaited()).to.equal(undefined);
      expect(people.signers(await people.submit(people.signText()))).to.deep.equal(rig.serving);
      expect(people.signers(people.signText())).to.deep.equal([]);
      expect(approvals(await rig.request(survivors, repair))).to.deep.equal([]);
    });
  });
});

describe("the number of shares that a key can lose", () => {
  it("is all but a majority of the holders for ECDSA, and zero for a 5-of-5 RSA key", () => {
    const fewest = ([threshold = 0, holders = 0]: number[]): number =>
      fewestSurvivors({ algorithm: "p256", scheme: "prss", threshold }, holders);
    expect(
      [
        [3, 3],
        [3, 4],
        [3, 5],
        [5, 5],
        [5, 7],
        [7, 7],
        [5, 9],
      ].map(fewest),
    ).to.deep.equal([2, 3, 3, 3, 4, 4, 5]);
    expect(fewestSurvivors({ algorithm: "rsa", scheme: "shoup", threshold: 5 }, 5)).to.equal(5);
  });

  it("causes a warning if a redeal reduces it to zero", () => {
    const parties = ["n1", "n2", "n3", "n4", "n5"];
    const key = { label: "ksk", algorithm: "rsa", threshold: 3, parties } as const;
    const nodes = parties.slice(0, 3);
    expect(spareWarning(key, { nodes })).to.include("from 3 of 5 to 3 of 3");
    expect(
      spareWarning(
        { ...key, algorithm: "p256", threshold: 5, parties: [...parties, "n6"] },
        { nodes },
      ),
    ).to.include("to 3 of 3");
    expect(spareWarning(key, { nodes, threshold: 2 })).to.equal(undefined);
    expect(spareWarning(key, { nodes: parties.slice(1) })).to.equal(undefined);
    expect(spareWarning({ ...key, parties: nodes }, { nodes })).to.equal(undefined);
  });
});
