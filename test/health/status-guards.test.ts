/** @module What `thsm status` reports on locked and guarded keys. */
import { expect } from "chai";
import { parseStatement, statementId } from "../../src/keys/ceremony/statement-text.js";
import { day, GuardedHistory } from "../audit/guarded-history.js";
import { listGuardedZones } from "../../src/health/cluster/approvals.js";
import { guardRules, listGuardedKeys } from "../../src/health/cluster/rules/guards.js";
import { adviseOnGuard } from "../../src/health/cluster/rules/shares.js";
import { View } from "../../src/health/cluster/view.js";
import { findInKeys } from "./view-fixture.js";

describe("thsm status on guarded keys", () => {
  let history: GuardedHistory;
  beforeEach(() => {
    history = new GuardedHistory();
  });

  function expectWarnings(state: string | undefined, ...codes: string[]): string {
    const findings = findInKeys(guardRules, history.cluster, [history.record]).findings.filter(
      ({ code }) => code !== "approvals-end",
    );
    expect(findings.map(({ code }) => code)).to.deep.equal(codes);
    expect(
      listGuardedKeys(new View(history.cluster, { records: [history.record] }))[0]?.state,
    ).to.equal(state);
    return findings.map(({ text }) => text).join("\n");
  }

  function on(
    today: number,
    records = [history.record],
  ): { end: number | undefined; warns: boolean; notes: string } {
    const nowMs = 1000 * (history.start + today * day);
    const { findings, notes } = findInKeys(guardRules, history.cluster, records, { nowMs });
    const until = listGuardedZones(new View(history.cluster, { records, nowMs }))[0]?.approval
      .approvedUntil;
    const end = until === undefined ? undefined : (Date.parse(until) / 1000 - history.start) / day;
    return {
      end,
      warns: findings.some(({ code }) => code === "approvals-end"),
      notes: notes.join(),
    };
  }

  function report(text: string, untilDay: number): void {
    const fields = { statement: statementId(text), signedUntil: history.start + untilDay * day };
    history.clientKeyEvent("skr-written", { proposal: history.record.hash, ...fields });
  }

  it("warns about a new guard or veto until the nodes have confirmed it", () => {
    expectWarnings("locked", "key-locked");
    const guard = history.submit(history.guardText());
    history.receipts("guard-confirmed", guard, ["ada"]);
    expect(expectWarnings("locked", "guard-pending", "key-locked")).to.include(
      `first guard ${statementId(guard).slice(0, 12)} from client knot awaits bob, cyd`,
    );
    history.receipts("guard-confirmed", guard, ["bob"]);
    history.receipts("guard-bound", guard, ["ada", "bob"]);
    expect(expectWarnings("incomplete", "guard-incomplete")).to.include("because cyd has not");
    history.receipts("guard-bound", guard, ["cyd"]);
    expectWarnings("complete");
    const next = history.submit(history.guardText());
    history.veto(next);
    history.receipts("statement-closed", next, ["ada", "cyd"]);
    expect(expectWarnings("complete", "veto-incomplete")).to.include(": bob has not");
    history.receipts("statement-closed", next, ["bob"]);
    history.submit(history.guardText({ authority: "administrators" }));
    expect(expectWarnings("complete", "guard-pending")).to.include("RECOVERY");
  });

  it("shows guard warnings and guard-specific advice for a key only once the key has a guard", () => {
    history = new GuardedHistory("open");
    expectWarnings(undefined);
    expect(adviseOnGuard(history.record)).to.equal("");
    history.guard();
    expect(expectWarnings("incomplete", "guard-incomplete")).to.include("refresh");
    expect(adviseOnGuard(history.record)).to.include("--dir");
  });

  it("warns from 21 days before the signed key sets run out or have a gap", () => {
    history.guard();
    expect(on(0)).to.include({ end: undefined, warns: false });
    report(history.submit(history.signText([1, 20, 60, 80, 100])), 121);
    expect(on(0)).to.include({ end: 41, warns: false, notes: "" });
    const days = [19, 20, 50, 61, 79, 80, 500];
    expect(days.filter((today) => on(today).warns)).to.deep.equal([20, 50, 80, 500]);
  });

  it("does not count the key sets that a later, shorter SKR has replaced", () => {
    history.guard();
    report(history.submit(history.signText([0, 20, 40, 60, 80])), 101);
    const short = history.submit(history.signText([10, 20]));
    report(short, 41);
    expect(on(15)).to.include({ end: 41, warns: true });
    history.veto(short);
    expect(on(15)).to.include({ end: 21, warns: true });
  });

  it("does not order SKRs by their submitters' clocks", () => {
    history.guard();
    history.submit(history.signText([0, 20]));
    history.submit(history.signText([10, 30, 50]));
    const statements = history.record.statements.map((one, i) =>
      i === 1 ? { ...one, time: "2099-01-01T00:00:00.000Z" } : one,
    );
    expect(on(15, [{ ...history.record, statements }])).to.include({ end: 71, warns: false });
  });

  it("does not count the key sets of a KSK that a shorter SKR has dropped", () => {
    const successor = new GuardedHistory();
    for (const one of [history, successor]) one.guard();
    history.submit(history.signText([0, 20, 40, 60, 80]));
    successor.submit(successor.signText([10, 20]));
    // Both histories have the same key, so the successor's bundles get another tag.
    const statements = successor.record.statements.map((one) => {
      if (one.statement.action !== "sign") return one;
      const bundles = one.statement.bundles.map((bundle) => ({ ...bundle, keys: [70_000] }));
      const statement = { ...one.statement, keyId: "other", bundles };
      return { ...one, statement };
    });
    const records = [{ ...successor.record, statements }, history.record];
    expect(on(15, records)).to.include({ end: 41, warns: true });
  });

  it("warns if the ZSK changes between two SKRs, at a time that neither covers", () => {
    const { tag } = parseStatement(history.guardText()).key;
    history.guard();
    report(history.submit(history.signText([0, 20], tag ^ 1)), 41);
    report(history.submit(history.signText([35, 55, 75], tag ^ 1)), 96);
    expect(on(25)).to.include({ end: 96, warns: false });
    report(history.submit(history.signText([35, 55, 75], tag ^ 2)), 96);
    expect(on(25)).to.include({ end: 96, warns: true });
    expect(on(36).warns).to.equal(false);
  });

  it("warns about a KSK that was in use before its guard, until it has signed an SKR", () => {
    history = new GuardedHistory("open");
    history.guard();
    expect(on(0)).to.include({ end: undefined, warns: true });
    report(history.submit(history.signText([0, 20, 40])), 61);
    expect(on(0).warns).to.equal(false);
  });

  it("does not count vetoed key sets", () => {
    history.guard();
    history.veto(history.submit(history.signText([0, 20])));
    expect(on(0)).to.include({ end: undefined, warns: true });
  });

  it("counts only the key sets that a ceremony has written to an SKR", () => {
    history.guard();
    history.submit(history.signText([0]));
    const text = history.signText([10, 30, 50]);
    history.clientKeyEvent("skr-expected", {
      proposal: history.record.hash,
      statement: statementId(text),
    });
    const concurrent = statementId(history.signText([11]));
    history.clientKeyEvent("skr-expected", {
      proposal: history.record.hash,
      statement: concurrent,
    });
    history.submit(text);
    expect(on(16)).to.include({ end: 21, warns: true });
    report(text, 51);
    expect(on(16)).to.include({ end: 51, warns: false });
    expect(on(31).warns).to.equal(true);
    report(text, 71);
    report(text, 51);
    history.guard();
    expect(on(28)).to.include({ end: 71, warns: false, notes: "" });
  });

  it("counts the key sets that a ceremony of release 0.3.0 could sign", () => {
    history.guard(history.nodes, { lookAhead: 50 * day });
    // Another name server already has this release.
    history.clientKeyEvent("skr-expected", {
      proposal: history.record.hash,
      statement: statementId(history.signText([5])),
    });
    history.submit(history.signText([0, 20, 40]));
    expect(on(1).end).to.equal(41);
    expect(on(1).notes).to.include("run thsm ceremony sign");
    history.guard();
    expect(on(1)).to.include({ end: 41, warns: false });
    expect(on(1).notes).to.include("count as signed");
  });

  it("does not warn about a KSK that was replaced in a rollover or destroyed", () => {
    const successor = new GuardedHistory();
    for (const one of [history, successor]) one.guard();
    history.submit(history.signText());
    successor.submit(successor.signText([10, 30, 50]));
    expect(on(30).warns).to.equal(true);
    expect(on(28, [history.record, successor.record])).to.include({ end: 71, warns: false });
    expect(on(30, [{ ...history.record, state: "destroyed" }]).warns).to.equal(false);
  });
});
