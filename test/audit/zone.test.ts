import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { listSignings, type ListItem, type SigningLine } from "../../src/audit/questions/list.js";
import { auditZone, formatZoneReport, type ZoneReport } from "../../src/audit/questions/zone.js";
import { failure } from "../support/errors.js";
import { memoryHistory } from "./audited.js";
import { HistoryBuilder, honestHistory, type Asked } from "./history.js";
import { dnskey, zoneWithUnrecorded } from "./zone-text.js";
import { decryptingHistory, relabelledHistory } from "../cli/report-history.js";

describe("the comparison of a signed zone with the audit log", () => {
  let directory: string;
  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), "thsm-zone-"));
  });
  afterEach(() => rm(directory, { recursive: true, force: true }));

  function zoneHistory(): { history: HistoryBuilder; asked: Asked[] } {
    const history = new HistoryBuilder();
    const session = history.openSession();
    history.makeKey(session);
    const asked = Array.from({ length: 3 }, () => history.signed(session));
    history.closeSession(session);
    return { history, asked };
  }

  function rrsig(owner: string, signature: string, algorithm = 8): string {
    const base64 = Buffer.from(signature, "base64url").toString("base64");
    return `${owner} 300 IN RRSIG A ${algorithm} 2 300 20260401000000 20260301000000 777 z. (\n\t${base64} )\n`;
  }

  async function audited(history: HistoryBuilder, text: string): Promise<ZoneReport> {
    const file = join(directory, "z.zone");
    await writeFile(file, text);
    return await auditZone(file, memoryHistory(history.streams), history.cluster);
  }

  it("matches the zone's RRSIGs to recorded signatures, and counts each key's recorded signatures that are not in the zone", async () => {
    const { history, asked } = zoneHistory();
    const [one = "", two = ""] = asked.map(({ body }) => history.signatures(body, [1, 2])[0]);
    const text = `${dnskey(history)}${rrsig("a.z.", one)}${rrsig("b.z.", two, 10)}${rrsig("c.z.", "AAAA", 16)}`;
    const report = await audited(history, text);
    expect(report).to.deep.include({
      rrsigs: 3,
      matched: 2,
      otherAlgorithms: 1,
      findings: [],
      historyFindings: 0,
    });
    expect(report.keys).to.have.length(1);
    expect(report.keys[0]).to.deep.include({ key: history.key, inZone: 2, failed: 0 });
    expect(report.keys[0]?.keyTags).to.have.length(1);
    expect(report.keys[0]?.elsewhere.count).to.equal(1);
    expect(report.keys[0]?.elsewhere.first).to.match(/^2026-03-01/);
    expect(formatZoneReport(report)).to.match(
      /3 RRSIGs: 2 are recorded, 0 findings, 1 use other algorithms \(ED448: 1\)/,
    );
  });

  it("matches a signature recombined from shares, even if its client never recorded it or denies it", async () => {
    const { history } = zoneHistory();
    const session = history.openSession();
    const [dead, denied] = [history.request(session), history.request(session)];
    for (const asked of [dead, denied]) {
      for (const party of asked.body.parties) history.answer(party, asked);
    }
    const { rid, key } = denied.body;
    history.clientAudit(session, "failure", { rid, key, code: "ERR_TIMEOUT", reason: "late" });
    const [one = "", two = ""] = [dead, denied].map(
      ({ body }) => history.signatures(body, [1, 2])[0],
    );
    const report = await audited(history, rrsig("a.z.", one) + rrsig("b.z.", two));
    expect(report).to.deep.include({ rrsigs: 2, matched: 2, findings: [], historyFindings: 0 });
    expect(report.keys[0]).to.deep.include({ inZone: 2, failed: 0 });
  });

  it("finds a signature that was never requested, and reports its claimed key", async () => {
    const { history, asked } = zoneHistory();
    const [one = ""] = asked.map(({ body }) => history.signatures(body, [1, 2])[0]);
    const other = Buffer.alloc(128, 9).toString("base64url");
    const { findings } = await audited(history, rrsig("a.z.", one) + rrsig("b.z.", other));
    expect(findings).to.have.length(1);
    expect(findings[0]).to.deep.include({
      code: "ZONE_SIGNATURE_NOT_RECORDED",
      owner: "b.z.",
      keyTag: 777,
      line: 3,
    });
    expect(findings[0]?.text).to.match(/the zone has no such DNSKEY of z\. with RSASHA256/);
    const [record] = (await audited(history, dnskey(history) + rrsig("a.z.", one))).keys;
    const ours = rrsig("b.z.", other).replace(" 777 ", ` ${record?.keyTags[0]} `);
    const named = await audited(history, `${dnskey(history)}${ours}`);
    expect(named.findings[0]).to.deep.include({ key: history.key });
  });

  /** The key is made at noon. The cluster then signs with it once a day, from the next noon on. */
  function switchedHistory(proposal: object, days = 2): HistoryBuilder {
    const history = new HistoryBuilder();
    const session = history.openSession();
    history.makeKey(session, proposal);
    for (let day = 0; day < days; day++) {
      history.pause(86_400_000);
      history.signed(session);
    }
    return history;
  }
  const inceptions = ["20260201000000", "20260302115959", "20260302120100"];

  it("cannot check an imported key's RRSIGs from before the switch, but finds a later one", async () => {
    const history = switchedHistory({ imported: true });
    const report = await audited(history, zoneWithUnrecorded(history, ...inceptions));
    expect(report).to.include({ rrsigs: 3, matched: 0, uncheckable: 2 });
    expect(report.findings.map(({ inception }) => inception)).to.deep.equal([inceptions[2]]);
    expect(report.keys[0]?.uncheckable).to.include({ count: 2, lastExpiration: "20260402000000" });
    expect(report.keys[0]?.uncheckable?.firstSigned).to.match(/^2026-03-02T12:00:00/);
    expect(formatZoneReport(report)).to.include("NOT CHECKED 2").and.include("any inception");
  });

  it("cannot check any RRSIG of an imported key with which the cluster has not signed yet", async () => {
    const history = switchedHistory({ imported: true }, 0);
    const report = await audited(history, zoneWithUnrecorded(history, ...inceptions));
    expect(report).to.deep.include({ uncheckable: 3, findings: [] });
  });

  it("makes no such allowance for another key, even if a client proposes it again as imported", async () => {
    const history = switchedHistory({});
    const text = zoneWithUnrecorded(history, ...inceptions);
    expect((await audited(history, text)).findings).to.have.length(3);
    history.key = "ee".repeat(16);
    history.makeKey(history.openSession(), { imported: true });
    expect((await audited(history, text)).findings).to.have.length(3);
  });

  it("does not move the switch when an imported key is restored under a new id", async () => {
    const history = switchedHistory({ imported: true });
    history.key = "ee".repeat(16);
    history.makeKey(history.openSession(), { imported: true });
    const report = await audited(history, zoneWithUnrecorded(history, ...inceptions));
    expect(report.findings).to.have.length(1);
  });

  it("shows a key's present label, and counts no decryption as a signature", async () => {
    const keyIn = async (history: HistoryBuilder): Promise<unknown> =>
      (await audited(history, zoneWithUnrecorded(history, "20260101000000"))).keys[0];
    expect(await keyIn(relabelledHistory())).to.include({ label: "new" });
    expect(await keyIn(decryptingHistory(1))).to.nested.include({ "elsewhere.count": 1 });
  });

  it("is an error when the zone is not signed: nothing was compared", async () => {
    const { history } = zoneHistory();
    const { message } = await failure(audited(history, dnskey(history)), "ERR_INVALID_ARGUMENT");
    expect(message).to.include("has no RRSIG");
  });

  it("does not trust an altered message, or a result that does not verify", async () => {
    const { history, asked } = zoneHistory();
    const [one = ""] = asked.map(({ body }) => history.signatures(body, [1, 2])[0]);
    const result = history.streams.THSM_AUDIT.find(({ payload }) =>
      Buffer.from(payload).includes(one),
    );
    if (result === undefined) throw new RangeError("no result");
    const other = Buffer.alloc(128, 7).toString("base64url");
    result.payload = Buffer.from(Buffer.from(result.payload).toString("utf8").replace(one, other));
    const altered = await audited(history, rrsig("a.z.", other) + rrsig("b.z.", one));
    expect(altered.findings.map(({ code, owner }) => [code, owner])).to.deep.equal([
      ["ZONE_SIGNATURE_NOT_RECORDED", "a.z."],
    ]);
    expect(altered.historyFindings).to.be.greaterThan(0);

    const session = history.openSession();
    const lie = history.request(session);
    for (const party of [1, 2]) history.answer(party, lie);
    const wrong = Buffer.alloc(128, 5).toString("base64url");
    history.result(lie, [1, 2], { signatures: [wrong] });
    const lied = await audited(history, rrsig("a.z.", wrong));
    expect(lied.findings.map(({ code }) => code)).to.deep.equal(["ZONE_SIGNATURE_WRONG"]);
  });
});

