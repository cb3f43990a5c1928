/** @module A real Prometheus scrapes `thsm dashboard` with our rules, whose minutes are shortened to seconds. */
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { readFile, writeFile } from "node:fs/promises";
import { expect } from "chai";
import { TestCluster, thsmProgram } from "../../support/dev-cluster.js";
import { eventually } from "../../support/eventually.js";
import { installed, needs } from "../../support/needs.js";
import { reservePort } from "../../support/ports.js";
import { procedure } from "../../support/steps.js";

needs(installed("prometheus")).describe("Prometheus with the packaged alert rules", function () {
  this.timeout(180_000);
  const step = procedure();
  let cluster: TestCluster, monitor: ChildProcess, page: string, address: string;

  /** The values of one label in a query's result. */
  async function query(expression: string, label: string): Promise<string> {
    const url = `http://${address}/api/v1/query?query=${encodeURIComponent(expression)}`;
    const reply = await fetch(url).catch(() => undefined);
    if (reply?.ok !== true) return "no answer";
    const { data } = (await reply.json()) as {
      data: { result: { metric: Record<string, string> }[] };
    };
    return data.result.map(({ metric }) => metric[label]).join();
  }

  const pages = (names: string): Promise<unknown> =>
    eventually(
      `the pages are "${names}"`,
      async () => {
        // A request for the page shortens the pause between checks.
        if (!monitor.killed) await (await fetch(page)).text();
        return (
          (await query(
            'ALERTS{severity="page",alertstate="firing",alertname!~"ThsmOutage|ThsmStatusPages"}',
            "alertname",
          )) === names
        );
      },
      90_000,
    );

  before(async () => {
    cluster = await TestCluster.start({ parties: 2, threshold: 2, daemon: false });
    const client = await cluster.client();
    await client.generateKey({ token: "dns", label: "zsk", algorithm: "ed25519" });
    await client.close();
    const args = [thsmProgram, "--json", "dashboard", "--port", "0"];
    monitor = cluster.adopt(spawn(process.execPath, args, { env: cluster.env }));
    const [line] = (await once(monitor.stdout!, "data")) as [Buffer];
    ({ url: page } = JSON.parse(String(line)) as { url: string });
    const rules = (await readFile("packaging/monitoring/alerts.yml", "utf8"))
      .replaceAll(/(for: \d+)m$/gm, "$1s")
      .replaceAll(" 240", " 10")
      .replace("interval: 15s", "interval: 500ms");
    await writeFile(cluster.path("alerts.yml"), rules);
    const job = {
      job_name: "thsm-monitor",
      scrape_interval: "500ms",
      static_configs: [{ targets: [new URL(page).host] }],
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
  });
  after(() => cluster.close());

  step("pages nobody while signing works", async () => {
    const isHealthy = async (): Promise<boolean> =>
      (await query("thsm_cluster_signing == 1", "job")) === "thsm-monitor";
    await eventually("a scrape", isHealthy, 90_000);
    expect(await query("sort(thsm_cluster_node_up == 1)", "node"))
      .to.include("n1")
      .and.include("n2");
    await pages("");
  });

  step("pages when too few nodes work", async () => {
    await cluster.kill("n2");
    await pages("ThsmStatusFails");
  });

  step("pages when thsm dashboard stops serving metrics", async () => {
    monitor.kill("SIGKILL");
    await pages("ThsmStatusStale");
  });
});
