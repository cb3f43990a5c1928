/** @module When the dashboard's server checks the cluster, and what a scrape gets meanwhile. */
import { request, type IncomingMessage } from "node:http";
import { once } from "node:events";
import { expect } from "chai";
import { repeatIfPaused } from "../../src/base/process/paused.js";
import { Monitor, staleMs, type Check } from "../../src/cli/dashboard/monitor.js";
import { serveDashboard } from "../../src/health/views/dashboard/server.js";

describe("the monitor behind the dashboard and its metrics", () => {
  let nowMs: number, next: Check, monitor: Monitor;
  const lines = (): string[] => monitor.metrics().split("\n");

  beforeEach(() => {
    nowMs = 0;
    next = { standing: { signing: "works", summary: "SIGNING WORKS" }, findings: [], timeMs: 5000 };
    monitor = new Monitor(
      () => Promise.resolve(next),
      () => nowMs,
    );
  });

  it("is not healthy before its first check, or while a check hangs", async () => {
    const stamp = "thsm_cluster_status_timestamp_seconds";
    expect(lines()).to.include.members(["thsm_cluster_signing 0", `${stamp} 0`]);
    await monitor.update();
    expect(lines()).to.include.members(["thsm_cluster_signing 1", `${stamp} 5`]);
    nowMs += staleMs + 1;
    expect(lines()).to.include.members(["thsm_cluster_signing 0", `${stamp} 5`]);
  });

  it("shows no warning before its first check, and marks that page so that an open one is kept", async () => {
    expect(monitor.page()).to.include(" data-pending>").and.not.include('id="warnings"');
    expect(monitor.page()).not.to.include("verdict good");
    await monitor.update();
    expect(monitor.page()).not.to.include(" data-pending>");
  });

  it("repeats a check once if the process was paused during it, whatever its outcome", async () => {
    for (const [pauseMs, fails, expected] of [
      [0, false, 1],
      [5000, false, 2],
      [5000, true, 2],
    ] as const) {
      let runs = 0;
      const check = (): Promise<number> => {
        nowMs += pauseMs;
        return ++runs === 1 && fails ? Promise.reject(new Error("timeout")) : Promise.resolve(runs);
      };
      expect(await repeatIfPaused(check, () => nowMs)).to.equal(expected);
    }
  });

  it("checks the cluster every 15 s for metrics scrapes, and at once for a viewer of the dashboard", async () => {
    await monitor.update();
    nowMs = 14_000;
    monitor.metrics();
    expect(monitor.isDue).to.equal(false);
    monitor.page();
    expect(monitor.isDue).to.equal(true);
    await monitor.update();
    nowMs = 28_000;
    expect(monitor.isDue).to.equal(false);
    nowMs = 29_000;
    expect(monitor.isDue).to.equal(true);
  });

  it("lets the page be stale after 15 s, as the manual says", async () => {
    await monitor.update();
    expect(monitor.page()).to.include('data-fresh="15000"');
  });

  it("keeps an audit's findings while the archive is audited again", async () => {
    for (const audit of [{ findings: 2, time: new Date(7000).toISOString() }, undefined]) {
      next = { ...next, audit };
      await monitor.update();
      expect(lines()).to.include.members([
        "thsm_audit_findings 2",
        "thsm_audit_end_timestamp_seconds 7",
      ]);
    }
  });

  it("serves only /metrics to an HTTP request with a foreign Host header, and nothing if it listens on loopback", async () => {
    const answers = [];
    for (const address of ["127.0.0.1", "0.0.0.0"]) {
      const { port } = new URL(await serveDashboard(address, 0, monitor));
      for (const path of ["/", "/metrics"]) {
        const options = {
          host: "127.0.0.1",
          port,
          path,
          agent: false,
          headers: { host: "monitor.test" },
        };
        const [reply] = (await once(request(options).end(), "response")) as [IncomingMessage];
        answers.push(reply.resume().statusCode);
      }
    }
    expect(answers).to.deep.equal([403, 403, 403, 200]);
  });
});
