/**
 * @module A cluster of each released build is upgraded while Knot signs, in the order of docs/upgrade.md: nodes, the
 * daemon, the command line, the streams. `bin/setup --with-released` makes the builds.
 */
import { randomBytes } from "node:crypto";
import { existsSync, readdirSync } from "node:fs";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import type { KeyInfo } from "../../../src/client/index.js";
import { readCluster } from "../../../src/identity/cluster.js";
import { silentLogger } from "../../../src/log.js";
import { packageFolder } from "../../../src/package.js";
import { connectNats } from "../../../src/streams/connection.js";
import { StreamReader } from "../../../src/streams/read.js";
import {
  allRequests,
  parseSubject,
  streamNames,
  type Subject,
} from "../../../src/streams/subjects.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { Knot } from "../../support/knot.js";
import { addNodes, approveAll, startServing } from "../../support/new-nodes.js";
import { storedBodies } from "../../support/stored-bodies.js";
import { smallZone } from "../../support/small-zone.js";
import { until } from "../../support/until.js";
import { procedure } from "../../support/steps.js";
import { run, succeed, type Outcome } from "../../support/run.js";

const builds = join(packageFolder, ".tools/released");
const commits = (existsSync(builds) ? readdirSync(builds) : []).filter(
  // An interrupted build leaves its sources behind.
  (name) => !name.endsWith(".source") && existsSync(join(builds, name, "dist/programs/thsm.js")),
);
/** Builds from 0.2.0 on have elliptic keys, and subject slots for requests. */
const isBefore020 = (commit: string): boolean => ["9c22f56", "1149193"].includes(commit);

for (const commit of commits) {
  describe(`an upgrade from ${commit} while Knot signs`, function () {
    this.timeout(600_000);
    const old = join(builds, commit, "dist/programs/thsm.js");
    // Five nodes test the rounds of elliptic keys among old and new nodes. RSA has no rounds.
    const nodes = ["n1", "n2", "n3", "n4", "n5"].slice(0, isBefore020(commit) ? 3 : 5);
    const threshold = (nodes.length + 1) / 2;
    const last = `n${nodes.length}`;
    const step = procedure();
    let cluster: TestCluster;
    let knot: Knot;

    const useOld = (...parameters: string[]): Promise<Outcome> =>
      succeed(process.execPath, [old, ...parameters], { env: cluster.env });
    const serving = async (name: string): Promise<number> =>
      (await cluster.log(name)).match(/"msg":"serving"/g)?.length ?? 0;

    /** Released nodes refuse unknown fields, so they would keep signing if they could not read the destruction. */
    const destroyOnOldAndNewNodes = async (): Promise<void> => {
      const generate = ["--json", "key", "generate", "--label", "doomed", "--bits", "1024"];
      const { keyId } = JSON.parse((await useOld(...generate)).stdout.toString()) as KeyInfo;
      const holders = (): string[] =>
        nodes.filter((name) =>
          readdirSync(join(cluster.dir, "nodes", name, "data/keys")).some((file) =>
            file.startsWith(keyId),
          ),
        );
      await until("every node has a share", () => holders().length === nodes.length);
      const destroyed = await cluster.thsm("key", "destroy", keyId);
      expect(destroyed.code, destroyed.text).to.equal(0);
      await until("every node has erased its share", () => holders().length === 0);
      const sign = [old, "sign", "--key", keyId, cluster.path("file")];
      const { code, text } = await run(process.execPath, sign, { env: cluster.env });
      expect(code, text).to.equal(2);
      expect(text).to.match(/ERR_UNKNOWN_KEY|ERR_KEY_NOT_ACTIVE/);
    };

    before(async () => {
      cluster = new TestCluster();
      const up = ["--json", "dev", "up", "--detach", "--parties", `${nodes.length}`];
      const { stdout } = await useOld(...up, "--threshold", `${threshold}`, "--dir", cluster.dir);
      Object.assign(cluster.env, JSON.parse(stdout.toString("utf8")));
    });
    after(() => cluster.close());

    step("fails no signature, and leaves a clean history", async () => {
      const elliptic = isBefore020(commit) ? [] : ["ed25519", "p256"];
      for (const name of elliptic)
        await useOld("key", "generate", "--label", name, "--algorithm", name);
      await writeFile(cluster.path("file"), "signed by the old command line");
      /** Nodes exchange messages for these keys, so old and new nodes must understand each other. */
      const signElliptic = async (): Promise<void> => {
        for (const name of elliptic) await useOld("sign", "--key", name, cluster.path("file"));
      };
      knot = await Knot.create(cluster, smallZone(4));
      knot.start();
      await knot.finishSigning();
      const whileSigning = knot.whileSigning.bind(knot);
      for (const name of nodes) {
        const before = await serving(name);
        await whileSigning(() => cluster.processes.stop(name));
        await whileSigning(async () => {
          await cluster.startNode(name);
          await until(`${name} serves`, async () => (await serving(name)) > before);
        });
        if (name !== `n${threshold - 1}`) continue;
        await destroyOnOldAndNewNodes();
        // With the other old nodes down, a quorum needs the new nodes and an old one.
        const down = await Promise.all(nodes.slice(threshold).map((one) => cluster.pidOf(one)));
        for (const pid of down) process.kill(pid, "SIGSTOP");
        try {
          await whileSigning(signElliptic);
        } finally {
          for (const pid of down) process.kill(pid, "SIGCONT");
        }
      }
      await whileSigning(async () => {
        await cluster.processes.stop("pkcs11d");
        await cluster.startDaemon();
      });
      await whileSigning(() => Promise.resolve());
      await knot.stop();

      await provisionAsToldTo(cluster);
      const { code, text } = await cluster.thsm("audit", "verify");
      expect(code, text).to.equal(0);
      expect(text).to.match(/^0 findings/m);
      // Whoever has yet to upgrade goes on, too.
      await useOld("sign", "--key", await rsaKey(cluster), cluster.path("file"));
      await signElliptic();
    });

    if (isBefore020(commit))
      step("gives requests seats from then on, but while an older node is there", async () => {
        const client = await cluster.client();
        const session = await client.openSession("dns", "seats");
        const keyId = await rsaKey(cluster);
        const sign = async (): Promise<Subject> => {
          const data = randomBytes(32);
          await session.sign({ keyId, encoding: "pkcs1v15", hash: "sha256", data });
          return await newestRequest(cluster);
        };
        await until("a request has a seat", async () => "seat" in (await sign()));
        await cluster.processes.stop(last);
        const program = join(builds, commit, "dist/programs/thsm-node.js");
        const config = join(cluster.dir, "nodes", last, "node.toml");
        const args = [program, "--config", config];
        await cluster.processes.start({ name: last, command: process.execPath, args });
        await until("requests have subjects of their own", async () => "rid" in (await sign()));
        // Nobody signs without it now.
        for (const name of nodes.slice(0, threshold - 1)) await cluster.processes.stop(name);
        expect(await sign()).to.have.property("rid");
        await client.close();
        for (const name of nodes.slice(0, threshold - 1)) await startServing(cluster, name);
      });

    step("moves its keys to new nodes without a dealer, once it has opted in", async () => {
      const succeeds = async (...words: string[]): Promise<void> => {
        const { code, text } = await cluster.thsm(...words);
        expect(code, text).to.equal(0);
      };
      await succeeds("cluster", "change", "--dir", cluster.dir, "--dealerless");
      // The new server.conf has accounts that 0.1.0 lacked, and nats-server 2.9 links those only at its start.
      await cluster.processes.stop("nats");
      await cluster.up();
      const fresh = ["n6", "n7", "n8"];
      await addNodes(cluster, fresh);
      const approving = new AbortController();
      const approvals = approveAll(cluster, nodes, approving.signal);
      await succeeds("key", "redeal", "--all", "--nodes", fresh.join()).finally(() =>
        approving.abort(),
      );
      await approvals;
      for (const name of nodes) {
        expect(readdirSync(join(cluster.dir, "nodes", name, "data/keys"))).to.deep.equal([]);
        await cluster.processes.stop(name);
      }
      await succeeds("key", "refresh", "--all");
      knot.start();
      await knot.validate();
      await knot.whileSigning(() => Promise.resolve());
      await knot.stop();
      expect(await storedBodies(cluster, "THSM_KEY", "redeal-released")).to.deep.equal([]);
      await succeeds("audit", "verify");
    });
  });
}

