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

  describe("that is destroyed while a client changes it", () => {
    const [note, finding] = ["AUDIT_KEY_EVENT_REPEATED", "AUDIT_KEY_EVENT_ILLEGAL"];
    const refresh = (history: HistoryBuilder, more = {}) =>
      history.clientKeyEvent("refresh-proposed", {
        dealers: [1, 2],
        expires: history.time(60_000),
        ...more,
      });

    const move = (history: HistoryBuilder, type: string, more = {}) =>
      history.clientKeyEvent(type, {
        threshold: 2,
        parties: history.nodes,
        identities: history.nodes.map((node) => history.identity(node).publicKey.text),
        reason: "another node",
        expires: history.time(60_000),
        ...more,
      });

    async function codesOf(late: (history: HistoryBuilder) => unknown): Promise<string[]> {
      const { findings } = await keyed(({ history, session }) => {
        history.makeKey(session);
        history.closeSession(session);
        history.clientKeyEvent("destroyed", {});
        late(history);
      });
      return findings.map(({ code }) => code);
    }

    it("causes only a note for a new label, or for a request and its cancellation", async () => {
      expect(
        await codesOf((history) => history.clientKeyEvent("relabelled", { label: "new" })),
      ).to.deep.equal([note]);
      const codes = await codesOf((history) =>
        history.clientKeyEvent("refresh-ended", { proposal: refresh(history).hash, reason: "no" }),
      );
      expect(codes).to.deep.equal([note, note]);
    });

    it("causes only a note for a move to other nodes and its cancellation", async () => {
      const codes = await codesOf((history) => {
        const { hash } = move(history, "reshare-proposed");
        history.clientKeyEvent("redeal-ended", { proposal: hash, reason: "no" });
      });
      expect(codes).to.deep.equal([note, note]);
    });

    it("causes a finding for a restore, but not for a redeal", async () => {
      const redeal = (more: object) =>
        codesOf((history) =>
          move(history, "redeal-wished", { sealingKey: "A".repeat(43), ...more }),
        );
      expect(await redeal({})).to.deep.equal([note]);
      expect(await redeal({ restores: "a".repeat(64) })).to.deep.equal([finding]);
    });

    for (const [what, type, more] of [
      ["of another kind", "redeal-ended", {}],
      ["by another client", "refresh-ended", { client: "bind" }],
    ] as const) {
      it(`causes a finding for a cancellation ${what}`, async () => {
        const codes = await codesOf((history) =>
          history.clientKeyEvent(type, { proposal: refresh(history).hash, reason: "no", ...more }),
        );
        expect(codes).to.have.members([note, finding]);
      });
    }

    it("causes a finding for a cancellation that names another key", async () => {
      const codes = await codesOf((history) => {
        const [key, { hash }] = ["f".repeat(32), refresh(history)];
        history.propose({ key, label: "another key", id: "02" });
        history.clientKeyEvent("refresh-ended", { key, proposal: hash, reason: "no" });
      });
      expect(codes).to.have.members([note, finding]);
    });

    const unexplained: Record<string, (history: HistoryBuilder) => unknown> = {
      "the client may not use the token": (history) => refresh(history, { client: "bind" }),
      "the request is dated a minute later": (history) =>
        refresh(history, { time: history.time(61_000) }),
      "the request was held back": (history) => refresh(history, { time: history.time(-61_000) }),
      "the request is backdated": (history) => {
        history.pause(61_000);
        refresh(history, { time: history.time(-61_000) });
      },
      "the request names an unknown dealing": (history) =>
        refresh(history, { proposal: "a".repeat(64) }),
      "the new label names an unknown proposal": (history) =>
        history.clientKeyEvent("relabelled", { label: "new", proposal: "a".repeat(64) }),
      "the client wanted to keep the key": (history) => history.clientKeyEvent("kept", {}),
      "the client cancels an unknown request": (history) =>
        history.clientKeyEvent("refresh-ended", { proposal: "a".repeat(64), reason: "no" }),
    };
    for (const [what, late] of Object.entries(unexplained)) {
      it(`causes a finding if ${what}`, async () => {
        expect(await codesOf(late)).to.deep.equal([finding]);
      });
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
