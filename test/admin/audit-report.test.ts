/** @module `thsm audit report`: what its page says, what it never does, and how it fares in a browser. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { expect } from "chai";
import { collectReport, type CollectOptions } from "../../src/admin/auditing/views/collect.js";
import { renderPage } from "../../src/admin/auditing/views/page.js";
import { KeyNames } from "../../src/health/key-names.js";
import { idDigits } from "../../src/streams/channels/machine-report.js";
import { memoryHistory } from "../audit/audited.js";
import { HistoryBuilder } from "../audit/history.js";
import { brokenWords } from "../support/broken-words.js";
import { run } from "../support/run.js";
import {
  busyHistory,
  decryptingHistory,
  hostile,
  ksk,
  relabelledHistory,
  twoKeyHistory,
  zsk,
} from "../cli/report-history.js";
import { needs, need } from "../support/needs.js";
import { Browser, chromium } from "../support/browser.js";

async function pageOf(history: HistoryBuilder, options: CollectOptions = {}): Promise<string> {
  const report = await collectReport(memoryHistory(history.streams), history.cluster, options);
  return renderPage(report);
}

/** Every tag closed in its order, as XML parsers want it; void elements and the doctype apart. */
function unclosed(page: string): string[] {
  const open: string[] = [];
  const voids = new Set(["meta", "!doctype"]);
  for (const [, slash, name = "", end] of page.matchAll(/<(\/?)([!\w]+)[^<>]*?(\/?)>/g)) {
    if (voids.has(name) || end === "/") continue;
    if (slash === "") open.push(name);
    else if (open.pop() !== name) return [...open, `/${name}`];
  }
  return open;
}

/** The text of each row in a section's first table. */
function rowsOf(page: string, id: string): string[] {
  const [section = ""] = new RegExp(`id="${id}".*?</table>`, "s").exec(page) ?? [];
  const rows = section.split("<tr>").slice(2);
  return rows.map((row) => row.replaceAll(/(<[^>]*>|\s)+/g, " ").trim());
}

const phoneWidth = 360;

/**
 * A page that shows others in frames as wide as a phone, and puts the width of their content into its title. The report
 * allows no script of its own, and Chromium's window has a minimum width. Elements are measured one by one, because a
 * table that scrolls sideways does not widen the document.
 */
function onPhone(urls: readonly string[]): string {
  const frames = urls.map(
    (url) => `<iframe src="${url}" width="${phoneWidth}" height="740"></iframe>`,
  );
  return `<!doctype html><title>not measured</title>${frames.join("")}<script>
    const widthOf = ({ contentDocument: page }) => Math.round(Math.max(
      page.documentElement.scrollWidth,
      ...[...page.querySelectorAll("*")].map((one) => one.getBoundingClientRect().right)));
    onload = () => (document.title = [...document.querySelectorAll("iframe")].map(widthOf).join(" "));
  </script>`;
}

