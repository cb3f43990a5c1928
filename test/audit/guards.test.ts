/** @module Which nodes an audit names for answers with a locked or guarded key. */
import { expect } from "chai";
import { GuardHistory } from "../../src/audit/checks/guard-history.js";
import { clockOfAnswer } from "../../src/audit/checks/signing.js";
import { enforceGuard } from "../../src/keys/guard.js";
import type { KeyEvent } from "../../src/streams/wire/keys.js";
import type { Mark } from "../../src/audit/index.js";
import type { SignRequest } from "../../src/streams/wire/requests.js";
import { audited, auditedSource, memoryHistory } from "./audited.js";
import { approvers, cdsInputOf, day, GuardedHistory } from "./guarded-history.js";

describe("the audit of guarded keys", () => {
  let history: GuardedHistory;
  let expected: string[];
  const all = ["ada", "bob", "cyd"];

  beforeEach(() => {
    history = new GuardedHistory();
    expected = [];
  });

  /** All nodes answer. */
  function sign(fields: Partial<SignRequest>, offenders: readonly string[] = []): void {
    const asked = history.request(history.session, { ...fields, parties: [1, 2, 3] });
    for (const party of [1, 2, 3]) history.answer(party, asked);
    history.result(asked, [1, 2]);
    expected.push(...offenders.map((node) => `AUDIT_SHARE_NOT_APPROVED ${node} ${asked.body.rid}`));
  }

  /** With and without a bookmark. Returns the findings' texts. */
  async function verify(): Promise<string> {
    let bookmark: Mark | undefined;
    const first = await audited(history, { onMark: (mark) => (bookmark = mark) });
    const texts = first.findings.map(({ text }) => text).join("\n");
    for (const { findings } of [
      first,
      await audited(history, { bookmark: bookmark ?? expect.fail("no mark") }),
    ]) {
      const found = findings.filter(({ severity }) => severity === "finding");
      expect(
        found.map(({ code, node, rid }) => `${code} ${node} ${rid}`),
        texts,
      ).to.deep.equal(expected);
    }
    return texts;
  }

  it("names the node that signs with a locked key, and not the one that refuses", async () => {
    const asked = history.request(history.session);
    history.answer(1, asked, { kind: "refusal", code: "ERR_REFUSED_BY_POLICY", reason: "no" });
    history.answer(2, asked);
    expected.push(`AUDIT_SHARE_NOT_APPROVED bob ${asked.body.rid}`);
    expect(await verify()).to.include("is locked");
  });

  it("accepts a signature only for an approved RRset whose digest matches the request", async () => {
    history.guard();
    const input = cdsInputOf(history.submit(history.signText()));
    sign(input);
    sign({}, all);
    sign({ ...input, inputs: [history.digest("other")] }, all);
    sign(cdsInputOf(history.signText()), all);
    expect(await verify()).to.include("no statement in force approves this CDS");
  });

  it("does not count a statement with too few approvals", async () => {
    history.guard();
    sign(cdsInputOf(history.submit(history.signText(), approvers.slice(0, 1))), all);
    expected.unshift("AUDIT_KEY_EVENT_ILLEGAL undefined undefined");
    await verify();
  });

  it("reports a node's unapproved signing only after that node has signed its receipt for the key's first guard", async () => {
    history = new GuardedHistory("open");
    sign({});
    const guard = history.guard(["bob"]);
    sign({}, ["bob"]);
    history.receipts("guard-bound", guard, all);
    sign({}, all);
    await verify();
  });

  it("reports a node that signs a vetoed statement only after that node's first receipt for the veto", async () => {
    history.guard();
    const text = history.submit(history.signText());
    history.veto(text);
    sign(cdsInputOf(text));
    history.receipts("statement-closed", text, ["cyd"]);
    sign(cdsInputOf(text), ["cyd"]);
    history.receipts("statement-closed", text, all);
    expect(await verify()).to.include("had stored the veto");
  });

  it("reports a node that signs under the old guard only after that node's receipt for the new guard", async () => {
    const first = history.guard();
    const old = cdsInputOf(history.submit(history.signText()));
    sign(old);
    history.guard(["ada"]);
    history.receipts("guard-bound", first, ["ada"]);
    sign(old, ["ada"]);
    sign(cdsInputOf(history.submit(history.signText())));
    expect(await verify()).to.include("had ended statement");
  });

  it("accepts a statement approved before the key's nodes changed, until it is vetoed or the guard's other terms change", async () => {
    history.guard();
    const [kept, vetoed] = [history.submit(history.signText()), history.signText()];
    history.guard(all, { move: { lost: [] } });
    for (const text of [kept, history.submit(vetoed)]) sign(cdsInputOf(text));
    history.veto(vetoed);
    history.receipts("statement-closed", vetoed, all);
    sign(cdsInputOf(vetoed), all);
    history.guard(all, { move: { lost: [] }, quorum: 3 });
    sign(cdsInputOf(kept), all);
    await verify();
  });

  it("checks the guard's look-ahead against the time at which the node answered", async () => {
    history.guard();
    const input = cdsInputOf(history.submit(history.signText([190])));
    sign(input, all);
    history.pause(11 * day * 1000);
    sign(input);
    await verify();
  });

  it("reports an unapproved signature share even if a later guard and statement would allow it", async () => {
    const draft = history.signText();
    const { guardId } = history.record;
    sign(cdsInputOf(draft), all);
    history.guard();
    sign(cdsInputOf(history.submit(draft.replace(guardId, history.record.guardId))));
    expect(await verify()).to.include("submitted only later");
  });

  it("reports a node that uses a restored share for a statement from before the restore, even without a receipt from that node", () => {
    history = new GuardedHistory("open");
    history.guard([]);
    const { body } = history.request(
      history.session,
      cdsInputOf(history.submit(history.signText())),
    );
    const before = history.record;
    const dealing = { ...before.dealing, hash: "restored", isRestored: true };
    const after = enforceGuard(before, { ...before, dealing }, "request");
    const guards = new GuardHistory();
    for (const record of [before, after])
      guards.see({ type: "redealt-activated" } as KeyEvent, "", before, record);
    const [withOld, withNew] = [before.dealing, dealing].map((one) =>
      guards.violation(
        { ...after, dealing: one },
        body,
        { node: "ada", n: 99 },
        clockOfAnswer(history.time()),
      ),
    );
    expect(withOld).to.equal(undefined);
    expect(withNew).to.include("a restore had ended");
  });

  it("postpones judging a node's answer if the approving statement may have been stored just as the audit began", async () => {
    history.guard();
    const settled = history.streams.THSM_SHARE.length;
    sign(cdsInputOf(history.signText()));
    const source = memoryHistory(history.streams);
    const bounds = await source.bounds();
    const racing = { ...bounds, THSM_SHARE: { ...bounds.THSM_SHARE, settled } };
    const { codes, summary } = await auditedSource(
      { ...source, bounds: () => Promise.resolve(racing) },
      history.cluster,
    );
    expect([codes, summary.inFlight]).to.deep.equal([[], 3]);
  });
});
