/** @module Rules that are newer than release 0.3.0 must not change what its histories mean, or weaken a guard. */
import { expect } from "chai";
import {
  formatStatement,
  parseStatement,
  statementId,
} from "../../src/keys/ceremony/statement-text.js";
import type { SignStatement } from "../../src/keys/ceremony/statement.js";
import { sharingNodes, vetoOf } from "../../src/keys/guard-record.js";
import { oneHistory } from "../../src/keys/histories.js";
import type { KeyRecord, RedealRequest } from "../../src/keys/key-record.js";
import { openRedeal } from "../../src/keys/redeal.js";
import { assembleMessage } from "../../src/streams/wire/envelope.js";
import { GuardedHistory } from "./guarded-history.js";

const logOf = ({ streams }: GuardedHistory) =>
  streams.THSM_KEY.map((one) => ({
    ...one,
    ...assembleMessage("THSM_KEY", one.subject, one.payload, one.signature),
  }));

describe("the rules for KSK guards that were added after release 0.3.0", () => {
  it("still record a veto after 256 vetoes of statements with SHA-1 keys have filled the key's veto list", () => {
    const history = new GuardedHistory();
    history.guard();
    const { tag } = parseStatement(history.guardText()).key;
    for (let i = 0; i < 256; i++) {
      const statement = parseStatement(history.signText([0], tag ^ 1)) as SignStatement;
      const dnskeys = statement.dnskeys.map((key) =>
        key.flags === 256 ? { ...key, algorithm: 5 } : key,
      );
      history.veto(formatStatement({ ...statement, dnskeys }));
    }
    expect(history.record.vetoes).to.have.length(256);
    const text = history.signText();
    history.veto(text);
    expect(vetoOf(history.record, statementId(text))?.hash).to.be.a("string");
  });

  it("still record a veto after 256 vetoes of guards that repair a share have filled the key's veto list", () => {
    const history = new GuardedHistory();
    history.guard();
    const repair = { nodes: history.nodes.slice(0, 1), epoch: 0 };
    for (let i = 0; i < 256; i++)
      history.veto(history.guardText({ move: { lost: [], repair }, delay: i }));
    expect(history.record.vetoes).to.have.length(256);
    history.veto(history.signText());
    expect(history.record.vetoes).to.have.length(257);
  });

  it("make a recovery of THSM_KEY choose the version of the log that has the key's newest guard", () => {
    const history = new GuardedHistory();
    history.guard();
    const shared = history.streams.THSM_KEY.length;
    history.guard();
    const statement = statementId(history.signText());
    history.clientKeyEvent("skr-expected", { proposal: history.record.hash, statement });
    const log = logOf(history);
    // NATS has put the last event in the place of the second guard.
    const overwriting = { ...log.pop()!, seq: shared + 1 };
    const recovered = oneHistory(history.cluster, [...log, overwriting]);
    expect(recovered.map(({ hash }) => hash)).to.include(log.at(-1)!.hash);
  });

  it("make a recovery of THSM_KEY choose the version of the log in which a rolled-back guard was vetoed", () => {
    const history = new GuardedHistory();
    history.guard();
    const text = history.submit(history.guardText());
    const shared = history.streams.THSM_KEY.length;
    history.receipts("guard-confirmed", text, history.nodes);
    history.veto(text);
    const log = logOf(history);
    const veto = { ...log.pop()!, seq: shared + 1 };
    const recovered = oneHistory(history.cluster, [...log, veto]).map(({ hash }) => hash);
    expect(recovered).to.include(veto.hash).and.not.include(log.at(-1)!.hash);
  });

  it("let a redeal request declare a former holder lost, but refuse a restore request that does so", () => {
    const { cluster, record: first } = new GuardedHistory("open");
    const parties = first.dealing.parties.slice(0, 2);
    const former = {
      ...first.dealing,
      hash: "old",
      state: "retired",
      parties: [...parties, "gone"],
    };
    const backup = { hash: "backup", dealing: first.dealing.hash, custodians: [], opening: 2 };
    const record = { ...first, others: [former], backups: [backup] } as unknown as KeyRecord;
    expect(sharingNodes(record)).to.include("gone");
    const open = (more: object): unknown => {
      const terms = { type: "redeal-wished", threshold: 2, parties, identities: ["", ""] };
      const request = { ...terms, lost: ["gone"], ...more } as unknown as RedealRequest;
      const start = { hash: "request", request, dealing: undefined, end: undefined };
      return openRedeal(cluster, record, record.dealing, start);
    };
    expect(open({})).to.have.property("changes");
    expect(open({ restores: "backup" }))
      .to.have.property("reason")
      .that.includes("declared lost");
  });
});
