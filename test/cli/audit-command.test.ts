/** @module Commands of `thsm audit` themselves, on an export: what they write, print and end with. */
import { readFile, rm, writeFile } from "node:fs/promises";
import { expect } from "chai";
import { KeyNames } from "../../src/health/key-names.js";
import { idDigits } from "../../src/streams/channels/machine-report.js";
import { HistoryBuilder, honestHistory } from "../audit/history.js";
import { zoneWithUnrecorded } from "../audit/zone-text.js";
import { reportedZone } from "../health/reported-zone.js";
import { thsmProgram } from "../support/commands.js";
import { run } from "../support/run.js";
import { AuditCommand } from "./audit-command.js";
import {
  busyHistory,
  decryptingHistory,
  ksk,
  relabelledHistory,
  twoKeyHistory,
  zsk,
} from "./report-history.js";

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

  it("list, explain and unexplained show a key's present label, also for earlier requests", async () => {
    const command = await AuditCommand.over(relabelledHistory());
    try {
      const { text } = await command.thsm("list", "--key", "old");
      expect(text.match(/ "\w+" 01234567/g)).to.deep.equal(Array(3).fill(' "new" 01234567'));
      const [rid = ""] = /(?<= ms )\S{22}$/m.exec(text) ?? [];
      await writeFile(command.path("signed.zone"), signedZone);
      for (const words of [
        ["explain", rid],
        ["unexplained", command.path("signed.zone")],
      ])
        expect((await command.thsm(...words)).text)
          .to.include('"new"')
          .and.not.include('"old"');
    } finally {
      await command.close();
    }
  });

  it("list, explain and verify do not call a decryption a signature", async () => {
    const command = await AuditCommand.over(decryptingHistory(0));
    try {
      const { text } = await command.thsm("list");
      const [rid = ""] = /(?<=decrypt x5: decrypted by .* ms )\S{22}$/m.exec(text) ?? [];
      expect((await command.thsm("verify")).text).to.include("1 signatures and 5 decryptions are");
      const explained = await command.thsm("explain", rid);
      expect(explained.text)
        .to.include("5 decryptions")
        .and.not.match(/\bsign(ed|ature)/);
    } finally {
      await command.close();
    }
  });

  describe("--zone", () => {
    /** As Knot's: the label is the CKA_ID. */
    const ids = ["a", "b", "c", "d"].map((digit) => digit.repeat(40));
    const [own = "", shared = "", other = "", former = ""] = ids;
    const keyOf = (id: string): string => id.slice(0, 32);
    const zone = "xn--bcher-kva.example";
    let command: AuditCommand;

    /** As the reports of a name server leave them. */
    async function report(name: string, zones: Record<string, string[]>): Promise<void> {
      const reported = Object.entries(zones).map(([one, keys]) =>
        reportedZone({
          zone: `${one}.`,
          keys: keys.map((id) => ({
            id: id.slice(0, idDigits),
            role: "ZSK",
            tag: ids.indexOf(id),
          })),
        }),
      );
      await KeyNames.of([{ name, zones: reported }]).update(command.path(""));
    }

    async function listed(name: string): Promise<{ keys: string[]; text: string }> {
      const { code, stdout, text } = await command.thsm("list", "--zone", name);
      expect(code, text).to.equal(0);
      return { keys: [...new Set(stdout.toString().match(/(?<= ").*" \w+/g))], text };
    }

    before(async () => {
      const history = new HistoryBuilder();
      for (const id of ids) {
        const session = history.openSession("knot", "zones", `signer-${id[0]}`);
        history.key = keyOf(id);
        history.makeKey(session, { label: id, id });
        history.signed(session);
        history.closeSession(session);
      }
      command = await AuditCommand.over(history);
    });
    beforeEach(async () => {
      await rm(command.path("key-names.json"), { force: true });
      await report("knot", { "example.net": [shared, other], [zone]: [own, shared] });
    });
    after(() => command.close());

    it("lists the requests of the zone's keys by their names, however the zone is spelt", async () => {
      for (const name of [
        zone,
        `${zone.toUpperCase()}.`,
        " Bücher.example. ",
        "xn--bcher-kva.\\101xample",
      ])
        expect((await listed(name)).keys, name).to.deep.equal([
          `${zone} ZSK 0" aaaaaaaa`,
          'example.net ZSK 1" bbbbbbbb',
        ]);
      expect((await command.thsm("list")).text).to.include('"example.net ZSK 2" cccccccc');
    });

    it("names the keys that it may have missed, and those that other zones share", async () => {
      const { text } = await listed(zone);
      expect(text).to.match(/may be incomplete.* 1 key .*\(dddddddd\)/);
      expect(text).to.include("as reported by knot");
      expect(text).to.match(/for other zones.*\(bbbbbbbb\)/);
      // A client of another token cannot take a key out of that warning.
      await report("bind", { "example.org": [former] });
      expect((await listed(zone)).text).to.include("may be incomplete");
    });

    it("includes the keys that have left the zone since a report named them", async () => {
      await report("knot", { [zone]: [former] });
      await report("knot", { [zone]: [own] });
      const { keys, text } = await listed(zone);
      expect(keys).to.have.length(3).and.include(`${zone} ZSK 3" dddddddd`);
      expect(text).not.to.include("may be incomplete");
    });

    it("limits the report, which states its caveats", async () => {
      const file = command.path("report.html");
      const { stdout } = await command.thsm("report", "--json", "--zone", zone, "--html", file);
      const told = JSON.parse(stdout.toString()) as {
        statistics: object;
        names: object;
        caveats: [];
      };
      expect(told.statistics).to.include({ signatures: 2 });
      expect(told.names).to.have.keys(keyOf(own), keyOf(shared));
      expect(told.caveats).to.have.length(2);
      expect(await readFile(file, "utf8"))
        .to.include(`--zone ${zone}`)
        .and.include("may be incomplete")
        .and.include("signer-a")
        .and.not.match(/signer-[cd]/);
    });

    it("refuses an unknown zone, and names the known ones", async () => {
      for (const [verb, name] of [
        ["list", "example"],
        ["list", ""],
        ["list", "."],
        ["report", "example.org"],
      ] as const) {
        const { code, text } = await command.thsm(verb, "--json", "--zone", name);
        expect(text).to.include(`known zones: example.net, ${zone}`);
        expect(code).to.equal(2);
      }
      expect((await command.thsm("list", "--zone", zone, "--key", own)).code).to.equal(1);
    });
  });

  it("zone does not pass a zone whose RRSIGs it cannot check", async () => {
    const history = new HistoryBuilder();
    history.makeKey(history.openSession(), { imported: true });
    const command = await AuditCommand.over(history);
    try {
      await writeFile(command.path("z.zone"), zoneWithUnrecorded(history, "20260101000000"));
      const { code, text } = await command.thsm("zone", command.path("z.zone"));
      expect(text).to.include("0 findings, 1 cannot be checked").and.not.include("FINDING");
      expect(code).to.equal(3);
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
