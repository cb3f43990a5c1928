/** @module The files in zones/ are the output of Knot 3.2 and 3.4, and of dig and dnssec-signzone from BIND 9.18. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { findUnexplained, type AuditScope, type UnexplainedReport } from "../../src/audit/index.js";
import { packageFolder } from "../../src/base/package.js";
import { failure } from "../support/errors.js";
import { memoryHistory } from "./audited.js";
import { HistoryBuilder, type Session } from "./history.js";
import { address, day, digestOf, soa, ZoneSigner, type Rrset } from "./zone-signer.js";

describe("the list of unexplained signatures", () => {
  const signer = new ZoneSigner();
  const names = Array.from({ length: 300 }, (_, i) => address(`host${i}`));
  const saved = (name: string): string =>
    readFileSync(join(packageFolder, "test/audit/zones", name), "utf8");
  let dir: string, history: HistoryBuilder, knot: Session;

  beforeEach(() => {
    [dir, history] = [mkdtempSync(join(tmpdir(), "thsm-unexplained-")), new HistoryBuilder()];
    history.makeKey((knot = history.openSession()));
  });
  afterEach(() => rmSync(dir, { recursive: true }));

  function report(texts: readonly string[], scope: AuditScope = {}): Promise<UnexplainedReport> {
    const files = texts.map(
      (text, i) => (writeFileSync(join(dir, `${i}`), text), join(dir, `${i}`)),
    );
    return findUnexplained(files, memoryHistory(history.streams), history.cluster, { scope });
  }

  /** Requests the signatures as one run of Knot does, and returns the signed records. */
  function run(rrsets: readonly Rrset[], session: Session = knot, lifetime?: number): string {
    const inception = Math.floor(Date.parse(history.time()) / 1000) - 5400;
    for (const rrset of rrsets)
      history.request(session, { inputs: [digestOf(signer.dnskey, rrset, inception, lifetime)] });
    history.pause(3_600_000);
    return rrsets.map((one) => signer.signed(one, inception)).join("");
  }

  const whole = (serial: number, rrsets: readonly Rrset[] = names): string =>
    run([soa(serial), ...rrsets, signer.keySet]);

  for (const files of [["knot.journal"], ["bind.zone"], ["knot.journal", "dig.ixfr"]]) {
    it(`verifies the RRSIGs of the common types in ${files.join(" and ")}`, async () => {
      const texts = files.map(saved);
      // The transfer has the last change of the journal.
      if (files.length > 1)
        texts[0] = texts[0]!.slice(0, texts[0]!.lastIndexOf(";; Changes between"));
      const { rrsigs, unverified, zones } = await report(texts);
      expect(new Set(unverified.map(({ type, reason }) => `${type} ${reason}`))).to.have.all.keys(
        "LOC unsupported",
      );
      expect(rrsigs.valid).to.be.above(50);
      expect(zones[0]?.versions).to.equal(files[0] === "bind.zone" ? 1 : 2);
    });
  }

  it("verifies the changes that precede the whole version in a journal that Knot has merged", async () => {
    const { rrsigs, zones } = await report([saved("merged.journal")]);
    expect([rrsigs.invalid, rrsigs["no-key"], zones[0]?.versions]).to.deep.equal([0, 0, 21]);
  });

  it("reports an RRSIG that does not cover the saved records, and explains no request with it", async () => {
    const zone = whole(1).replace(
      "host7.example. 3600 A 192.0.2.1",
      "host7.example. 3600 A 192.0.2.9",
    );
    const { unverified, unexplained } = await report([zone]);
    expect(unverified.map(({ owner, reason }) => [owner, reason])).to.deep.equal([
      ["host7.example.", "invalid"],
    ]);
    expect(unexplained).to.equal(1);
  });

  it("lists a stray signature with its client, application, key and time, although it has no result", async () => {
    const zone = whole(1);
    const [intruder, first] = [
      history.openSession("knot", "zones", "pkcs11-tool 1"),
      history.time(),
    ];
    run([address("host1", 66)], intruder);
    const { groups, requested, published } = await report([zone]);
    expect([requested, published, groups.length]).to.deep.equal([303, 302, 1]);
    expect(groups[0]).to.include({
      client: "knot",
      session: intruder.id,
      application: "pkcs11-tool 1",
      label: "example.org ZSK",
      inputs: 1,
    });
    expect(Date.parse(groups[0]!.first)).to.be.closeTo(Date.parse(first), 1000);
  });

  it("explains a killed run and a draft of the SOA record, but not a stray signature within that run", async () => {
    const zone = whole(1);
    run([soa(2), ...names.slice(0, 150), address("host1", 66), ...names.slice(150, 250)]);
    run([soa(3)]);
    expect(await report([zone])).to.include({
      published: 302,
      discarded: 252,
      unexplained: 1,
      isSearchComplete: true,
    });
  });

  it("does not explain a signature of published data that has another lifetime", async () => {
    const zone = whole(1);
    run([names[0]!], knot, 365 * day);
    expect(await report([zone])).to.include({ discarded: 0, unexplained: 1 });
  });

  for (const form of ["journal", "zone files", "zone files in reverse order"]) {
    it(`explains a signature of an RRset only until its removal, in ${form}`, async () => {
      const [gone, ...rest] = names.slice(0, 3) as [Rrset, ...Rrset[]];
      const first = whole(1, [gone, ...rest]);
      run([gone]);
      const removed = `${signer.signed(soa(1), 0)}${signer.signed(gone, 0)}`;
      const texts =
        form === "journal"
          ? [
              `;; Zone-in-journal\n;; Added\n${first};; Changes between zone versions\n;; Removed\n${removed};; Added\n${run([soa(2)])}`,
            ]
          : [first, whole(2, rest)];
      const lateMs = Date.parse(history.time());
      run([gone, ...rest]);
      const { discarded, groups } = await report(
        form.endsWith("order") ? texts.toReversed() : texts,
      );
      expect([discarded, groups[0]?.inputs]).to.deep.equal([3, 1]);
      expect(Date.parse(groups[0]!.first)).to.be.closeTo(lateMs, 1000);
    });
  }

  it("does not explain a backdated signature of a removed RRset, although a published RRSIG has the same period", async () => {
    const [gone, kept] = names as [Rrset, Rrset];
    const past = Math.floor(Date.parse(history.time()) / 1000) - 5401;
    const files = [whole(1, [gone, kept]), whole(2, [kept]) + signer.signed(kept, past)];
    history.request(knot, {
      inputs: [kept, gone].map((one) => digestOf(signer.dnskey, one, past)),
    });
    expect(await report(files)).to.include({ discarded: 0, unexplained: 1 });
  });

  it("counts missing entries of the log only within the period", async () => {
    const zone = whole(1, []);
    const sinceMs = Date.parse(history.time()) - 1000;
    run([soa(2)]);
    history.streams.THSM_REQ.splice(1, 1);
    expect((await report([zone])).missingEntries).to.equal(1);
    expect(await report([zone], { sinceMs })).to.include({ missingEntries: 0, requested: 1 });
  });

  describe("with the files of several zones", () => {
    // Of a parent and its child, with journal-content: changes. Knot has merged the oldest changes of both.
    const [transfers, journals] = [saved("family.axfr"), saved("family.journal")];
    const counts = { valid: 64, invalid: 0, "no-key": 0, unsupported: 0 };

    it("verifies them one after the other, or in one file", async () => {
      expect((await report([transfers, journals])).rrsigs).to.deep.equal(counts);
      expect((await report([transfers + journals])).rrsigs).to.deep.equal(counts);
    });

    it("verifies whole journals and zone files in one file", async () => {
      const texts = ["knot.journal", "merged.journal", "bind.zone", "knot.journal"].map(saved);
      const { rrsigs } = await report([texts.join("")]);
      expect(rrsigs).to.deep.equal((await report(texts)).rrsigs);
      expect(rrsigs.invalid).to.equal(0);
    });

    it("skips the changes of an unsigned zone", async () => {
      const [from, to] = [1, 2].map((serial) => `catalog. SOA . . ${serial} 1 1 1 1\n`);
      const catalog = `;; Changes between zone versions\n;; Removed\n${from};; Added\n${to}`;
      expect((await report([transfers, catalog + journals])).rrsigs).to.deep.equal(counts);
    });

    it("still reports a wrong RRSIG in a merged change", async () => {
      const forged = journals.replace(/(\tRRSIG\tA 13 \d+ )60/, "$161");
      expect((await report([transfers, forged])).rrsigs).to.include({ valid: 63, invalid: 1 });
    });

    it("refuses changes without a whole version that has one of their serials", async () => {
      const later = transfers.replaceAll("host.invalid. 9 ", "host.invalid. 10 ");
      for (const texts of [[journals], [later, journals], [saved("bind.zone"), journals]]) {
        const { message } = await failure(report(texts), "ERR_INVALID_ARGUMENT");
        expect(message).to.include("sub.test. from line 33 lack a whole version");
      }
    });
  });

  it("reads the U-labels that kdig prints, and refuses an invalid one", async () => {
    const zone = whole(1, [address("xn--bcher-kva"), address("_a.xn--ls8h")]);
    const printed = zone.replaceAll("xn--bcher-kva", "bücher").replaceAll("xn--ls8h", "💩");
    expect(await report([printed])).to.include({ published: 4, unexplained: 0 });
    const refused = report([printed.replace("bücher", "bü/cher")]);
    expect((await failure(refused, "ERR_INVALID_ARGUMENT")).message).to.include("+noidn");
  });

  it("verifies a sorted transfer", async () => {
    const lines = whole(
      1,
      ["a", "z"].map((name) => address(name)),
    ).split("\n");
    const { rrsigs } = await report([
      [...lines, lines[0]].toSorted((a = "", b = "") => a.localeCompare(b)).join("\n"),
    ]);
    expect(rrsigs).to.include({ valid: 4, invalid: 0 });
  });

  it("refuses records that are no whole zone", () =>
    failure(report([run([signer.keySet])]), "ERR_INVALID_ARGUMENT"));

  it("refuses an unsigned zone", () =>
    failure(report(["example. A 192.0.2.1\n"]), "ERR_INVALID_ARGUMENT"));
});
