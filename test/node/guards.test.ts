import { expect } from "chai";
import { rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { statementId } from "../../src/keys/ceremony/statement-text.js";
import { validFor } from "../../src/client/keys/decisions.js";
import { guardGaps } from "../../src/keys/guard-record.js";
import { holdersOf } from "../../src/keys/guard-terms.js";
import { failure } from "../support/errors.js";
import { sshSignerOf } from "../support/ssh-signer.js";
import { redealsOf } from "../../src/keys/key-record.js";
import { approvers, delaySeconds, GuardRig } from "./guard-rig.js";
import { JointRig, keyId, nodes } from "./joint-rig.js";
import { memoryCluster } from "./memory-cluster.js";
import { progressOf } from "../../src/client/guard/progress.js";
import { draftMove } from "../../src/client/guard/draft.js";
import { deliverVeto, requireNotEnded } from "../../src/client/guard/deliver.js";
import { guardRules } from "../../src/health/cluster/rules/guards.js";
import { findInKeys } from "../health/view-fixture.js";

const [a1, a2, a3] = approvers;
const { cluster } = memoryCluster();
const stranger = sshSignerOf("a4");
const complete = { unbound: [], withOpenShare: [], unclosed: [] };

describe("nodes that enforce KSK guards", function () {
  this.timeout(60_000);
  let rig: JointRig;
  let people: GuardRig;
  beforeEach(async () => {
    rig = await JointRig.start();
    people = new GuardRig(rig);
  });
  afterEach(() => rig.close());

  const refused = async (work: Promise<unknown>, reason: string): Promise<void> => {
    expect((await failure(work, "ERR_CONFLICT")).message).to.include(reason);
  };
  const signersOfNew = async (): Promise<string[]> =>
    people.signers(await people.submit(people.signText()));
  const guarded = (): object => ({ guard: rig.record.guardId });

  it("sign nothing with a locked key until their administrators have approved a guard", async () => {
    await rig.propose("ed25519", 2, ["guard"]);
    await rig.complete([1, 2, 3]);
    await rig.complete([1, 2]);
    expect(people.signers(people.signText())).to.deep.equal([]);
    await refused(people.submit(people.signText()), "no guard");
    const text = await people.submit(people.guardText());
    expect(text).to.include("born locked dealers none");
    await people.decide(text, ["n1", "n2"]);
    await people.wait(2 * delaySeconds);
    expect(await signersOfNew()).to.deep.equal(["n1", "n2"]);
    expect(guardGaps(rig.record, cluster)).to.deep.equal({ ...complete, unbound: ["n3"] });
  });

  describe("for a key without a guard", () => {
    beforeEach(() => rig.deal(nodes));

    it("let no client lock the key", async () => {
      const text = await people.submit(people.guardText());
      await people.decide(text, ["n1"]);
      await rig.attempt([1, 2], { guard: statementId(text) });
      expect(rig.joint.end).to.include("present guard");
      await rig.attempt([1, 2]);
      await refused(rig.recordDealing({ requires: ["resharing", "guard"] }), "requires");
      expect(people.signers(people.signText())).to.deep.equal(nodes);
    });

    it("refuse a first guard that contradicts the key's record, or that an approver has not signed", async () => {
      await refused(people.submit(people.guardText(), [a1, a2]), "ask a3");
      await refused(people.submit(people.guardText({ authority: "approvers" })), "no guard");
      await refused(people.submit(people.guardText({ born: "locked" })), "born open");
      await refused(people.submit(people.guardText({ dealers: [] })), "alice");
      await refused(people.submit(people.guardText({ zone: "example.org." })), "key line");
      await refused(people.submit(people.guardText({ tolerates: 2 })), "on record");
      await refused(people.submit(people.guardText({}, ["n1", "n2"])), "on record");
      await people.decide(await people.submit(people.guardText({ cluster: "other" })));
      expect(rig.record.wasGuarded).to.equal(false);
    });

    it("do not lock the key because of a dealing of another key with the same id", async () => {
      const { custody, directory } = rig.running.get("n1")!;
      const { life, dealing, binding } = directory.find(keyId)!;
      await custody.guardChecks.admitShare({
        life,
        binding,
        dealing: { ...dealing, requires: ["guard"] },
      } as never);
      expect(people.signers(people.signText())).to.deep.equal(nodes);
    });

    describe("and without a share on node n3", () => {
      beforeEach(async () =>
        rig.complete([1, 2], { redeal: await rig.request(nodes, { lost: ["n3"] }, ["n1", "n2"]) }),
      );

      it("report n3 as not bound by a new guard until n3 accepts it, if n3 got a share in a move that NATS hides", async () => {
        const count = rig.bodies.length;
        rig.tamper = (body) => (body.type === "joint-confirmed" ? undefined : body);
        await rig.complete([1, 2], { redeal: await rig.request(nodes) });
        let position = 0;
        await rig.rewrite(() => position++ < count);
        const text = await people.submit(people.guardText());
        await people.decide(text, ["n1", "n2"]);
        expect(guardGaps(rig.record, cluster)?.unbound).to.deep.equal(["n3"]);
        await people.decide(text, ["n3"]);
        expect(guardGaps(rig.record, cluster)?.unbound).to.deep.equal([]);
      });

      it("let n3 accept no unguarded share after n3 has signed a receipt for the guard", async () => {
        const text = await people.submit(people.guardText());
        await people.decide(text, ["n1", "n2"]);
        expect(people.receipts("guard-bound", text)).to.deep.equal(nodes);
        for (const node of ["n1", "n2"])
          await rm(join(rig.dataDir(node), "guards"), { recursive: true });
        await rig.rewrite(({ type }) => !/^(statement|guard)-/.test(type));
        await rig.attempt([1, 2], { redeal: await rig.request(nodes) });
        await rig.recordDealing();
        expect([rig.senders("joint-rejected"), rig.shareCounts[2]]).to.deep.equal([["n3"], 0]);
      });
    });

    for (const [when, next] of [
      ["while the key moves away from it", ["n1", "n2"]],
      ["in a failed move to it", nodes],
    ] as const) {
      it(`do not wait for the guard receipt of a node that died ${when}, once that node is declared lost`, async () => {
        const two = ["n1", "n2"];
        if (next === nodes)
          await rig.complete([1, 2], { redeal: await rig.request(nodes, {}, two) });
        const redeal = await rig.request(nodes, {}, next);
        if (next === nodes) await rig.attempt([1, 2], { redeal });
        rig.running.delete("n3");
        if (next === nodes) {
          await rig.recordDealing();
          await rig.publish("alice", { type: "redeal-ended", proposal: redeal, reason: "late" });
        } else await rig.complete([1, 2], { redeal });
        await people.decide(await people.submit(people.guardText()), two);
        const retired = { parties: cluster.parties.slice(0, 2) };
        expect(guardGaps(rig.record, retired)?.unbound).to.deep.equal(["n3"]);
        const text = draftMove(cluster, rig.record, { keyId, nodes: two, lost: ["n3"] })!;
        await people.decide(await people.submit(text), two);
        expect(progressOf(cluster, rig.record, statementId(text)).awaits).to.equal("move");
        await rig.complete([1, 2], {
          ...guarded(),
          redeal: await rig.request(two, { lost: ["n3"] }, two),
        });
        await people.decide(await people.submit(people.guardText()), two);
        expect(guardGaps(rig.record, retired)).to.deep.equal(complete);
      });
    }

    it("do not let 16 redeal requests that declare a former holder lost displace an earlier request that release 0.3.0 accepts", async () => {
      const two = ["n1", "n2"];
      rig.running.delete("n3");
      await rig.complete([1, 2], { redeal: await rig.request(two, {}, two) });
      const accepted = await rig.request([], {}, two);
      for (let count = 0; count < 16; count++)
        await rig.request([], { lost: ["n3"], reason: `${count}` }, two);
      expect(rig.record.changes.at(-17)?.hash).to.equal(accepted);
    });

    describe("while its first guard awaits approval", () => {
      let text: string;
      const counts = (): unknown[] =>
        nodes.map((node) => rig.running.get(node)!.custody.pendingGuards.get("administrators"));
      const warnings = (): string[] =>
        findInKeys(guardRules, cluster, [rig.record])
          .findings.filter(({ code }) => code !== "approvals-end")
          .map(({ code }) => code);
      const say = (node: string, type: string): Promise<string> =>
        rig.publish(node, {
          type,
          proposal: rig.record.statements[0]!.hash,
          statement: statementId(text),
        });
      beforeEach(async () => {
        text = await people.submit(people.guardText());
      });

      it("drop the pending guard, its warning and its metric once k holders have rejected the guard", async () => {
        await people.decide(text, ["n1"], "reject");
        await say("n1", "guard-rejected");
        expect([warnings(), counts()]).to.deep.equal([["guard-pending"], [1, 1, 1]]);
        await people.decide(text, ["n2"], "reject");
        expect([warnings(), counts()]).to.deep.equal([[], [0, 0, 0]]);
        await people.decide(text);
        expect(people.receipts("guard-confirmed", text)).to.deep.equal([]);
        const refusal = await failure(
          () => requireNotEnded(rig.record, statementId(text)),
          "ERR_REFUSED_BY_POLICY",
        );
        expect(refusal.message).to.include("rejected on n1, n2");
      });

      it("apply a rejected guard if k holders later confirm it, as release 0.3.0 does, and bring its warning back", async () => {
        await people.decide(text, ["n1", "n2"], "reject");
        for (const node of ["n2", "n3"]) await say(node, "guard-confirmed");
        await rig.settle();
        expect([rig.record.guardId, counts()]).to.deep.equal([statementId(text), [1, 1, 1]]);
      });
    });

    it("keep at most four pending guards per client", async () => {
      for (let count = 0; count < 6; count++) await people.submit(people.guardText());
      expect(rig.running.get("n1")!.custody.pendingGuards.get("administrators")).to.equal(4);
    });
  });

  describe("for a guarded key", () => {
    let first: string;
    beforeEach(async () => {
      await rig.deal(nodes);
      first = await people.submit(people.guardText());
      await people.decide(first);
    });

    it("count the guard as fully in force after a refresh", async () => {
      expect(guardGaps(rig.record, cluster)).to.deep.equal({ ...complete, withOpenShare: nodes });
      for (const node of nodes) await rig.restart(node, undefined);
      await rig.complete([1, 2], guarded());
      expect(guardGaps(rig.record, cluster)).to.deep.equal(complete);
      expect(await signersOfNew()).to.deep.equal(nodes);
    });

    it("count an approval once, only for its own statement, key and guard, and never as a veto", async () => {
      const text = people.signText();
      for (const by of [[a1], [a2, a2], [a1, stranger]])
        await refused(people.submit(text, by), "1 of 2");
      await refused(people.submit(text, [a1, a2.sign(text, "thsm-veto")]), "namespace");
      await refused(people.submit(text, [a1, a2.sign(people.signText())]), "does not match");
      await refused(people.submit(text, [a1, a3.sign(text, "thsm-approve", 0)]), "not touched");
      await refused(people.submit(text.replaceAll("\n", "\r\n")), "printable ASCII");
      await refused(people.submit(people.signText({ keyId: "b".repeat(32) })), "another key");
      await refused(people.submit(people.signText({ cluster: "other" })), "differs");
      expect(
        people.signers(await people.submit(people.signText({ guard: "0".repeat(64) }))),
      ).to.deep.equal([]);
      expect(people.signers(text)).to.deep.equal([]);
      await people.submit(text, [a2, a3]);
      await refused(people.veto(text, a1, "thsm-approve"), "namespace");
      await refused(people.veto(text, stranger), "present approver");
      expect(people.signers(text)).to.deep.equal(nodes);
    });

    it("refuse signatures beyond the guard's maximum validity or look-ahead", async () => {
      await refused(people.submit(people.signText({}, 0, 32)), "max-validity");
      const signers = async (fromDays: number) =>
        people.signers(await people.submit(people.signText({}, fromDays)));
      expect([await signers(178), await signers(180), await signers(-22)]).to.deep.equal([
        nodes,
        [],
        [],
      ]);
    });

    it("obey a veto that NATS later hides, whether it came before or after the statement's submission", async () => {
      const [early, late] = [people.signText(), await people.submit(people.signText())];
      for (const text of [early, late]) await people.veto(text);
      await people.submit(early);
      expect(people.receipts("statement-closed", early)).to.deep.equal(nodes);
      await rig.rewrite(({ type }) => type !== "statement-vetoed");
      expect(rig.record.statements.map(({ state }) => state)).to.deep.equal(
        Array(3).fill("in-force"),
      );
      expect([early, late].flatMap((one) => people.signers(one))).to.deep.equal([]);
      expect(await signersOfNew()).to.deep.equal(nodes);
    });

    it("list a node as owing its receipt for a veto only until that node has stored a later guard", async () => {
      await rig.complete([1, 2], guarded());
      const text = await people.submit(people.signText());
      rig.tamper = (body) =>
        body.type === "statement-closed" && body.node === "n3" ? undefined : body;
      await people.veto(text);
      await people.decide(await people.submit(people.guardText()), ["n1", "n2"]);
      expect(progressOf(cluster, rig.record, statementId(text)).nodes).to.deep.equal(["n3"]);
      await people.wait(delaySeconds);
      expect(progressOf(cluster, rig.record, statementId(text)).nodes).to.deep.equal([]);
    });

    it("limit one approver's vetoes of statements that were never submitted", async () => {
      rig.running.clear();
      for (let count = 0; count < 256; count++) await people.veto(people.signText());
      await refused(people.veto(people.signText()), "only submitted ones");
      await people.veto(people.signText(), a2);
      await people.veto(await people.submit(people.signText()));
      expect(rig.record.vetoes).to.have.length(258);
    });

    it("sign no statement of the old guard when NATS hides the new guard, even a node whose shares were missing when it stored the new guard", async () => {
      const old = await people.submit(people.signText());
      const shares = join(rig.dataDir("n3"), "keys");
      await rename(shares, `${shares}.away`);
      await rig.restart("n3", {});
      const text = await people.submit(people.guardText());
      await people.decide(text, ["n1", "n2"]);
      expect(people.receipts("guard-bound", text)).to.deep.equal(nodes);
      await rename(`${shares}.away`, shares);
      await rig.rewrite((body) => body["text"] !== text);
      expect(people.signers(old)).to.deep.equal([]);
    });

    it("get no veto for a guard that THSM_KEY does not show, and the approver is told that the veto was not delivered", async () => {
      const text = people.signText({ guard: "1".repeat(64) });
      const vetoed = { text, veto: a1.sign(text, "thsm-veto") };
      await refused(
        deliverVeto({ cluster } as never, rig.record, vetoed, AbortSignal.abort()),
        "NOT delivered",
      );
    });

    it("neither sign, deal nor erase when the NATS server hides the guard, until it is submitted again", async () => {
      await rig.rewrite(({ type }) => !/^(statement|guard)-/.test(type));
      expect(people.signers(people.signText())).to.deep.equal([]);
      await rig.attempt([1, 2]);
      expect(rig.joint.end).to.include("does not show the guard");
      await rig.request(nodes, { type: "redeal-proposed", sealingKey: "A".repeat(43) });
      await rig.publish("alice", { type: "destroyed", proposal: rig.record.hash });
      expect([rig.packets, rig.shareCounts]).to.deep.equal([[], [1, 1, 1]]);
      await people.submit(first);
      await rig.publish("alice", {
        type: "revived",
        proposal: rig.record.hash,
        after: rig.record.lastDecision,
      });
      expect(await signersOfNew()).to.deep.equal(nodes);
    });

    it("let the approvers replace the guard after the guard's delay, or sooner with an administrator's approval", async () => {
      const old = await people.submit(people.signText());
      const text = people.guardText({ approvers: [a1, a2, stranger] });
      await refused(people.submit(text, [a1, a2]), "ask a4");
      await refused(people.submit(text, [a1, stranger]), "1 of 2");
      await people.decide(await people.submit(text, [a1, a2, stranger]), ["n1", "n2"]);
      await people.wait(delaySeconds / 2);
      expect(people.receipts("guard-bound", text)).to.deep.equal(["n1", "n2"]);
      await people.wait(delaySeconds / 2);
      expect(people.receipts("guard-bound", text)).to.deep.equal(nodes);
      await rig.rewrite((body) => body["text"] !== text);
      expect(people.signers(old)).to.deep.equal([]);
      // The earlier guard's approvers must not regain the key through the altered history.
      const rival = await people.submit(people.guardText());
      await people.wait(2 * delaySeconds);
      expect(people.receipts("guard-confirmed", rival)).to.deep.equal([]);
    });

    it("replace a guard without its approvers only with an administrator's approval and after the whole delay, even against one veto", async () => {
      const text = people.guardText({
        authority: "administrators",
        quorum: 1,
        approvers: [stranger],
      });
      await people.decide(await people.submit(text, [stranger]), ["n1", "n2"]);
      for (const by of [a2, a2]) await people.veto(text, by);
      await people.wait(delaySeconds / 2);
      expect(people.receipts("guard-confirmed", text)).to.deep.equal([]);
      await people.wait(delaySeconds);
      expect(people.receipts("guard-bound", text)).to.deep.equal(["n1", "n2"]);
    });

    it("let one veto stop the approvers' change of a guard, and a quorum of vetoes stop the administrators' change, even if NATS later hides the vetoes", async () => {
      const recovery = await people.submit(people.guardText({ authority: "administrators" }));
      const replacement = await people.submit(people.guardText());
      for (const by of [a1, a2]) await people.veto(recovery, by);
      await people.veto(replacement);
      await rig.rewrite(({ type }) => type !== "statement-vetoed");
      await people.decide(recovery);
      await people.wait(2 * delaySeconds);
      expect(
        [recovery, replacement].flatMap((one) => people.receipts("guard-confirmed", one)),
      ).to.deep.equal([]);
    });

    it("reject a vetoed guard that a rollback has made pending again", async () => {
      await people.veto(await people.submit(people.guardText()));
      await rig.rewrite(({ type }) => type !== "statement-vetoed");
      expect(rig.record.statements.at(-1)?.state).to.equal("rejected");
    });

    it("obey an administrator's rejection of a new guard, and pause the guard's delay while the process is frozen", async () => {
      const text = await people.submit(people.guardText());
      await people.decide(text, ["n3"], "reject");
      rig.monotonicMs! += 86_400_000;
      await rig.settle();
      expect(people.receipts("guard-confirmed", text)).to.deep.equal([]);
      await people.wait(delaySeconds);
      expect(people.receipts("guard-bound", text)).to.deep.equal(["n1", "n2"]);
    });

    it("catch up on missed guards one at a time", async () => {
      for (let count = 0; count < 2; count++)
        await people.decide(await people.submit(people.guardText()), ["n1", "n2"]);
      await people.wait(delaySeconds);
      expect(await signersOfNew()).to.deep.equal(["n1", "n2"]);
      await people.wait(delaySeconds);
      expect(await signersOfNew()).to.deep.equal(nodes);
    });

    it("refuse a redeal through a dealer, the old refresh protocol, and a move that no guard describes, whatever the administrators approve", async () => {
      await rig.request(nodes, { type: "redeal-proposed", sealingKey: "A".repeat(43) });
      await rig.request(nodes, {}, ["n1", "n2"]);
      await rig.request(nodes, { threshold: 3 });
      await rig.publish("alice", {
        type: "refresh-proposed",
        proposal: rig.record.hash,
        dealers: [1, 2],
        ...validFor(60_000),
      });
      for (const { end } of rig.record.changes.slice(-4)) expect(end).to.include("guard");
      expect(rig.packets).to.deep.equal([]);
    });

    it("move the key as a guard describes, and give a new holder the guard and its vetoes", async () => {
      const allow = async (parties: readonly string[]) =>
        people.decide(await people.submit(people.guardText({ move: { lost: [] } }, parties)));
      await allow(["n1", "n2"]);
      await rig.complete([1, 2], {
        ...guarded(),
        redeal: await rig.request(nodes, {}, ["n1", "n2"]),
      });
      expect(rig.shareCounts).to.deep.equal([1, 1, 0]);
      await allow(nodes);
      const vetoed = await people.submit(people.signText());
      await people.veto(vetoed);
      await rig.rewrite(({ type }) => type !== "statement-vetoed");
      await rig.complete([1, 2], { ...guarded(), redeal: await rig.request(nodes) });
      expect(guardGaps(rig.record, cluster)).to.deep.equal(complete);
      expect([people.signers(vetoed), await signersOfNew()]).to.deep.equal([[], nodes]);
    });

    it("do not treat an administrator's approval of a guard under release 0.3.0 as an approval to move the key", async () => {
      const text = await people.submit(people.guardText({ move: { lost: [] } }, ["n1", "n2"]));
      await people.decide(text);
      await rig.request([], {}, ["n1", "n2"]);
      expect(rig.record.guardId).to.equal(statementId(text));
      expect(redealsOf(rig.record).at(-1)).to.deep.include({ approved: new Set(), end: undefined });
    });

    describe("that moves to other nodes", () => {
      const allow = async (parties: readonly string[], terms: object = {}): Promise<string> => {
        const text = people.guardText({ move: { lost: [] }, ...terms }, parties);
        await people.decide(await people.submit(text, [...approvers, stranger]));
        expect(rig.record.guardId).to.equal(statementId(text));
        return text;
      };
      const move = async (parties: readonly string[]): Promise<void> => {
        await allow(parties);
        await rig.complete([1, 2], { ...guarded(), redeal: await rig.request(nodes, {}, parties) });
      };
      const resize = async (
        parties: readonly string[],
        threshold: number,
        dealers: number[],
      ): Promise<void> => {
        await allow(parties, holdersOf(cluster, rig.record, { parties, threshold }));
        const redeal = await rig.request(nodes, { threshold }, parties);
        await rig.complete(dealers, { ...guarded(), redeal });
        expect(rig.record.dealing).to.deep.include({ parties, threshold });
      };

      it("still honour earlier approvals of statements, submitted or not, and earlier vetoes", async () => {
        const [early, late, vetoed] = [people.signText(), people.signText(), people.signText()];
        await people.submit(early);
        await people.veto(vetoed);
        await move(["n1", "n2"]);
        await move(nodes);
        for (const text of [late, vetoed]) await people.submit(text, [a1, a2]);
        expect([early, late, vetoed].map((one) => people.signers(one))).to.deep.equal([
          nodes,
          nodes,
          [],
        ]);
        await people.veto(early);
        expect(people.receipts("statement-closed", early)).to.deep.equal(nodes);
        expect(people.signers(early)).to.deep.equal([]);
      });

      it("move the key to a number of nodes that its present threshold does not fit, and then accept a veto", async () => {
        await resize(nodes, 3, [1, 2]);
        await resize(["n1", "n2"], 2, [1, 2, 3]);
        const text = await people.submit(people.signText());
        expect(people.signers(text)).to.deep.equal(["n1", "n2"]);
        await people.veto(text);
        expect(people.signers(text)).to.deep.equal([]);
      });

      it("return the key to the earlier holders if a new holder dies before it confirms its share", async () => {
        const [before, after] = [
          ["n1", "n2"],
          ["n1", "n3"],
        ];
        await move(before);
        await allow(after);
        rig.tamper = (body) =>
          body.type === "joint-confirmed" && body.node === "n3" ? undefined : body;
        await rig.complete([1, 2], { ...guarded(), redeal: await rig.request(nodes, {}, after) });
        rig.running.delete("n3");
        const text = draftMove(cluster, rig.record, { keyId, nodes: before, lost: ["n3"] })!;
        await people.decide(await people.submit(text), ["n1"]);
        expect(progressOf(cluster, rig.record, statementId(text))).to.deep.include({
          awaits: "confirmations",
          nodes: ["n2"],
        });
        await people.decide(text, ["n2"]);
        const { hash: proposal } = rig.record.others.at(-1)!;
        const redeal = await rig.request(before, { proposal, lost: ["n3"] }, before);
        await rig.complete([1, 2], { ...guarded(), proposal, redeal });
        expect(rig.record.dealing.parties).to.deep.equal(before);
        expect(guardGaps(rig.record, cluster)).to.deep.equal(complete);
      });

      it("invalidate earlier approvals permanently if other terms of the guard change too", async () => {
        const changes = [
          { approvers: [a1, a2, a3, stranger] },
          { quorum: 3 },
          { lookAhead: 200 * 86_400 - 1 },
          { move: undefined },
        ];
        let terms = {};
        for (const change of changes) {
          const [early, late] = [await people.submit(people.signText()), people.signText()];
          await allow(nodes, (terms = { ...terms, ...change }));
          await allow(nodes, { ...terms, move: { lost: [] } });
          await people.submit(late);
          expect([early, late].flatMap((one) => people.signers(one))).to.deep.equal([]);
        }
      });

      it("let no node that was offline sign a vetoed statement when NATS hides the veto", async () => {
        await move(["n1", "n2"]);
        const text = await people.submit(people.signText());
        rig.running.delete("n3");
        await people.veto(text);
        await allow(nodes);
        await rig.rewrite(({ type }) => type !== "statement-vetoed");
        await rig.restart("n3", {});
        await rig.complete([1, 2], { ...guarded(), redeal: await rig.request(nodes) });
        expect(people.receipts("statement-closed", text)).to.deep.equal(["n1", "n2"]);
        expect([people.signers(text), await signersOfNew()]).to.deep.equal([[], nodes]);
      });

      it("sign no receipt that carries earlier approvals over to the new guard if NATS hides a veto that they have stored", async () => {
        await people.veto(people.signText());
        await rig.rewrite(({ type }) => type !== "statement-vetoed");
        expect(people.receipts("guard-continued", await allow(nodes))).to.deep.equal([]);
      });

      it("stop signing earlier approved statements if some holders run release 0.3.0, and still accept a veto of them", async () => {
        const text = await people.submit(people.signText());
        rig.tamper = (body) =>
          body.type === "guard-continued" && body.node !== "n1" ? undefined : body;
        await allow(nodes);
        expect(people.signers(text)).to.deep.equal([]);
        rig.running.delete("n3");
        await people.veto(text);
        expect(progressOf(cluster, rig.record, statementId(text)).nodes).to.deep.equal(["n3"]);
      });
    });

    it("lock a share whose guard file and inventory are lost, until the administrator approves the guard again", async () => {
      await rig.complete([1, 2], guarded());
      const file = join(rig.dataDir("n1"), "guards", `${keyId}.state`);
      await rm(file);
      await rig.restart("n1", {});
      expect(await signersOfNew()).to.deep.equal(["n2", "n3"]);
      await people.decide(first, ["n1"]);
      expect(await signersOfNew()).to.deep.equal(nodes);
    });
  });
});