describe("thsm audit report", () => {
  let page: string;
  let clean: string;

  before(async function () {
    this.timeout(120_000);
    page = await pageOf(busyHistory());
    const honest = new HistoryBuilder();
    const session = honest.openSession();
    honest.makeKey(session);
    honest.signed(session);
    honest.closeSession(session);
    clean = await pageOf(honest);
  });

  it("starts with the overall result", () => {
    expect(clean).to.match(/<title>Clean – audit of test</);
    expect(clean).to.include("<strong>No problems found</strong>");
    expect(clean).to.not.include("<h2>Findings</h2>");
    expect(page).to.match(/<title>\d findings? – audit of test</);
    expect(page).to.include("<h2>Findings</h2>");
    expect(page).to.include("AUDIT_WRONG_SHARE");
    expect(page).to.match(/ada<\/bdi><\/th><td data-label="Status"><span class="tag bad">/);
  });

  it("shows statistics that match the audit log", async () => {
    const history = busyHistory();
    const source = memoryHistory(history.streams);
    const { statistics, summary } = await collectReport(source, history.cluster);
    expect(statistics).to.include({ requests: 17, signatures: 15, failed: 1, open: 1, tests: 1 });
    expect(summary.signaturesValid).to.equal(statistics.signatures + statistics.tests);
    const nodes = statistics.nodes.values();
    const shares = nodes.reduce((sum, { combined }) => sum + combined, 0);
    expect(shares).to.equal(3 * 15);
    expect(statistics.nodes.get("ada")).to.include({ starts: 1, refused: 1 });
    expect(statistics.refusals.values().map(({ count }) => count)).to.deep.equal([1, 1, 1]);
    expect(Object.fromEntries(statistics.attempts)).to.deep.equal({ 1: 16, 2: 1 });
    expect(statistics.latency.longestMs).to.equal(1800);
    expect(JSON.parse(JSON.stringify(statistics))).to.deep.include({ requests: 17, failed: 1 });
  }).timeout(60_000);

  it("lists redeals and key destructions, but not a destruction that had no effect", async () => {
    expect(clean).to.include("No key was imported");
    const history = new HistoryBuilder();
    const session = history.openSession();
    history.makeKey(session, { label: hostile });
    const first = history.streams.THSM_KEY.length;
    history.redeal(session, 2);
    history.clientKeyEvent("destroyed", { proposal: "0".repeat(64) });
    const report = await collectReport(memoryHistory(history.streams), history.cluster);
    expect(report.operations).to.have.length(1);
    const approvedBy = history.nodes.slice(0, 2);
    const [redeal] = report.operations;
    expect(redeal).to.deep.include({ kind: "redeal", client: "knot", seq: first + 1, approvedBy });
    expect(renderPage(report))
      .to.include('<strong class="keep">redeal</strong>')
      .and.not.include("<script");

    const other = new HistoryBuilder();
    other.makeKey(other.openSession());
    other.clientKeyEvent("destroyed", {});
    expect(await pageOf(other)).to.include('<strong class="keep">destruction</strong>');
  }).timeout(60_000);

  it("lists restores, exposures of whole keys and destructions first, however many key rollovers there were", async () => {
    expect(clean).not.to.include("Restores, exposures");
    const history = new HistoryBuilder();
    const session = history.openSession();
    history.makeKey(session);
    history.redeal(session, 2);
    const report = await collectReport(memoryHistory(history.streams), history.cluster);
    const redeal = report.operations[0]!;
    const { hadDealer: _, ...reshare } = redeal;
    const operations = [
      { ...reshare, kind: "restore" } as const,
      { ...reshare, kind: "restore", isUnfinished: true } as const,
      ...Array.from({ length: 27 }, () => ({ ...reshare, kind: "rehearsal" }) as const),
      redeal,
      reshare,
      ...Array.from({ length: 50 }, () => ({ ...reshare, kind: "destruction" }) as const),
    ];
    const [top = ""] = renderPage({ ...report, operations }).split("<h2>Keys</h2>");
    expect(top)
      .to.include(
        "1 restore, 1 key in an unfinished restore or rehearsal, 1 redeal with a dealer, 27 backups tested in a rehearsal, 50 destructions.",
      )
      .and.include("9 of the 80");
    expect(top.match(/(?<=<strong class="keep">)\w+/g)?.join(" ")).to.equal(
      "restore restore redeal rehearsal rehearsal rehearsal destruction destruction destruction",
    );
  }).timeout(60_000);

  it("starts with a summary that has readable key names and consistent counts", async () => {
    const label = "fcb100a783472d11c205e4f9b97e6054726a4197";
    const history = new HistoryBuilder();
    const session = history.openSession();
    history.makeKey(session, { label, id: label });
    for (let i = 0; i < 2; i++) history.signed(session);
    const origin = { client: "knot", time: "2026-03-01T12:00:00Z", seq: 1, approvedBy: [] };
    const imported = { ...origin, kind: "import", key: history.key, label, text: "" } as const;
    const operations = [imported, imported, imported, imported];
    const topWith = async (names: KeyNames): Promise<string> => {
      const report = await collectReport(memoryHistory(history.streams), history.cluster, {
        names,
      });
      return renderPage({ ...report, operations }).split("<h2>Key operations")[0]!;
    };
    const top = await topWith(
      new KeyNames([[label.slice(0, idDigits), "example.org KSK 1", "knot"]]),
    );
    expect(top).to.include("checked 2 signatures").and.include("Signatures</dt><dd>2 ");
    expect(top).to.include("4 imports.").and.include("as reported by knot");
    expect(top.match(/>import<.*example.org KSK 1/g)).to.have.length(4);
    expect(top).not.to.include(label.slice(0, 8));
    expect(await topWith(new KeyNames()))
      .to.include("fcb100a7…")
      .and.not.include(label);
    expect(page).not.to.match(/<th scope="col"[^>]*>THSM_/);
  }).timeout(60_000);

  it("states the times of the first and the last entry", async () => {
    const history = new HistoryBuilder();
    history.pause(35 * 60_000);
    const session = history.openSession();
    history.pause(40 * 60_000);
    history.makeKey(session);
    expect(await pageOf(history)).to.include("from 2026-03-01 12:35 to 2026-03-01 13:15.");
  }).timeout(60_000);

  it("states on how many nodes it assumes that nobody has misused root", () => {
    expect(clean).to.match(/id="verdict".*root access to 2 nodes\./s);
    expect(page).to.include("root access to 3 nodes.");
  });

  it("shows a key's present label, and none that the rules have refused", async () => {
    const { streams, cluster, key } = relabelledHistory();
    for (const scope of [{}, { key }]) {
      const report = await collectReport(memoryHistory(streams), cluster, { scope });
      expect(report.statistics.keys.get(key)?.label).to.equal("new");
      expect(renderPage(report))
        .to.include(">new<")
        .and.not.match(/>(old|refused)</);
    }
  }).timeout(60_000);

  it("groups sessions by their application, and takes only a process id off its name", async () => {
    const history = new HistoryBuilder();
    const own = ["signer-ns1", "signer-ns2", "bind9", "signer 1", "signer 2"];
    for (const name of [
      ...own,
      "bind9[7]",
      "knotd[8]",
      "knotd[9]",
      "thsm sign 10",
      "thsm ceremony 11",
    ])
      history.openSession("knot", "zones", name);
    const { statistics } = await collectReport(memoryHistory(history.streams), history.cluster);
    expect(statistics.applications.values().map(({ application }) => application)).to.deep.equal([
      ...own,
      "knotd",
      "thsm sign",
      "thsm ceremony",
    ]);
  }).timeout(60_000);

  it("counts no decryption as a signature", async () => {
    for (const signatures of [0, 3]) {
      const { streams, cluster } = decryptingHistory(signatures);
      const report = await collectReport(memoryHistory(streams), cluster);
      const { statistics, summary } = report;
      expect(summary.findings).to.equal(0);
      expect(statistics).to.include({ signatures, decryptions: 5 });
      expect(statistics.hours.values()).to.have.length(1);
      expect(statistics.hours.values()[0]).to.include({ signatures });
      expect(statistics.nodes.get("ada")).to.include({ combined: signatures });
      expect(statistics.latency.count).to.equal(signatures);
      expect(rowsOf(renderPage(report), "keys")[0]).to.match(new RegExp(` ${signatures} 5 0$`));
    }
  }).timeout(60_000);

  it("names a misbehaving node even if the proof against it comes after the last finding that the report lists", async () => {
    const history = new HistoryBuilder();
    const session = history.openSession();
    history.makeKey(session);
    for (let i = 0; i < 301; i++) history.clientKeyEvent("destroyed", { proposal: "0".repeat(64) });
    const asked = history.request(session, { parties: [1, 2, 3] });
    history.answer(1, asked, { shares: history.shares(1, history.request(session).body) });
    for (const party of [2, 3]) history.answer(party, asked);
    history.result(asked, [2, 3]);
    expect(await pageOf(history)).to.match(
      /ada<\/bdi><\/th><td data-label="Status"><span class="tag bad">/,
    );
  }).timeout(60_000);

  it("covers only the requested scope", async () => {
    const scope = { sinceMs: Date.parse("2027-01-01") };
    const none = await pageOf(busyHistory(), { scope, asked: ["--since 2027-01-01"] });
    expect(none).to.include("--since 2027-01-01");
    expect(none).to.include("No node was reported");
  }).timeout(60_000);

  it("shows who signed with which key", async () => {
    const times = "2026-03-01 12:00 2026-03-01 12:00";
    expect(rowsOf(await pageOf(twoKeyHistory()), "uses")).to.have.members([
      `ksk a1a1a1a1a1a1 knot knotd 1 1 0 ${times}`,
      `ksk a1a1a1a1a1a1 knot keymgr 1 1 0 ${times}`,
      `zsk b2b2b2b2b2b2 knot knotd 2 2 0 ${times}`,
    ]);
  }).timeout(60_000);

  it("has nothing of other keys or their sessions, if the scope names a key", async () => {
    const { streams, cluster } = twoKeyHistory();
    const report = await collectReport(memoryHistory(streams), cluster, { scope: { key: zsk } });
    // Both keys of this history have the same public key, so the second counts as a restore of the first.
    expect(report.operations.map(({ kind, key }) => [kind, key])).to.deep.equal([["restore", ksk]]);
    const rest = { ...report, operations: [] };
    for (const text of [renderPage(rest), JSON.stringify(rest)])
      expect(text).to.not.match(new RegExp(`${ksk.slice(0, 8)}|keymgr|idle`));
    expect(rowsOf(renderPage(report), "applications")).to.deep.equal(["knotd knot 1 2 2 0"]);
    expect(report.statistics).to.include({ signatures: 2, tests: 1 });
  }).timeout(60_000);

  it("marks each check that has failed, and passes none that is acknowledged or incomplete", async () => {
    const outcomes = (text: string): string =>
      rowsOf(text, "checks")
        .map((row) => row.split(" ")[1])
        .join(" ");
    expect(outcomes(clean)).to.equal("passed passed passed passed passed passed");
    const history = twoKeyHistory();
    history.streams.THSM_SHARE.splice(3, 1);
    const report = await collectReport(memoryHistory(history.streams), history.cluster);
    expect(rowsOf(renderPage(report), "checks")[1]).to.match(
      /^✕ failed .* no gaps.* AUDIT_SEQUENCE_GAP$/,
    );
    const none = { finding: new Set(""), note: new Set(""), acknowledged: new Set("") };
    for (const [kind, code, expected] of [
      ["finding", "BAD_SIGNATURE", "failed passed passed passed passed passed"],
      ["acknowledged", "EVICTED", "passed acknowledged passed passed passed passed"],
      ["note", "TRIMMED", "passed incomplete passed passed passed passed"],
      ["finding", "CHAIN_FORK", "passed passed failed passed passed passed"],
      ["finding", "KEY_UNTESTED", "passed passed passed failed passed passed"],
      ["finding", "RESULT_WRONG_SIGNATURE", "passed passed passed passed failed passed"],
      ["finding", "OF_A_LATER_RELEASE", "passed passed passed passed passed failed"],
      ["note", "SESSION_OPEN", "passed passed passed passed passed passed"],
    ] as const) {
      const codes = { ...none, [kind]: new Set([`AUDIT_${code}`]) };
      expect(outcomes(renderPage({ ...report, codes })), code).to.equal(expected);
    }
  }).timeout(60_000);

  it("is well-formed HTML, and escapes untrusted text", () => {
    for (const text of [page, clean]) {
      expect(unclosed(text)).to.deep.equal([]);
      expect(text).to.not.match(/<script|javascript:|\son\w+=/i);
      expect(text).to.not.match(/\p{Cf}/u);
      expect(text).to.not.match(/\b(src|href|action)\s*=|url\(|@import/i);
    }
    expect(page).to.include("&lt;/bdi&gt;&lt;script&gt;alert(1)&lt;/script&gt; ⟨U+202E⟩gpj.exe");
  });

  it("gives tables captions and headers, and charts a text alternative", () => {
    const tables = page.match(/<table>/g) ?? [];
    expect(tables.length).to.be.greaterThan(8);
    expect(page.match(/<table><caption>[^<]/g)).to.have.length(tables.length);
    expect(page.match(/<div class="scroll" tabindex="0" [^>]*aria-label="[^"]/g)).to.have.length(
      tables.length,
    );
    expect(page).to.not.match(/<th(?! scope=)[ >]/);
    const charts = page.match(/<svg[^>]*role="img"/g) ?? [];
    expect(charts.length).to.be.greaterThan(1);
    expect(page.match(/<desc[^>]*>[^<]/g)).to.have.length(charts.length);
    expect(page.match(/<svg(?![^>]*(role="img"|aria-hidden))/g)).to.equal(null);
  });

  needs(need(chromium !== undefined, "Chromium"))
    .it("breaks no key's name within a word, on a tablet or on paper", async () => {
      const directory = mkdtempSync(join(tmpdir(), "thsm-report-"));
      const browser = new Browser();
      try {
        const names = new KeyNames([["01", "customerzone.example.org KSK 12345", "knot"]]);
        const pages = [
          await pageOf(twoKeyHistory("z".repeat(200)), { names }),
          await pageOf(decryptingHistory(1), { names }),
        ];
        for (const [i, text] of pages.entries()) {
          const file = join(directory, `${i}.html`);
          writeFileSync(file, text);
          await browser.open(pathToFileURL(file).href);
          await browser.until(
            `location.href.endsWith("/${i}.html") && document.readyState === "complete"`,
          );
          // A4 is 688 pixels wide between the margins.
          for (const [media, width] of [
            ["screen", 820],
            ["print", 688],
          ] as const) {
            const screen = { width, height: 900, deviceScaleFactor: 1, mobile: false };
            await browser.send("Emulation.setEmulatedMedia", { media });
            await browser.send("Emulation.setDeviceMetricsOverride", screen);
            expect(await browser.evaluate(brokenWords("bdi:not(.long)")), media).to.deep.equal([]);
            expect(await browser.evaluate("document.documentElement.scrollWidth"), media).to.equal(
              width,
            );
          }
        }
      } finally {
        await browser.close();
        rmSync(directory, { recursive: true, force: true });
      }
    })
    .timeout(240_000);

  needs(need(chromium !== undefined, "Chromium"))
    .it(
      "opens in a browser without network access, scripts or errors, and can be printed",
      async () => {
        const directory = mkdtempSync(join(tmpdir(), "thsm-report-"));
        const asked: string[] = [];
        const pages: Record<string, string> = {
          "http://report.test/page.html": page,
          // What the checks below must see.
          "http://report.test/bad.html": `<img src="http://elsewhere.test/x"><script>console.error("bad")</script>`,
          "http://report.test/wide.html": `<body style="margin: 0"><div style="overflow: auto"><p style="width: 500px">wide</p></div>`,
          "http://report.test/phone.html": onPhone(["page.html", "wide.html"]),
        };
        const proxy = createServer(({ url = "" }, response) => {
          asked.push(url);
          response.setHeader("content-type", "text/html; charset=utf-8");
          response.end(pages[url] ?? "");
        });
        await new Promise<void>((resolve) => proxy.listen(0, "127.0.0.1", resolve));
        const { port } = proxy.address() as AddressInfo;
        const browse = async (...flags: string[]): Promise<{ stdout: string; text: string }> => {
          const { stdout, text } = await run(
            chromium!,
            [
              "--headless=new",
              "--no-sandbox",
              "--disable-gpu",
              "--disable-dev-shm-usage",
              "--no-first-run",
              "--disable-background-networking",
              "--disable-component-update",
              "--disable-sync",
              "--disable-default-apps",
              "--disable-extensions",
              `--user-data-dir=${join(directory, "profile")}`,
              `--proxy-server=http://127.0.0.1:${port}`,
              "--proxy-bypass-list=<-loopback>",
              "--enable-logging=stderr",
              "--hide-scrollbars",
              "--timeout=20000",
              ...flags,
            ],
            { env: { ...process.env, HOME: directory } },
          );
          return { stdout: stdout.toString("utf8"), text };
        };
        // The browser's own wishes, which no flag takes from it altogether.
        const wishes = (): string[] => asked.splice(0).filter((url) => /\.test\b/.test(url));
        try {
          const bad = await browse("--dump-dom", "http://report.test/bad.html");
          expect(bad.text).to.include("CONSOLE");
          expect(wishes()).to.include("http://elsewhere.test/x");

          const { stdout, text } = await browse("--dump-dom", "http://report.test/page.html");
          expect(text).to.not.include("CONSOLE");
          expect(wishes()).to.deep.equal(["http://report.test/page.html"]);
          expect(stdout).to.match(/findings?: the audit log is not clean/);
          expect(stdout).to.not.include("<script");

          const phone = await browse("--dump-dom", "http://report.test/phone.html");
          const widths = /<title>(.*)<\/title>/.exec(phone.stdout)?.[1];
          expect(widths, "widths of the report and of wide.html").to.equal(`${phoneWidth} 500`);

          const [pdf, png] = [join(directory, "page.pdf"), join(directory, "page.png")];
          await browse(`--print-to-pdf=${pdf}`, "http://report.test/page.html");
          expect(readFileSync(pdf).subarray(0, 5).toString()).to.equal("%PDF-");
          await browse(
            "--window-size=400,1200",
            `--screenshot=${png}`,
            "http://report.test/page.html",
          );
          // Its style is allowed by the page's own policy: most of a plain page would be white.
          expect(readFileSync(png).length).to.be.greaterThan(20_000);
        } finally {
          proxy.close();
          proxy.closeAllConnections();
          rmSync(directory, { recursive: true, force: true });
        }
      },
    )
    .timeout(240_000);
});
