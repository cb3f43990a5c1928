import { expect } from "chai";
import { numbersOf, testKey } from "../support/keys.js";
import { audited, type Audited } from "./audited.js";
import { HistoryBuilder, type Session } from "./history.js";

/** The audit of a key's life. */
async function keyed(
  life: (stage: { history: HistoryBuilder; session: Session }) => void,
): Promise<Audited> {
  const history = new HistoryBuilder();
  life({ history, session: history.openSession() });
  return await audited(history);
}

describe("the audit of a key's life cycle: a key", () => {
  it("that is abandoned and erased causes no finding", async () => {
    const { codes } = await keyed(({ history }) => {
      history.propose();
      history.clientKeyEvent("abandoned", { reason: "cyd is away" });
      for (const node of history.nodes) history.nodeKeyEvent(node, "erased");
    });
    expect(codes).to.deep.equal([]);
  });

  it("may not sign unless it was activated", async () => {
    const { codes } = await keyed(({ history, session }) => {
      history.propose();
      for (const node of history.nodes) {
        history.nodeKeyEvent(node, "ready", { sealingKey: "A".repeat(43) });
        history.nodeKeyEvent(node, "accepted");
      }
      history.signed(session);
    });
    expect(codes).to.deep.equal(["AUDIT_SIGNED_WITH_INACTIVE_KEY"]);
  });

  it("may not be activated without a valid test signature, nor before the nodes accepted", async () => {
    const { codes } = await keyed(({ history, session }) => {
      history.propose();
      const fields = { accepted: [1, 2, 3], session: session.id, rid: history.id() };
      history.clientKeyEvent("activated", fields);
      for (const node of history.nodes) {
        history.nodeKeyEvent(node, "ready", { sealingKey: "A".repeat(43) });
        history.nodeKeyEvent(node, "accepted");
      }
      history.clientKeyEvent("activated", fields);
    });
    expect(codes).to.deep.equal(["AUDIT_KEY_EVENT_ILLEGAL", "AUDIT_KEY_UNTESTED"]);
  });

  it("causes a finding if it is proposed with an invalid RSA modulus", async () => {
    const { codes } = await keyed(({ history }) => history.propose({ modulus: "AAAA" }));
    expect(codes).to.deep.equal(["AUDIT_KEY_EVENT_ILLEGAL"]);
  });

  it("must be proposed by a client of its token, for nodes that exist", async () => {
    for (const wrong of [{ token: "other" }, { parties: ["ada", "bob", "zoe"] }, { minimum: 1 }]) {
      const { codes } = await keyed(({ history }) => history.propose(wrong));
      expect(codes).to.deep.equal(["AUDIT_KEY_EVENT_ILLEGAL"]);
    }
  });

  it("may be redealt, and each signature is recombined under its own dealing", async () => {
    const { codes, summary } = await keyed(({ history, session }) => {
      history.makeKey(session);
      history.signed(session);
      history.redeal(session, 3);
      history.signed(session);
      history.redeal(session, 2);
      history.signed(session);
      history.closeSession(session);
    });
    expect(codes).to.deep.equal([]);
    expect(summary).to.include({ keys: 1, signaturesValid: 6, signaturesRecombined: 6 });
  });

  it("may be refreshed by its holders, redealt, and refreshed again", async () => {
    const { codes, summary } = await keyed(({ history, session }) => {
      history.makeKey(session);
      history.refresh(session);
      history.refresh(session);
      history.signed(session);
      history.redeal(session, 3);
      history.refresh(session);
      history.signed(session);
      history.closeSession(session);
    });
    expect(codes).to.deep.equal([]);
    expect(summary).to.include({ keys: 1, signaturesValid: 7, signaturesRecombined: 7 });
  });

  it("must have refreshed shares that match the dealers' commitments", async () => {
    const { codes, findings } = await keyed(({ history, session }) => {
      history.makeKey(session);
      const { verificationKeys } = numbersOf(testKey(1024, 3, 2));
      history.refresh(session, { verificationKeys });
    });
    expect(codes).to.include("AUDIT_KEY_EVENT_ILLEGAL");
    expect(findings[0]?.text).to.match(/do not match the dealers' commitments$/);
  });

  it("causes a finding if it is redealt without its holders' approvals, or signs with new shares before their activation", async () => {
    for (const [left, wrong] of [
      ["redeal-approved", "AUDIT_KEY_EVENT_ILLEGAL"],
      ["redealt-activated", "AUDIT_SIGNED_WITH_INACTIVE_KEY"],
    ] as const) {
      const { codes } = await keyed(({ history, session }) => {
        history.makeKey(session);
        history.redeal(session, 3, left);
        history.signed(session);
      });
      expect(codes, left).to.include(wrong);
    }
  });

  it("may not sign with earlier shares that were erased", async () => {
    const { codes } = await keyed(({ history, session }) => {
      history.makeKey(session);
      const late = history.request(session);
      const shares = history.shares(1, late.body);
      history.redeal(session, 3);
      history.answer(1, late, { shares });
    });
    expect(codes).to.deep.equal(["AUDIT_SHARE_AFTER_ERASED"]);
  });
});
