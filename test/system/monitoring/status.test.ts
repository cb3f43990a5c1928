/** @module `thsm status` by its exit codes, which monitors read, and watched over an outage. */
import { spawn, type ChildProcess } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { appendFile, readdir, readFile, rm, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { jetstreamManager, type JetStreamManager } from "@nats-io/jetstream";
import { setTimeout as delay } from "node:timers/promises";
import { expect } from "chai";
import { writeMetrics } from "../../../src/health/views/metrics-file.js";
import type { KeyInfo } from "../../../src/client/index.js";
import { silentLogger } from "../../../src/base/log.js";
import { connectNats } from "../../../src/streams/connection/connection.js";
import { dealConsumer } from "../../../src/streams/layout/settings.js";
import { run } from "../../support/run.js";
import { softwareVersion } from "../../../src/base/package.js";
import { reservePort } from "../../support/ports.js";
import { nodeProgram, TestCluster, thsmProgram } from "../../support/dev-cluster.js";
import { reloadNats, startServing } from "../../support/new-nodes.js";
import { until } from "../../support/until.js";
import {
  clusterStatus,
  type ClusterStatus,
  type UnseenStatusError,
} from "../../../src/health/index.js";

/** Undoes a change whether or not `work` succeeds. */
async function andThen<T>(work: Promise<T>, undo: () => Promise<unknown>): Promise<T> {
  try {
    return await work;
  } finally {
    await undo();
  }
}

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
      async prepare({ dir }) {
        await appendFile(join(dir, "nodes/n1/node.toml"), `\nmetrics = "${port}"\n`);
      },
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

  it("exits with 0 for a healthy cluster, and shows the nodes' versions and signing rates", async () => {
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

  it("agrees with a node's metrics, and writes its own metrics to a file", async () => {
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

  it("counts only a key's current shares, not shares from earlier epochs", async () => {
    const refreshed = await cluster.thsm("key", "refresh", "--all");
    expect(refreshed.code, refreshed.text).to.equal(0);
    await until("n1 has the new shares", async () => (await metrics()).includes('{epoch="1"}'));
    const text = await metrics();
    expect(text.match(/^thsm_node_keys\{.*/gm)).to.deep.equal(['thsm_node_keys{epoch="1"} 1']);
  });

  it("makes its metrics file readable for others under any umask", async () => {
    const file = cluster.path("private.prom");
    const umask = process.umask(0o077);
    await writeMetrics(file, []).finally(() => process.umask(umask));
    expect((await stat(file)).mode & 0o777).to.equal(0o644);
  });

  const [client, operator] = ["THSM_CONFIG", "THSM_OPERATOR_CONFIG"];

  /** Waits until the verdict and the codes of the warnings are as expected, for a client and for an operator. */
  async function comesTo(expected: string, members = [client, operator]): Promise<void> {
    for (const member of members) {
      let seen = "";
      await until(
        "the status",
        async () => {
          const { standing, findings } = await clusterStatus(cluster.env[member] ?? "", {
            isQuick: true,
          });
          // Whether a node happens to publish to a broken stream is a matter of timing.
          const hasAgent = (await cluster.processes.find("agent")) !== undefined;
          const codes = findings
            .map(({ code }) => code)
            // The unarchived part of a stream that a test has made small depends on the earlier tests.
            .filter((code) => code !== "archive-behind")
            .filter((code) => code !== "cannot-publish" && (hasAgent || code !== "agent-down"));
          seen = [standing.signing, ...new Set(codes)].join(" ");
          return seen === expected;
        },
        60_000,
      ).catch(() => expect(seen, member).to.equal(expected));
    }
  }

  async function withServerConf(
    edit: (conf: string) => string,
    body: () => Promise<void>,
  ): Promise<void> {
    const path = join(cluster.dir, "nats/server.conf");
    const conf = await readFile(path, "utf8");
    // A login that overlaps with a reload could keep the earlier permissions.
    const load = (text: string): Promise<void> =>
      writeFile(path, text).then(() => reloadNats(cluster));
    expect(edit(conf)).to.not.equal(conf);
    // The agent would undo the edit.
    await cluster.processes.stop("agent");
    await load(edit(conf));
    await andThen(body(), () => load(conf));
    await repair();
  }

  /** Lets the provisioner change streams and consumers for a while. */
  const asAdministrator = (body: (manager: JetStreamManager) => Promise<void>): Promise<void> =>
    withServerConf(
      (conf) => conf.replace('"$JS.API.STREAM.CREATE.THSM_REQ"', '"$JS.API.>"'),
      async () => {
        const connection = await connectNats({
          servers: [cluster.env["NATS_URL"] ?? ""],
          name: "provisioner",
          loginFile: join(cluster.dir, "provisioner/login.nk"),
          log: silentLogger,
        });
        const manager = await jetstreamManager(connection, { checkAPI: false });
        await andThen(body(manager), () => connection.close());
      },
    );

  it("counts only shares that are intact on disk, and so does thsm-node --check", async () => {
    const files = await Promise.all(
      ["n1", "n2"].map(async (node) => {
        const directory = join(cluster.dir, "nodes", node, "data/keys");
        await until("older shares are erased", async () => (await readdir(directory)).length === 1);
        const path = join(directory, (await readdir(directory))[0] ?? "");
        return { path, bytes: await readFile(path) };
      }),
    );
    const sign = async (): Promise<unknown> =>
      (await cluster.thsm("sign", "--key", key.keyId, "-o", "/dev/null", thsmProgram)).code;
    // From now on, at least one of the two has its share in memory.
    expect(await sign()).to.equal(0);
    try {
      for (const { path } of files) await rm(path);
      await comesTo("unknown key-needs-restore share-unusable");
      expect(await sign()).to.equal(0);
      expect(await cluster.log("n1")).to.include('"event":"share-damaged"');
      expect(await metrics()).to.match(
        /^thsm_node_unusable_shares\{cause="(damaged|in-memory)"\} 1$/m,
      );
      const own = await cluster.client();
      await own.keys("dns");
      const seen = until(
        "the client's margin",
        async () => (await own.figures()).signing?.margins[0]?.usable.join() === "n3",
      );
      await andThen(seen, () => own.close());
      const config = join(cluster.dir, "nodes/n1/node.toml");
      const check = await run(process.execPath, [nodeProgram, "--config", config, "--check"]);
      expect(check.code, check.text).to.equal(2);
      expect(check.text).to.include(key.keyId.slice(0, 8)).and.include("ERR_INVALID_KEY_SHARE");
    } finally {
      for (const { path, bytes } of files) await writeFile(path, bytes, { mode: 0o600 });
    }
    await comesTo("works");
  });

  it("finds missing NATS permissions before a signature needs them, without storing a message", async () => {
    const counts = async (): Promise<unknown> =>
      (await clusterStatus(cluster.env[operator] ?? "", { isQuick: true })).streams
        ?.filter(({ stream }) => /REQ|SHARE/.test(stream))
        .map(({ messages }) => messages);
    const before = await counts();
    await withServerConf(
      (conf) => conf.replaceAll(/"thsm\.v1\.share\.n[12]\.>"/g, '"none"'),
      () => comesTo("fails permission-denied key-without-quorum"),
    );
    for (const subject of [
      '"thsm.v1.req.c1.>"',
      '"thsm.v1.audit.client.c1.>"',
      '"thsm.v1.share.*.c1.>"',
    ]) {
      await withServerConf(
        (conf) => conf.replace(subject, '"none"'),
        () => comesTo("fails permission-denied no-signing", [client]),
      );
    }
    expect(await counts()).to.deep.equal(before);
  });

  it("shows a client and an operator the same faults of streams and consumers", async () => {
    await asAdministrator(async ({ streams, consumers }) => {
      const { max_msg_size } = (await streams.info("THSM_REQ")).config;
      await streams.update("THSM_REQ", { max_msg_size: 500 });
      await andThen(comesTo("fails stream-misconfigured no-signing"), () =>
        streams.update("THSM_REQ", { max_msg_size }),
      );
      const { config, state } = await streams.info("THSM_AUDIT");
      await streams.update("THSM_AUDIT", { max_bytes: state.bytes + 1000 });
      const full = comesTo("fails stream-full", [client]).then(() =>
        comesTo("fails stream-full stream-filling", [operator]),
      );
      await andThen(full, () => streams.update("THSM_AUDIT", { max_bytes: config.max_bytes }));
      await consumers.delete("THSM_DEAL", "node-n3");
      await andThen(comesTo("works consumer-missing"), () =>
        consumers.add("THSM_DEAL", dealConsumer("n3")),
      );
      await until("n3 has logged the end of its fault", async () =>
        /self-check-passed(?!.*self-check-failed)/s.test(await cluster.log("n3")),
      );
    });
  });

  it("names a node whose cluster.toml differs, and so does a failed key generation", async () => {
    const path = join(cluster.dir, "nodes/n3/cluster.toml");
    const text = await readFile(path, "utf8");
    const restartWith = async (content: string): Promise<void> => {
      await cluster.kill("n3");
      await writeFile(path, content);
      // A node logs an unknown member only for events that it receives after its start.
      await startServing(cluster, "n3");
    };
    await restartWith(text.replace('name = "n2"', 'name = "n9"'));
    try {
      const own = cluster.env[client] ?? "";
      const settings = await readFile(own, "utf8");
      await writeFile(own, `enrollmentMs = 3000\n${settings}`);
      const made = await andThen(
        cluster.thsm("key", "generate", "--label", "zsk", "--algorithm", "ed25519"),
        () => writeFile(own, settings),
      );
      expect(made.text).to.include("n3 uses a different cluster.toml");
      await until("n3 logs it", async () =>
        (await cluster.log("n3")).includes("key-event-of-unknown-member"),
      );
      const { findings } = await clusterStatus(own, { isQuick: true });
      const differing = findings.filter(({ code }) => code === "roster-differs");
      expect(differing.map(({ node }) => node)).to.deep.equal(["n3"]);
    } finally {
      await restartWith(text);
    }
    await comesTo("works");
  });

  it("blames neither the nodes nor the login for a NATS server that freezes during the check", async () => {
    const pid = await cluster.pidOf("nats");
    const checks = [0, 200].map(async (ms) => {
      await delay(ms);
      return await clusterStatus(cluster.env["THSM_OPERATOR_CONFIG"] ?? "").catch(
        (error: UnseenStatusError) => error,
      );
    });
    await delay(250);
    process.kill(pid, "SIGSTOP");
    const results = await Promise.all(checks).finally(() => process.kill(pid, "SIGCONT"));
    await repair();
    for (const { standing } of results) expect(standing.next ?? "").to.not.match(/node|admit/);
  });

  it("exits with 3 if a node sends no heartbeat, and names it", async () => {
    await cluster.kill("n3");
    const { code, text } = await cluster.thsm("status");
    await repair();
    expect(code, text).to.equal(3);
    expect(text).to.match(/VERSION .* SHARES\/S.*\nn1 +\d+ (s|min) +\S{6} +\d/);
    expect(text).to.match(/^WARNING node n3 is down or unreachable[^]*^n3 +no heartbeat/m);
  });

  it("exits with 2 when NATS or the configuration is not there; --watch outlives an outage", async () => {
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
