/** @module `thsm dashboard` on a real cluster, as a browser and Prometheus see it. */
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { readFile, writeFile } from "node:fs/promises";
import { request, type IncomingMessage } from "node:http";
import { pathToFileURL } from "node:url";
import { expect } from "chai";
import { judge } from "../../../src/health/cluster/judge.js";
import { renderDashboard } from "../../../src/health/views/dashboard/page.js";
import { keyOf, viewOf } from "../../health/view-fixture.js";
import { brokenWords } from "../../support/broken-words.js";
import { Browser, chromium } from "../../support/browser.js";
import { TestCluster, thsmProgram } from "../../support/dev-cluster.js";
import { eventually } from "../../support/eventually.js";
import { need, needs, installed } from "../../support/needs.js";
import { procedure } from "../../support/steps.js";
import { reservePort } from "../../support/ports.js";

const label = '<img src="http://elsewhere.test/x" onerror=alert(1)>';

describe("thsm dashboard", function () {
  this.timeout(180_000);
  const step = procedure();
  let cluster: TestCluster, dashboard: ChildProcess, url: string, browser: Browser;

  before(async () => {
    cluster = await TestCluster.start({ parties: 3, threshold: 2 });
    const client = await cluster.client();
    await client.generateKey({ token: "dns", label, algorithm: "ed25519" });
    // With so many keys, the page folds them into a list.
    for (let i = 0; i < 16; i++)
      await client.generateKey({ token: "dns", label: `key${i}`, algorithm: "ed25519" });
    await client.close();
    const args = [thsmProgram, "--json", "dashboard", "--port", "0"];
    dashboard = cluster.adopt(spawn(process.execPath, args, { env: cluster.env }));
    const [line] = (await once(dashboard.stdout!, "data")) as [Buffer];
    ({ url } = JSON.parse(String(line)) as { url: string });
  });
  after(async () => {
    await browser?.close();
    await cluster.close();
  });

  step("answers only HTTP read requests whose Host header names the loopback address", async () => {
    const statusOf = async (host: string, method = "GET"): Promise<number | undefined> => {
      const [reply] = (await once(
        request(url, { method, headers: { host } }).end(),
        "response",
      )) as [IncomingMessage];
      return reply.resume().statusCode;
    };
    expect(url).to.match(/^http:\/\/127\.0\.0\.1:/);
    expect(await statusOf("localhost:1234")).to.equal(200);
    expect(await statusOf("localhost", "POST")).to.equal(405);
    for (const host of ["rebound.test", "localhost.rebound.test", "127.0.0.1.rebound.test:80"])
      expect(await statusOf(host), host).to.equal(403);
  });

  step(
    "serves the cluster's metrics, and does not reveal the content of a damaged configuration file",
    async () => {
      const get = async (path: string): Promise<string> =>
        await (await fetch(`${url}${path}`)).text();
      const signs = (value: number): Promise<unknown> =>
        eventually(
          `thsm_cluster_signing ${value}`,
          // A request for the page shortens the pause between checks.
          async () =>
            (await get("")) !== "" &&
            (await get("metrics")).includes(`\nthsm_cluster_signing ${value}\n`),
          60_000,
        );
      await signs(1);
      const file = cluster.env["THSM_OPERATOR_CONFIG"]!;
      const settings = await readFile(file, "utf8");
      await writeFile(
        file,
        `pin48291673 = 1\n${settings}`.replace(/^cluster = .*/m, 'cluster = "48291673"'),
      );
      try {
        await signs(0);
        expect(await get(""))
          .to.include("the check has failed")
          .and.not.include("48291673");
      } finally {
        await writeFile(file, settings);
      }
      await signs(1);
    },
  );

  step("writes the page to a file", async () => {
    await cluster.thsm("dashboard", "--out", cluster.path("page.html"));
    expect(await readFile(cluster.path("page.html"), "utf8"))
      .to.include("&lt;img src=")
      .and.not.include("<img");
  });

  const withPrometheus = needs(installed("prometheus")).using(step);
  let address: string;

  /** The values of one label in a query's result. */
  async function query(expression: string, name: string): Promise<string> {
    const target = `http://${address}/api/v1/query?query=${encodeURIComponent(expression)}`;
    const reply = await fetch(target).catch(() => undefined);
    if (reply?.ok !== true) return "no answer";
    const { data } = (await reply.json()) as {
      data: { result: { metric: Record<string, string> }[] };
    };
    return data.result.map(({ metric }) => metric[name]).join();
  }

  const pages = (names: string): Promise<unknown> =>
    eventually(
      `the pages are "${names}"`,
      async () => {
        // A request for the page shortens the pause between checks.
        if (!dashboard.killed) await (await fetch(url)).text();
        return (
          (await query(
            'ALERTS{severity="page",alertstate="firing",alertname!~"ThsmOutage|ThsmStatusPages"}',
            "alertname",
          )) === names
        );
      },
      90_000,
    );

  /** Scrapes the dashboard with the packaged alert rules, whose minutes are shortened to seconds. */
  async function startPrometheus(): Promise<void> {
    const rules = (await readFile("packaging/monitoring/alerts.yml", "utf8"))
      .replaceAll(/(for: \d+)m$/gm, "$1s")
      .replaceAll(" 240", " 10")
      .replace("interval: 15s", "interval: 500ms");
    await writeFile(cluster.path("alerts.yml"), rules);
    const job = {
      job_name: "thsm-monitor",
      scrape_interval: "500ms",
      static_configs: [{ targets: [new URL(url).host] }],
    };
    const config = cluster.path("prometheus.yml");
    await writeFile(config, JSON.stringify({ rule_files: ["alerts.yml"], scrape_configs: [job] }));
    address = `127.0.0.1:${await reservePort()}`;
    const flags = [
      `--config.file=${config}`,
      `--storage.tsdb.path=${cluster.path("tsdb")}`,
      `--web.listen-address=${address}`,
    ];
    cluster.adopt(spawn("prometheus", flags, { stdio: "ignore" }));
  }

  withPrometheus("lets Prometheus page nobody while signing works", async () => {
    await startPrometheus();
    const isHealthy = async (): Promise<boolean> =>
      (await query("thsm_cluster_signing == 1", "job")) === "thsm-monitor";
    await eventually("a scrape", isHealthy, 90_000);
    expect(await query("sort(thsm_cluster_node_up == 1)", "node"))
      .to.include("n1")
      .and.include("n2");
    await pages("");
  });

  const inBrowser = needs(need(chromium !== undefined, "Chromium")).using(step);
  const sees = (selector: string, text: string): Promise<unknown> =>
    eventually(text, async () => (await browser.text(selector)).includes(text), 60_000);
  const shownTime = 'document.querySelector("main").dataset.time';
  const updated = async (): Promise<void> =>
    await browser.until(`${shownTime} !== "${String(await browser.evaluate(shownTime))}"`);
  const press = async (key: string, windowsVirtualKeyCode: number, text = ""): Promise<void> => {
    for (const type of ["keyDown", "keyUp"])
      await browser.send("Input.dispatchKeyEvent", { type, key, windowsVirtualKeyCode, text });
  };
  const isOnKeys = 'document.activeElement.matches("#keys summary")';

  inBrowser("keeps the keyboard's focus and an open list across updates", async () => {
    browser = new Browser();
    await browser.open(url);
    await sees("#verdict", "3 of 3 work, 1 may fail");
    expect(await browser.text("#keys"))
      .to.include("✓ n2")
      .and.not.include(label);
    await eventually("the focus on the list of keys", async () => {
      await press("Tab", 9);
      return (await browser.evaluate(isOnKeys)) === true;
    });
    await updated();
    await press("Enter", 13, "\r");
    // The next update removes this row, and so moves the list.
    await browser.evaluate('document.querySelector("#keys tbody").insertRow(0)');
    await updated();
    expect(await browser.text("#keys")).to.include(label);
    expect(await browser.evaluate(isOnKeys)).to.equal(true);
  });

  inBrowser("shows a dead daemon, with the next step below the headline", async () => {
    await browser.until('document.querySelector("#verdict.good") !== null');
    await browser.evaluate(
      'getSelection().selectAllChildren(document.querySelector("#keys li bdi"))',
    );
    const selected = await browser.evaluate("String(getSelection())");
    expect(selected).to.include(label);
    await cluster.kill("pkcs11d");
    await sees("#warnings", "daemon-away");
    expect(await browser.evaluate("String(getSelection())"), "the selection").to.equal(selected);
    expect(await browser.text("#verdict:not(.good) strong + p")).to.match(/^Next: .*daemon/);
    await cluster.startDaemon();
    await browser.until('document.querySelector("#verdict.good") !== null');
  });

  inBrowser("updates the page when a node dies", async () => {
    await cluster.kill("n2");
    await sees("#keys", "! n2 unavailable");
    expect(await browser.text("#machines")).to.include("✕ node n2 down");
    const start = `thsm dev start-node n2 --dir ${cluster.dir}`;
    expect(await browser.text("#verdict")).to.include(start);
    expect((await cluster.thsm("doctor")).text).to.include(start);
    expect(await browser.text("#verdict"))
      .to.include("Signing works")
      .and.include("none may fail");
    expect(await browser.text("#keys")).to.include(label);
    expect(await browser.evaluate(isOnKeys)).to.equal(true);
    const phone = { width: 390, height: 800, deviceScaleFactor: 1, mobile: false };
    await browser.send("Emulation.setDeviceMetricsOverride", phone);
    expect(await browser.evaluate("document.documentElement.scrollWidth")).to.equal(390);
  });

  inBrowser("shows an outage while text is selected, and keeps the selection", async () => {
    await press("Enter", 13, "\r");
    await browser.evaluate('getSelection().selectAllChildren(document.querySelector("h1 bdi"))');
    expect(await browser.text("#keys")).to.not.include(label);
    await cluster.kill("n3");
    await sees("#verdict.bad", "No signing");
    expect(await browser.evaluate("String(getSelection())")).to.equal(await browser.text("h1 bdi"));
    // The keys that cannot sign unfold once, and the reader may fold them again.
    await sees("#keys", label);
    await browser.evaluate('document.querySelector("#keys details").open = false');
    await updated();
    expect(await browser.text("#keys")).to.not.include(label);
    expect(browser.complaints).to.deep.equal([]);
  });

  withPrometheus("lets Prometheus page when too few nodes work", async () => {
    for (const node of ["n2", "n3"]) await cluster.kill(node);
    await pages("ThsmStatusFails");
  });

  inBrowser("declares the page stale after 15 s without an update", async () => {
    expect(await browser.text("main")).to.not.include("This page is stale");
    dashboard.kill("SIGKILL");
    await eventually("a failed update", () => browser.complaints.length > 0);
    // The clock then stands still. A slow check, as on a busy machine, extends the period.
    await browser.evaluate(
      "{ const ms = Date.now() + Number(facts.fresh) + 1; Date.now = () => ms }",
    );
    await sees("main", "This page is stale");
    await browser.evaluate("scrollTo(0, document.body.scrollHeight)");
    const banner = 'document.querySelector(".stale").getBoundingClientRect()';
    expect(await browser.evaluate(`scrollY > 400 && ${banner}.top >= 0`)).to.equal(true);
  });

  inBrowser("breaks no key id in two, although the nodes need most of the table", async () => {
    const seen = judge(viewOf({ down: ["n2"], records: [{ ...keyOf(), label: "zsk" }] }));
    const lacking = ["n2", "n3", "n4", "n5"].map(
      (node) => ({ node, cause: "unavailable" }) as const,
    );
    const status = {
      ...seen,
      margins: [{ ...seen.margins[0]!, usable: ["n1"], lacking, spare: -2 }],
    };
    const { standing, findings } = status;
    const file = cluster.path("short.html");
    await writeFile(
      file,
      renderDashboard({ status, standing, findings, timeMs: 0, freshMs: 1, samples: [] }),
    );
    const desktop = { width: 1280, height: 800, deviceScaleFactor: 1, mobile: false };
    await browser.send("Emulation.setDeviceMetricsOverride", desktop);
    await browser.open(pathToFileURL(file).href);
    await sees("#keys", "zsk");
    expect(await browser.evaluate(brokenWords("table bdi"))).to.deep.equal([]);
  });

  withPrometheus("lets Prometheus page when the metrics stop", async () => {
    dashboard.kill("SIGKILL");
    await pages("ThsmStatusStale");
  });
});