async function newestRequest(cluster: TestCluster): Promise<Subject> {
  const { servers } = await readCluster(join(cluster.dir, "auditor", "cluster.toml"));
  const loginFile = join(cluster.dir, "auditor", "login.nk");
  const connection = await connectNats({ servers, name: "auditor", loginFile, log: silentLogger });
  try {
    const reader = new StreamReader(connection);
    const last = await reader.lastSeq(streamNames.requests, allRequests);
    const entry = await reader.at(streamNames.requests, last);
    if (entry === undefined || !("message" in entry)) throw new Error("no request there");
    return parseSubject(entry.message.subject);
  } finally {
    await connection.close();
  }
}

/** As an administrator does who reads what `thsm provision` says, and nothing else. */
async function provisionAsToldTo(cluster: TestCluster): Promise<void> {
  const file = join(cluster.dir, "nats", "server.conf");
  const config = await readFile(file, "utf8");
  const reloads = async (): Promise<number> =>
    (await cluster.log("nats")).match(/Reloaded server configuration/g)?.length ?? 0;
  const reload = async (text: string): Promise<void> => {
    await writeFile(file, text);
    const before = await reloads();
    const pid = await cluster.processes.find("nats");
    if (pid === undefined) throw new Error("nats-server does not run");
    process.kill(pid, "SIGHUP");
    await until("the server has read it", async () => (await reloads()) > before);
  };
  const provision = (...flags: string[]): Promise<Outcome> =>
    cluster.thsm("provision", "--dir", cluster.dir, ...flags);

  const first = await provision();
  expect(first.code, first.text).to.equal(0);
  if (!first.text.includes("thsm provision --grow")) return;
  const refused = await provision("--grow");
  const [, calls = ""] =
    /add (".*") to the provisioner's publish permissions/.exec(refused.text) ?? [];
  expect(calls, refused.text).to.include("$JS.API.STREAM.UPDATE.");
  const allowed = `"$JS.API.INFO"\n${calls.replaceAll(", ", "\n")}`;
  await reload(config.replace('"$JS.API.INFO"', () => allowed));
  const grown = await provision("--grow");
  expect(grown.code, grown.text).to.equal(0);
  await reload(config);
  expect((await provision()).text).to.not.include("--grow");
}

async function rsaKey(cluster: TestCluster): Promise<string> {
  const keys = await cluster.thsmJson<{ keyId: string; algorithm: string }[]>("key", "list");
  return keys.find(({ algorithm }) => algorithm === "rsa")?.keyId ?? "";
}
