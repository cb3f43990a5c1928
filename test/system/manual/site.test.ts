/** @module The manual as a site, opened from files in Chromium. */
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { expect } from "chai";
import { Browser, chromium } from "../../support/browser.js";
import { eventually } from "../../support/eventually.js";
import { need, needs, slow } from "../../support/needs.js";
import { run, succeed } from "../../support/run.js";

/** Each answer must be among the first five results. */
const questions = {
  "How do I change the PIN?": "credentials.html#change-the-pin",
  "forgot the PIN": "credentials.html#reset-a-forgotten-pin",
  "Which ports must the firewall allow?": "install.html#ports-and-firewall",
  "How do I replace a dead node?": "members.html#replace-a-node",
  "a node was stolen": "incidents.html#a-compromised-node",
  "How do I get my KSK's DS record?": "keys.html#list-keys-and-get-a-ds-record",
  "What does ERR_BROKER_UNREACHABLE mean?": "errors.html#row-err_broker_unreachable",
  "disk full": "troubleshooting.html#a-full-disk",
  "Can I use IPv6?": "planning.html#platforms-and-network",
  "emergancy stop": "incidents.html#stop-all-signing-in-an-emergency",
};

needs(slow, need(chromium !== undefined, "Chromium")).describe("the manual's site", function () {
  this.timeout(300_000);
  let dir: string;
  let browser: Browser;
  before(async () => {
    dir = mkdtempSync(join(tmpdir(), "thsm site-"));
    browser = new Browser();
    await succeed("tools/site/build", [dir], { timeoutMs: 300_000 });
  });
  after(async () => {
    await browser.close();
    rmSync(dir, { recursive: true, force: true });
  });
  // A request that leaves file:// is refused, and so causes a complaint.
  afterEach(() => expect(browser.complaints.splice(0)).to.deep.equal([]));

  async function open(page: string, endsAt = page): Promise<void> {
    await browser.open(`${pathToFileURL(dir).href}/${page}`);
    await browser.until(
      `location.href.endsWith("/${endsAt}") && document.readyState === "complete"`,
    );
  }

  it("finds the section that answers a question", async () => {
    for (const [question, answer] of Object.entries(questions)) {
      await open("docs/keys/keys.html");
      await browser.evaluate(
        `document.forms[0].q.value = ${JSON.stringify(question)}; document.forms[0].submit()`,
      );
      await browser.until('document.querySelector("#results a") !== null');
      const links = '[...document.querySelectorAll("#results a")].slice(0, 5).join("\\n")';
      expect(await browser.evaluate(links), question).to.include(answer);
    }
  });

  it("renders every drawing", async () => {
    const pages = readdirSync(dir, { recursive: true, encoding: "utf8" }).filter(
      (file) =>
        file.endsWith(".html") &&
        readFileSync(join(dir, file), "utf8").includes('"language-mermaid"'),
    );
    expect(pages).to.include("docs/start/concepts.html");
    for (const page of pages) {
      await open(page);
      await browser.until(
        '!document.querySelector(".language-mermaid") && !!document.querySelector("figure svg")',
      );
    }
  });

  it("refuses a request that leaves file://", async () => {
    await open("index.html");
    await browser.evaluate('new Image().src = "http://elsewhere.test/image.png"');
    await eventually("the browser complains", () => browser.complaints.length > 0);
    expect(browser.complaints.splice(0).join()).to.include("Content Security Policy");
  });

  it("is not built into a directory that has files", async () => {
    expect((await run("tools/site/build", [dir])).text).to.include("is not empty");
  });
});
