/** @module Rules that are newer than release 0.3.0 must not change what its histories mean, or weaken a guard. */
import { expect } from "chai";
import { formatStatement, parseStatement, statementId } from "../../src/ceremony/statement-text.js";
import type { SignStatement } from "../../src/ceremony/statement.js";
import { sharingNodes, vetoOf } from "../../src/keys/guard-record.js";
import type { KeyRecord, RedealRequest } from "../../src/keys/key-record.js";
import { openRedeal } from "../../src/keys/redeal.js";
import { GuardedHistory } from "./guarded-history.js";

describe("the rules for guards since release 0.3.0", () => {
  it("let no vetoes of statements with SHA-1 keys displace another veto", () => {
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

  it("let a redeal declare a former holder lost, but not a restore", () => {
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
