/** @module `thsm dashboard` on a running cluster, in a browser. */
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { readFile, writeFile } from "node:fs/promises";
import { request, type IncomingMessage } from "node:http";
import { expect } from "chai";
import { Browser, chromium } from "../../support/browser.js";
import { TestCluster, thsmProgram } from "../../support/dev-cluster.js";
import { eventually } from "../../support/eventually.js";
import { need, needs } from "../../support/needs.js";
import { procedure } from "../../support/steps.js";

const label = '<img src="http://elsewhere.test/x" onerror=alert(1)>';

describe("thsm dashboard", function () {
  this.timeout(180_000);
  const step = procedure();
  let cluster: TestCluster, dashboard: ChildProcess, url: string;

  before(async () => {
    cluster = await TestCluster.start({ parties: 3, threshold: 2, daemon: false });
    const client = await cluster.client();
    await client.generateKey({ token: "dns", label, algorithm: "ed25519" });
    await client.close();
    const args = [thsmProgram, "--json", "dashboard", "--port", "0"];
    dashboard = cluster.adopt(spawn(process.execPath, args, { env: cluster.env }));
    const [line] = (await once(dashboard.stdout!, "data")) as [Buffer];
    ({ url } = JSON.parse(String(line)) as { url: string });
  });
  after(() => cluster.close());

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

  needs(need(chromium !== undefined, "Chromium")).using(step)(
    "updates the page when a node dies, and shows when the page is stale",
    async () => {
      const browser = new Browser();
      const sees = (selector: string, text: string): Promise<unknown> =>
        eventually(text, async () => (await browser.text(selector)).includes(text), 60_000);
      try {
        await browser.open(url);
        await sees("#verdict", "3 of 3 work, 1 may fail");
        expect(await browser.text("#keys"))
          .to.include(label)
          .and.include("✓ n2");
        await cluster.kill("n2");
        await sees("#keys", "✕ n2");
        expect(await browser.text("#machines")).to.include("node n2 is down");
        expect(await browser.text("#verdict"))
          .to.include("Signing works")
          .and.include("none may fail");
        await browser.send("Emulation.setDeviceMetricsOverride", {
          width: 390,
          height: 800,
          deviceScaleFactor: 1,
          mobile: false,
        });
        expect(await browser.evaluate("document.documentElement.scrollWidth")).to.equal(390);
        expect(browser.complaints).to.deep.equal([]);

        dashboard.kill("SIGKILL");
        await browser.evaluate("{ const { now } = Date; Date.now = () => now() + 3600_000 }");
        await sees("main", "This page is stale");
      } finally {
        await browser.close();
      }
    },
  );
});
