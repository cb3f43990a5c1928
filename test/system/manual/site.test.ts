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
  "Can I use IPv6?": "planning.html#sizing",
  "emergancy stop": "incidents.html#stop-all-signing-in-an-emergency",
};

/** Words that the manual need not contain. One of the first three results must be on a page that has the answer. */
const newcomersWords = {
  "how many hosts": /start\/(planning|production)/,
  "minimum number of servers": /start\/(planning|production)/,
  "How many VMs do I need?": /start\/(planning|production)/,
  "What do I need?": /start\/(planning|production)/,
  "What does it cost?": /start\/(planning|production)/,
  "hardware requirements": /start\/(planning|production)/,
  "failover to standby": /standby.html#[\w-]*take-?over/,
  failover: /standby.html/,
  "high availability": /standby.html/,
  HA: /standby.html/,
  "migrate my zones": /move.html|production.html/,
  uninstall: /move.html/,
  "stop using Threshold HSM": /move.html#leave-the-cluster/,
  "migrate away": /move.html#leave-the-cluster/,
  "lost node": /members.html#replace-a-node/,
  "a node died": /members.html#replace-a-node/,
  docker: /containers.html/,
  "getting started": /tutorial.html/,
  "reset password": /credentials.html/,
};

const keyCodes = { Tab: 9, Enter: 13, Escape: 27, ArrowUp: 38, ArrowDown: 40 };
const [phone, desktop] = [375, 1280];
const results = '[...document.querySelectorAll("#results a")]';
const menuIsShown = 'document.querySelector("nav").checkVisibility()';

