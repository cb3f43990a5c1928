/**
 * @module The first line of `thsm status`, which somebody reads who was woken: on three NATS servers, while
 * nodes, servers and a disk fail.
 */
import { mkdtemp, rm, stat } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import {
  clusterStatus,
  connect,
  type ClusterStatus,
  type HsmClient,
  type SigningSession,
} from "../../src/client/index.js";
import { startServing, type NodeProcess } from "../node/harness.js";
import { nodeNames, startCluster, type TestCluster } from "../support/cluster.js";
import { outlastsFullDisk, usualAndNewest } from "../support/nats-servers.js";
import { run, type Outcome } from "../support/run.js";
import { fillDisk, serverOnSmallDisk } from "../support/small-disk.js";
import { thsmProgram } from "../e2e/cluster.js";
import { until } from "../support/until.js";

const allNodes = "nodes: 5 of 5 work, 2 may fail";
const allServers = "NATS servers: 3 of 3 work, 1 may fail";

for (const binary of usualAndNewest) {
  describe(`the first line of thsm status, on ${binary}`, function () {
    this.timeout(240_000);
    let scripts: string;
    let cluster: TestCluster;
    const nodes = new Map<string, NodeProcess>();
    let client: HsmClient;
    let session: SigningSession;
    let keyId: string;

    before(async () => {
      scripts = await mkdtemp(join(tmpdir(), "thsm-standing-"));
      const small = await serverOnSmallDisk(scripts, binary, 2);
      cluster = await startCluster({
        copies: 3,
        natsServer: (index) => (index === 2 ? small : binary),
      });
      await Promise.all(nodeNames.map(startNode));
      client = await connect({ configFile: await cluster.clientConfig("alice") });
      const label = { token: "zones", label: "k", modulusBits: 1024 };
      ({ keyId } = await client.generateKey(label));
      session = await client.openSession("zones", "standing");
      await cluster.clientConfig("op");
    });
    after(async () => {
      await client.close();
      for (const node of nodes.values()) await node.kill();
      await cluster.stop();
      await rm(scripts, { recursive: true });
    });

    async function startNode(name: string): Promise<void> {
      nodes.set(name, await startServing(await cluster.configure(name)));
    }

    async function sign(): Promise<void> {
      const data = Buffer.alloc(32, 7);
      await session.sign({ keyId, encoding: "pkcs1v15", hash: "sha256", data });
    }

    const status = (member: string, ...more: string[]): Promise<Outcome> =>
      run(process.execPath, [
        thsmProgram,
        ...more,
        "status",
        "--as",
        join(cluster.dir, `${member}.toml`),
      ]);

    async function firstLine(member = "op"): Promise<string> {
      const { text } = await status(member);
      return text.split("\n")[0] ?? "";
    }

    /** Servers take seconds to miss one another, and to choose a leader. */
    async function comesTo(expected: RegExp | string, member = "op"): Promise<void> {
      let line = "";
      const isIt = async (): Promise<boolean> => {
        line = await firstLine(member);
        return typeof expected === "string" ? line === expected : expected.test(line);
      };
      await until("the line", isIt, 90_000).catch(() => expect(line).to.equal(expected));
    }

    it("is short when all is well, for everybody", async () => {
      const line = `SIGNING WORKS; ${allNodes}; ${allServers}`;
      await comesTo(line);
      await comesTo(line, "alice");
    });

    it("names the disk that is full", async function () {
      if (!outlastsFullDisk(binary)) this.skip();
      await fillDisk(cluster.servers[2]?.pid ?? 0, join(cluster.dir, "store-2"));
      // Signing goes on, and nobody else notices.
      for (let i = 0; i < 20; i++) await sign();
      await comesTo(
        `SIGNING WORKS; ${allNodes}; NATS servers: 2 of 3 work, none may fail, storing nothing, as after a full disk: test-2`,
      );
      const { code, text } = await status("op");
      expect(code, text).to.equal(3);
      expect(text).to.match(
        /WARNING NATS server test-2 runs, but stores nothing.*restart nats-server/,
      );
    });

    it("names a NATS server that is dead, and nodes", async () => {
      await cluster.servers[2]?.kill();
      const two = "NATS servers: 2 of 3 work, none may fail, away: test-2";
      await comesTo(`SIGNING WORKS; ${allNodes}; ${two}`);
      await nodes.get("n5")?.kill();
      const four = "nodes: 4 of 5 work, 1 may fail, away: n5";
      await comesTo(`SIGNING WORKS; ${four}; ${two}`);
      await nodes.get("n4")?.kill();
      const three = "nodes: 3 of 5 work, none may fail, away: n4 n5";
      await comesTo(`SIGNING WORKS; ${three}; ${two}`);
      await sign();
      await nodes.get("n3")?.kill();
      const few = "nodes: 2 of 5 work, 3 needed, away: n3 n4 n5";
      await comesTo(`NO SIGNING; ${few}; ${two}`);
    });

    it("names two dead NATS servers, and all three, within seconds", async () => {
      await cluster.servers[1]?.kill();
      const [first = "", second = "", third = ""] = cluster.servers.map(({ url }) => url.slice(7));
      const names = `test-1 test-2|${second} ${third}`;
      const one = new RegExp(
        `^NO SIGNING; .*NATS servers: 1 of 3 work, 2 needed, away: (${names})`,
      );
      for (const member of ["op", "alice"]) {
        await comesTo(one, member);
      }
      // Frozen: its kernel takes connections, and nobody answers.
      process.kill(cluster.server.pid, "SIGSTOP");
      const began = performance.now();
      const { code, text, stdout } = await status("op", "--json");
      expect(performance.now() - began).to.be.below(15_000);
      expect(code, text).to.equal(2);
      expect(text).to.contain("ERR_BROKER_UNREACHABLE");
      const { standing } = JSON.parse(stdout.toString("utf8")) as ClusterStatus;
      expect(standing.signing).to.equal("fails");
      expect(standing.servers.away).to.deep.equal([first, second, third]);
    });
  });
}

