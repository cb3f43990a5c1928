/** @module `thsm status` by its exit codes, which monitors read, and watched over an outage. */
import { spawn, type ChildProcess } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { appendFile, readFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import { clusterStatus, type ClusterStatus, type KeyInfo } from "../../src/client/index.js";
import { softwareVersion } from "../../src/package.js";
import { reservePort } from "../support/ports.js";
import { TestCluster, thsmProgram } from "../e2e/cluster.js";
import { until } from "../support/until.js";

describe("thsm status", function () {
  this.timeout(120_000);
  let cluster: TestCluster;
  let key: KeyInfo;
  /** Of n1's metrics. */
  let port: number;

  before(async () => {
    port = await reservePort();
    cluster = await TestCluster.start({
      parties: 3,
      threshold: 2,
      daemon: false,
      prepare: ({ dir }) => appendFile(join(dir, "nodes/n1/node.toml"), `\nmetrics = "${port}"\n`),
    });
    key = await cluster.makeKey("k", 1024);
  });
  after(() => cluster.close());

  const metrics = async (): Promise<string> =>
    await (await fetch(`http://127.0.0.1:${port}/metrics`)).text();

  /** Starts what a test has killed, and waits until all nodes are heard again. */
  async function repair(): Promise<void> {
    await cluster.up();
    await until("the status has no warnings", async () => {
      const file = cluster.env["THSM_OPERATOR_CONFIG"] ?? "";
      return (await clusterStatus(file, { isQuick: true })).warnings.length === 0;
    });
  }

  async function currentEpoch(): Promise<number> {
    const client = await cluster.client();
    const [current] = await client.keys("dns");
    await client.close();
    return current?.epoch ?? expect.fail("the key is gone");
  }

  it("ends with 0 when all is well; tells the nodes' versions and how much they sign", async () => {
    const client = await cluster.client();
    const session = await client.openSession("dns", "busy");
    const over = new AbortController();
    let signed = 0;
    const signing = (async () => {
      for (; !over.signal.aborted; signed++) {
        const data = createHash("sha256").update(String(signed)).digest();
        await session.sign({ keyId: key.keyId, encoding: "pkcs1v15", hash: "sha256", data });
      }
    })();
    await until("it signs", () => signed > 0);
    const { code, text, stdout } = await cluster.thsm("--json", "status");
    over.abort();
    await signing;
    await client.close();
    expect(code, text).to.equal(0);
    const { nodes, warnings } = JSON.parse(stdout.toString("utf8")) as ClusterStatus;
    expect(warnings).to.deep.equal([]);
    expect(nodes.map(({ software }) => software)).to.deep.equal(nodes.map(() => softwareVersion));
    const rates = nodes.map(({ sharesPerSecond = 0 }) => sharesPerSecond);
    expect(Math.max(...rates)).to.be.above(0);
  });

  it("says the numbers of a node's metrics, and leaves its own in a file", async () => {
    const epoch = await currentEpoch();
    expect(await metrics()).to.include('thsm_node_serving{node="n1"} 1\n');
    expect(await cluster.log("n1")).to.include('"event":"serving"');
    const file = cluster.path("status.prom");
    const { nodes } = await cluster.thsmJson<ClusterStatus>("status", "--metrics", file);
    const { signed, activeKeys, queued } = nodes.find(({ node }) => node === "n1") ?? {};
    const text = await metrics();
    expect(text).to.include(`thsm_node_signature_shares_total ${signed}\n`);
    expect(text).to.include(`thsm_node_keys{epoch="${epoch}"} ${activeKeys}\n`);
    expect(text).to.include(`thsm_node_queued_inputs ${queued}\n`);
    expect(text).to.match(/thsm_stream_size_bytes\{stream="THSM_REQ"\} \d+\n/);
    expect(await readFile(file, "utf8")).to.match(/^thsm_cluster_signing 1$/m);
  });

  it("counts a key at its present epoch alone", async () => {
    const refreshed = await cluster.thsm("key", "refresh", "--all");
    expect(refreshed.code, refreshed.text).to.equal(0);
    await until("n1 has the new shares", async () => (await metrics()).includes('{epoch="1"}'));
    const text = await metrics();
    expect(text.match(/^thsm_node_keys\{.*/gm)).to.deep.equal(['thsm_node_keys{epoch="1"} 1']);
  });

  it("ends with 3 when a node is not heard, and says which", async () => {
    await cluster.kill("n3");
    const { code, text } = await cluster.thsm("status");
    await repair();
    expect(code, text).to.equal(3);
    expect(text).to.match(/n1 {2}up \d+ s.*version \d.*shares\/s/);
    expect(text).to.match(/n3 {2}no heartbeat[^]*WARNING node n3 is down or unreachable/);
  });

  it("ends with 2 when NATS or the configuration is not there; --watch outlives an outage", async () => {
    const absent = await cluster.thsm("status", "--as", cluster.path("absent.toml"));
    expect(absent.code, absent.text).to.equal(2);
    const watch = cluster.adopt(watching());
    let [said, complained] = ["", ""];
    watch.stdout?.on("data", (text: Buffer) => (said += text.toString("utf8")));
    watch.stderr?.on("data", (text: Buffer) => (complained += text.toString("utf8")));
    const tables = (): number => said.split("as operator").length - 1;
    await until("it is shown twice", () => tables() >= 2);
    await cluster.kill("nats");
    const away = await cluster.thsm("status");
    expect(away.code, away.text).to.equal(2);
    expect(away.text).to.contain("ERR_BROKER_UNREACHABLE");
    await until("it tells of the outage", () => complained.includes("ERR_BROKER_UNREACHABLE"));
    await repair();
    const before = tables();
    await until("it is shown again", () => tables() > before);
    const ended = once(watch, "exit");
    watch.kill("SIGINT");
    expect(await ended).to.deep.equal([null, "SIGINT"]);
  });

  const watching = (): ChildProcess =>
    spawn(process.execPath, [thsmProgram, "status", "--watch"], { env: cluster.env });
});