describe("the audit's list of signings", () => {
  async function listed(
    history: HistoryBuilder,
    options: Parameters<typeof listSignings>[2] = {},
  ): Promise<SigningLine[]> {
    const items: ListItem[] = [];
    for await (const item of listSignings(memoryHistory(history.streams), history.cluster, options))
      items.push(item);
    return items.flatMap((item) => (item.type === "signing" ? [item.line] : []));
  }

  it("has one line per signing, with its client, nodes and outcome", async () => {
    const lines = await listed(honestHistory());
    const kinds = lines.map(({ kind, outcome, attempts }) => `${kind} ${outcome} ${attempts}`);
    expect(kinds).to.have.members([
      "test signed 1",
      ...Array.from({ length: 3 }, () => "sign signed 1"),
      "sign signed 2",
      "sign failed 1",
      "explain signed 1",
    ]);
    const escalated = lines.find(({ attempts }) => attempts === 2);
    expect(escalated).to.deep.include({
      asked: ["ada", "bob", "cyd"],
      quorum: ["ada", "cyd"],
      application: "knotd 4711",
      elapsedMs: 12,
    });
  });

  it("has a key's present label in every line", async () => {
    const lines = await listed(relabelledHistory());
    expect(lines.map(({ label }) => label)).to.deep.equal(["new", "new", "new"]);
  });

  it("can be filtered by node, client, failure and time", async () => {
    const history = honestHistory();
    const all = await listed(history);
    const cyd = await listed(history, { node: "cyd" });
    expect(cyd.length).to.be.greaterThan(0).and.lessThan(all.length);
    expect(cyd.every(({ asked }) => asked.includes("cyd"))).to.equal(true);
    const failures = await listed(history, { failures: true });
    expect(failures.map(({ code }) => code)).to.deep.equal(["ERR_REFUSED_BY_POLICY"]);
    expect(await listed(history, { client: "bind" })).to.deep.equal([]);
    expect(await listed(history, { scope: { sinceMs: Date.parse("2027-01-01") } })).to.deep.equal(
      [],
    );
  });
});