describe("the first line of thsm status, with a single NATS server", function () {
  this.timeout(120_000);

  it("says that its disk is full", async function () {
    const binary = usualAndNewest.at(-1) ?? "";
    if (!outlastsFullDisk(binary)) this.skip();
    const scripts = await mkdtemp(join(tmpdir(), "thsm-standing-"));
    const small = await serverOnSmallDisk(scripts, binary, 0);
    const cluster = await startCluster({ natsServer: () => small });
    const nodes = await Promise.all(
      nodeNames.map(async (name) => await startServing(await cluster.configure(name))),
    );
    const client = await connect({ configFile: await cluster.clientConfig("alice") });
    try {
      const { keyId } = await client.generateKey({ token: "zones", label: "k", modulusBits: 1024 });
      const session = await client.openSession("zones", "standing");
      const sign = (): Promise<unknown> =>
        session.sign({ keyId, encoding: "pkcs1v15", hash: "sha256", data: Buffer.alloc(32) });
      const { pid } = cluster.server;
      const store = join(cluster.dir, "store-0");
      const requests = join(
        `/proc/${pid}/root`,
        store,
        "jetstream/THSM/streams/THSM_REQ/msgs/1.blk",
      );
      // The disk gives whole pages: what is left of the last one has to take some requests, or no node hears of any.
      do await sign();
      while ((await stat(requests)).size % 4096 > 1024);
      await fillDisk(pid, store);
      const signing = Promise.allSettled([sign(), sign(), sign()]);
      const expected =
        "NO SIGNING; nodes: 5 of 5 work, 2 may fail; NATS servers: 0 of 1 work, 1 needed, storing nothing, as after a full disk: ";
      await until("the line", async () => {
        const { standing } = await clusterStatus(await cluster.clientConfig("alice"));
        return standing.summary.startsWith(expected);
      });
      await signing;
    } finally {
      await client.close();
      for (const node of nodes) await node.kill();
      await cluster.stop();
      await rm(scripts, { recursive: true });
    }
  });
});