needs(slow, need(chromium !== undefined, "Chromium")).describe("the manual's site", function () {
  this.timeout(600_000);
  let dir: string;
  let browser: Browser;
  before(async () => {
    dir = mkdtempSync(join(tmpdir(), "thsm site-"));
    browser = new Browser();
    await succeed("tools/site/build", [dir], { timeoutMs: 300_000 });
    await browser.open(`${pathToFileURL(dir).href}/index.html`);
  });
  after(async () => {
    await browser.close();
    rmSync(dir, { recursive: true, force: true });
  });
  // A request that leaves file:// is refused, and so causes a complaint.
  afterEach(() => expect(browser.complaints.splice(0)).to.deep.equal([]));

  async function resize(width: number): Promise<void> {
    const screen = { width, height: 700, deviceScaleFactor: 1, mobile: false };
    await browser.send("Emulation.setDeviceMetricsOverride", screen);
    await browser.until(`innerWidth === ${width}`);
  }

  async function open(page: string, width = desktop): Promise<void> {
    await resize(width);
    // With another query, even a link to the same page loads it again.
    await browser.evaluate('window.isOld = true; history.replaceState(null, "", "?old")');
    await browser.open(`${pathToFileURL(dir).href}/${page}`);
    await browser.until('!window.isOld && document.readyState === "complete"');
  }

  async function press(...keys: (keyof typeof keyCodes)[]): Promise<void> {
    for (const key of keys) {
      const event = { key, code: key, windowsVirtualKeyCode: keyCodes[key] };
      const text = key === "Enter" ? "\r" : "";
      await browser.send("Input.dispatchKeyEvent", { type: "keyDown", text, ...event });
      await browser.send("Input.dispatchKeyEvent", { type: "keyUp", ...event });
    }
  }

  /** Whether the element is on the screen, and nothing covers it. */
  const isSeen = (element: string): string => `(() => {
    const { x, y } = ${element}.getClientRects()[0];
    return ${element}.contains(document.elementFromPoint(x + 4, y + 8));
  })()`;

  async function expectTrue(condition: string): Promise<void> {
    await browser.until(condition, 10_000);
  }

  async function expectFocusOn(element: string): Promise<void> {
    await expectTrue(`document.activeElement === ${element} && ${isSeen(element)}`);
  }

  const pagesWith = (html: string): string[] =>
    readdirSync(dir, { recursive: true, encoding: "utf8" }).filter(
      (file) => file.endsWith(".html") && readFileSync(join(dir, file), "utf8").includes(html),
    );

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

  it("knows the words that newcomers use", async () => {
    await open("search.html");
    const missed = [];
    for (const [words, answer] of Object.entries(newcomersWords)) {
      await browser.evaluate("document.forms[0].q.select()");
      await browser.send("Input.insertText", { text: words });
      const links = String(await browser.evaluate(`${results}.slice(0, 3).join(" ")`));
      if (!answer.test(links)) missed.push(`${words}: ${links}`);
    }
    expect(missed).to.deep.equal([]);
  });

  it("leads from the search field to the first result with Tab", async () => {
    for (const width of [desktop, phone]) {
      await open("search.html?q=backup", width);
      await press("Tab");
      await expectFocusOn(`${results}[0]`);
    }
  });

  it("gives the search field room on a phone, and repeats the query with the results", async () => {
    await open("search.html?q=replace+a+dead+node", phone);
    await expectTrue(`document.forms[0].q.offsetWidth > ${phone} * 0.6`);
    expect(await browser.text("#count")).to.include("replace a dead node");
  });

  it("moves through the results with the arrow keys, and back with Escape", async () => {
    const field = "document.forms[0].q";
    await open("search.html?q=backup");
    await press(...Array.from({ length: 12 }, () => "ArrowDown" as const));
    await expectFocusOn(`${results}[11]`);
    await press(...Array.from({ length: 9 }, () => "ArrowUp" as const));
    await expectFocusOn(`${results}[2]`);
    await press("Escape");
    await expectFocusOn(field);
    await expectTrue(`${field}.value === "backup"`);
    await press("Escape");
    await expectTrue(`${field}.value === "" && ${results}.length === 0`);
    await browser.send("Input.insertText", { text: "ERR_WRONG_PIN" });
    await press("ArrowDown", "Enter");
    await expectTrue('!location.pathname.endsWith("search.html")');
  });

  it("has links that skip to the content and to the menu", async () => {
    for (const [tabs, part] of [
      [["Tab"], "main"],
      [["Tab", "Tab"], "nav"],
    ] as const) {
      await open("docs/start/tutorial.html");
      await press(...tabs);
      await expectFocusOn("document.activeElement");
      await press("Enter", "Tab");
      await expectTrue(`document.activeElement.closest("${part}") !== null`);
    }
  });

  it("outlines the focus, and stops only at controls and at what scrolls", async () => {
    const stop = "document.activeElement";
    await open("docs/reference/configuration.html");
    for (let n = 0; n < 25; n++) {
      await press("Tab");
      await expectFocusOn(stop);
      await expectTrue(`getComputedStyle(${stop}).outlineWidth === "2px"`);
      await expectTrue(`${stop}.matches("a, input") || ${stop}.scrollWidth > ${stop}.clientWidth`);
    }
  });

  it("has a menu that a phone opens anywhere on a page, and that closes again", async () => {
    const button = 'document.querySelector("header button")';
    await open("docs/reference/errors.html#zone-findings", phone);
    await expectTrue(`scrollY > 0 && !${menuIsShown} && ${isSeen(button)}`);
    await browser.evaluate(`${button}.focus()`);
    await press("Enter");
    await expectTrue(isSeen('document.querySelector("[aria-current]")'));
    await press("Tab");
    await expectTrue('document.activeElement.matches("nav a")');
    await expectTrue("document.activeElement.offsetHeight >= 44");
    await press("Escape");
    await expectTrue(`!${menuIsShown} && document.activeElement === ${button}`);
    await press("Enter");
    await expectTrue(menuIsShown);
    await browser.evaluate('document.querySelector("nav .section").click()');
    await expectTrue(`!${menuIsShown} && ${isSeen('document.querySelector(":target")')}`);
    await resize(desktop);
    await expectTrue(menuIsShown);
  });

  it("fits every page and every table on a phone", async () => {
    const tooWide = `[document.documentElement, ...document.querySelectorAll(".table")]
      .filter((box) => box.scrollWidth > box.clientWidth).length`;
    const pages = pagesWith("<main").filter((page) => !/\.\w+\.html$/.test(page));
    expect(pages).to.have.length.above(40);
    const wide = [];
    for (const page of pages) {
      await open(page, phone);
      if ((await browser.evaluate(tooWide)) !== 0) wide.push(page);
    }
    expect(wide).to.deep.equal([]);
  });

  it("names the columns of a stacked row, and shows a table again when there is room", async () => {
    const row = 'document.querySelector(":target")';
    const title = `getComputedStyle(${row}.lastElementChild, "::before").content`;
    await open("docs/reference/errors.html#row-err_wrong_pin", phone);
    await expectTrue(`${isSeen(row)} && ${title}.includes("what to do")`);
    await resize(desktop);
    await expectTrue(`${title} === "none"`);
  });

  it("renders every drawing", async () => {
    const pages = pagesWith('"language-mermaid"');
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
