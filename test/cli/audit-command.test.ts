/** @module Commands of `thsm audit` themselves, on an export: what they write, print and end with. */
import { readFile, writeFile } from "node:fs/promises";
import { expect } from "chai";
import { HistoryBuilder, honestHistory } from "../audit/history.js";
import { thsmProgram } from "../support/commands.js";
import { run } from "../support/run.js";
import { AuditCommand } from "./audit-command.js";
import { busyHistory, ksk, twoKeyHistory, zsk } from "./report-history.js";

const signedZone = `example. 60 SOA ns.example. host.example. 1 1 1 1 1
example. 60 RRSIG SOA 13 1 60 20300101000000 20200101000000 1 example. ${"A".repeat(86)}==
`;

describe("thsm audit", function () {
  this.timeout(120_000);
  let honest: AuditCommand;
  let busy: AuditCommand;

  before(async () => {
    honest = await AuditCommand.over(honestHistory());
    busy = await AuditCommand.over(busyHistory());
  });
  after(async () => {
    await honest.close();
    await busy.close();
  });

  it("report --html writes the page, and its exit code matches the result", async () => {
    const page = honest.path("report.html");
    const clean = await honest.thsm("report", "--html", page);
    expect(clean.code, clean.text).to.equal(0);
    expect(clean.text).to.match(/wrote .*report\.html: 0 findings, \d+ notes/);
    expect(await readFile(page, "utf8"))
      .to.match(/^<!doctype html>/)
      .and.to.contain("<strong>No problems found</strong>")
      .and.to.match(/<\/html>\s*$/);

    const found = await busy.thsm("report", "--html", busy.path("report.html"), "--json");
    expect(found.code, found.text).to.equal(3);
    const told = JSON.parse(found.stdout.toString("utf8")) as {
      clean: boolean;
      summary: { findings: number };
      statistics: { requests: number };
    };
    expect(told).to.deep.include({ clean: false });
    expect(told.statistics.requests).to.equal(17);
    const text = await readFile(busy.path("report.html"), "utf8");
    expect(text).to.contain(`<title>${told.summary.findings} finding`);
    expect(text).to.contain("<h2>Findings</h2>");
  });

  it("verify exits on a terminal if it fails while it shows progress", async () => {
    const source = `--as ${honest.path("auditor.toml")} --offline ${honest.path("export")}`;
    const line = `"${process.execPath}" "${thsmProgram}" audit verify --since 2099-01-01 ${source}`;
    const { code, text } = await run("script", ["-qec", line, "/dev/null"], { timeoutMs: 60_000 });
    expect(text).to.include("no request matches");
    expect(code).to.equal(2);
  });

  it("report covers only the requested scope, and states that on the page", async () => {
    const page = busy.path("none.html");
    const none = await busy.thsm("report", "--html", page, "--since", "2001-01-01T00:00:00Z");
    expect(none.text).to.contain("wrote ");
    expect(await readFile(page, "utf8")).to.contain("--since 2001-01-01T00:00:00Z");
  });

  it("--key takes a label or a short id, and no label can divert it to another key", async () => {
    const command = await AuditCommand.over(twoKeyHistory(ksk.slice(0, 8)));
    try {
      for (const [verb, name, expected, code] of [
        ["report", "ksk", `"uses":[{"key":"${ksk}"`, 0],
        ["report", zsk.slice(0, 12), `"uses":[{"key":"${zsk}"`, 0],
        ["list", "ksk", ksk, 0],
        ["verify", zsk.toUpperCase(), '"selected":3', 0],
        ["verify", "ksk", '"selected":3', 0],
        ["report", ksk.slice(0, 8), `${zsk},${ksk}`, 2],
        ["report", "kks", "hasnokey", 2],
        ["report", "", "hasnokey", 2],
      ] as const) {
        const outcome = await command.thsm(verb, "--json", "--key", name);
        expect(outcome.text.replaceAll(/\s/g, ""), `${verb} ${name}`).to.include(expected);
        expect(outcome.code).to.equal(code);
      }
    } finally {
      await command.close();
    }
  });

  it("calls no selection clean that matches nothing", async () => {
    const page = honest.path("empty.html");
    const zone = honest.path("signed.zone");
    await writeFile(zone, signedZone);
    for (const words of [["verify"], ["report", "--html", page], ["unexplained", zone]])
      for (const flags of [
        ["--since", "2099-01-01"],
        ["--until", "2001-01-01"],
        ["--key", "0".repeat(32)],
        ["--session", "A".repeat(22)],
      ]) {
        const { code, text } = await honest.thsm(...words, ...flags);
        expect(text, [...words, ...flags].join(" ")).to.match(
          /no request matches|has no (key|session)/,
        );
        expect(code).to.equal(2);
      }
    expect((await honest.thsm("verify", "--since", "2001-01-01")).code).to.equal(0);
    expect((await honest.thsm("unexplained", zone, "--since", "2001-01-01")).text).to.include(
      "UNEXPLAINED",
    );
  });

  it("list warns of a filter that names no member", async () => {
    for (const role of ["client", "node"]) {
      const { text } = await honest.thsm("list", `--${role}`, "typo");
      expect(text).to.include(`the cluster has no ${role} typo`);
    }
    const { name } = honestHistory().cluster.nodes[0]!;
    expect((await honest.thsm("list", "--node", name, "--failures")).text).not.to.include("has no");
  });

  it("report exits with 2 and gives the reason if --html is missing or its file cannot be written", async () => {
    const nowhere = await honest.thsm("report");
    expect(nowhere.code).to.equal(2);
    expect(nowhere.text).to.contain("--html report.html");
    const page = honest.path("no/such/folder/report.html");
    const unwritten = await honest.thsm("report", "--html", page);
    expect(unwritten.code).to.equal(2);
    expect(unwritten.text).to.contain(`cannot write ${page}`);
  });

  it("accepts ids that begin with a dash, even if they look like flags", async () => {
    const history = new HistoryBuilder();
    history.makeKey(history.openSession());
    // -h is the help, -V the version.
    const ids = ["-h", "-V", "--", "-x"].map((begin) => begin.padEnd(22, "A"));
    for (const id of ids) {
      const session = { client: "knot", id, token: "zones", requests: 0 };
      history.clientAudit(session, "session-opened", { token: "zones", application: "knotd" });
      history.signed(session, { rid: id });
      history.closeSession(session);
    }
    const dashed = await AuditCommand.over(history);
    try {
      for (const id of ids) {
        const told = await dashed.thsm("explain", id);
        expect(told.code, told.text).to.equal(0);
        expect(told.text).to.contain(id);
      }
      const listed = await dashed.thsm("list", "--session", ids[1] ?? "");
      expect(listed.code, listed.text).to.equal(0);
      expect(listed.text.match(/ signed by /g)).to.have.length(1);
    } finally {
      await dashed.close();
    }
  });

  it("shows names on one line, whatever a client calls itself", async () => {
    const history = new HistoryBuilder();
    const session = history.openSession("knot", "zones", "\u001B]0;owned\u0007\nsigned\u202E");
    history.makeKey(session);
    const { body } = history.signed(session);
    const named = await AuditCommand.over(history);
    try {
      for (const words of [["list"], ["explain", body.rid]]) {
        const { code, text } = await named.thsm(...words);
        expect(code, text).to.equal(0);
        for (const letter of "\u001B\u0007\u202E") expect(text).to.not.contain(letter);
        expect(text).to.contain("\\u{1b}]0;owned\\u{7}\\u{a}signed\\u{202e}");
      }
    } finally {
      await named.close();
    }
  });
});
