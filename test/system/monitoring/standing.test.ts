/**
 * @module The first line of `thsm status`, which somebody reads who was woken: on three NATS servers, while
 * nodes, servers and a disk fail.
 */
import { mkdtemp, rm, stat } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { inspect } from "node:util";
import { expect } from "chai";
import { connect } from "../../../src/client/index.js";
import { clusterStatus, type ClusterStatus } from "../../../src/health/index.js";
import { startServing, type NodeProcess } from "../../node/harness.js";
import { nodeNames, startCluster, type TestCluster } from "../../support/cluster.js";
import { outlastsFullDisk, oldestAndNewest } from "../../support/nats-servers.js";
import type { Outcome } from "../../support/run.js";
import { fillDisk, serverOnSmallDisk } from "../../support/small-disk.js";
import { procedure } from "../../support/steps.js";
import { until } from "../../support/until.js";
import { need, needs, skipWithout } from "../../support/needs.js";
import { runThsm } from "../../support/commands.js";
import { runsAll } from "../../support/slow.js";

const allNodes = "nodes: 5 of 5 work, 2 may fail";
const allServers = "NATS servers: 3 of 3 work, 1 may fail";

/** A cluster with a key. The last of its NATS servers has a small disk. */
interface Site {
  readonly binary: string;
  readonly cluster: TestCluster;
  readonly nodes: ReadonlyMap<string, NodeProcess>;
  readonly sign: (signal?: AbortSignal) => Promise<unknown>;
}

type Cleanups = (() => Promise<unknown>)[];

async function startSite(
  binary: string,
  copies: number,
  names: readonly string[],
  cleanups: Cleanups,
): Promise<Site> {
  const scripts = await mkdtemp(join(tmpdir(), "thsm-standing-"));
  cleanups.push(() => rm(scripts, { recursive: true }));
  const small = await serverOnSmallDisk(scripts, binary, copies - 1);
  const natsServer = (index: number): string => (index === copies - 1 ? small : binary);
  const cluster = await startCluster({ isManaged: true, copies, nodes: names, natsServer });
  cleanups.push(() => cluster.stop());
  const nodes = new Map<string, NodeProcess>();
  const startNode = async (name: string): Promise<void> => {
    const node = await startServing(await cluster.configure(name));
    cleanups.push(() => node.kill());
    nodes.set(name, node);
  };
  await Promise.all(names.map(startNode));
  await cluster.clientConfig("op");
  const client = await connect({ configFile: await cluster.clientConfig("alice") });
  cleanups.push(() => client.close());
  const { keyId } = await client.generateKey({ token: "zones", label: "k", modulusBits: 1024 });
  const session = await client.openSession("zones", "standing");
  const input = { keyId, encoding: "pkcs1v15", hash: "sha256", data: Buffer.alloc(32, 7) } as const;
  const sign = (signal?: AbortSignal): Promise<unknown> =>
    session.sign(input, signal === undefined ? {} : { signal });
  return { binary, cluster, nodes, sign };
}

async function cleanUp(cleanups: Cleanups): Promise<void> {
  for (const cleanup of cleanups.toReversed()) await cleanup();
}

const configOf = ({ cluster }: Site, member: string): string => join(cluster.dir, `${member}.toml`);

const status = (site: Site, member: string, ...more: string[]): Promise<Outcome> =>
  runThsm([...more, "status", "--as", configOf(site, member)]);

/** The first line, without starting a process. */
async function summary(site: Site, member: string): Promise<string> {
  return (await clusterStatus(configOf(site, member), { isQuick: true })).standing.summary;
}

async function printedLine(site: Site, member: string): Promise<string> {
  return (await status(site, member)).text.split("\n")[0] ?? "";
}

/** Servers take seconds to miss one another, and to choose a leader. */
async function comesTo(
  site: Site,
  expected: RegExp | string,
  member = "op",
  read = summary,
): Promise<void> {
  let line = "";
  const isIt = async (): Promise<boolean> => {
    line = await read(site, member).catch(String);
    return typeof expected === "string" ? line === expected : expected.test(line);
  };
  await until("the line", isIt).catch(() => expect(line).to.equal(expected));
}

describe("the first line of thsm status, with three NATS servers", function () {
  this.timeout(480_000);
  const binaries = runsAll ? oldestAndNewest : oldestAndNewest.slice(-1);
  const cleanups = binaries.map((): Cleanups => []);
  let sites: Site[];
  const step = procedure();

  before(async () => {
    sites = await Promise.all(
      binaries.map((binary, index) => startSite(binary, 3, nodeNames, cleanups[index] ?? [])),
    );
  });
  after(() => Promise.all(cleanups.map(cleanUp)));

  /** The steps mostly wait for timers, so the releases take them at the same time. */
  function onEach(title: string, body: (site: Site) => Promise<void>): void {
    const take = (site: Site): Promise<void> =>
      body(site).catch((cause: unknown) => {
        // The summary of a run omits causes.
        throw new Error(`failed on ${site.binary}: ${inspect(cause)}`);
      });
    step(title, async () => void (await Promise.all(sites.map(take))));
  }

  onEach("is short for every role when the cluster is healthy", async (site) => {
    const line = `SIGNING WORKS; ${allNodes}; ${allServers}`;
    await comesTo(site, line);
    await Promise.all(["op", "alice"].map((member) => comesTo(site, line, member, printedLine)));
  });

  needs(need(binaries.some(outlastsFullDisk), "nats-server 2.10 or later")).using(onEach)(
    "names the disk that is full",
    async (site) => {
      const { binary, cluster, sign } = site;
      if (!outlastsFullDisk(binary)) return;
      await fillDisk(cluster.servers[2]?.pid ?? 0, join(cluster.dir, "store-2"));
      // Signing goes on, and nobody else notices.
      for (let i = 0; i < 20; i++) await sign();
      await comesTo(
        site,
        `SIGNING WORKS; ${allNodes}; NATS servers: 2 of 3 work, none may fail, storing nothing, as after a full disk: test-2`,
      );
      const { code, text } = await status(site, "op");
      expect(code, text).to.equal(3);
      expect(text).to.match(
        /WARNING NATS server test-2 is running but stores nothing.*restart nats-server/,
      );
    },
  );

  onEach("names a dead NATS server and dead nodes", async (site) => {
    const { cluster, nodes, sign } = site;
    await cluster.servers[2]?.kill();
    const two = "NATS servers: 2 of 3 work, none may fail, away: test-2";
    await comesTo(site, `SIGNING WORKS; ${allNodes}; ${two}`);
    await nodes.get("n5")?.kill();
    const four = "nodes: 4 of 5 work, 1 may fail, away: n5";
    await comesTo(site, `SIGNING WORKS; ${four}; ${two}`);
    await nodes.get("n4")?.kill();
    const three = "nodes: 3 of 5 work, none may fail, away: n4 n5";
    await comesTo(site, `SIGNING WORKS; ${three}; ${two}`);
    await sign();
    await nodes.get("n3")?.kill();
    const few = "nodes: 2 of 5 work, 3 needed, away: n3 n4 n5";
    const next = "NEXT: a node is down or unreachable \\(n3, n4, n5\\): start [^;]*";
    await comesTo(site, new RegExp(`^NO SIGNING; ${next}; ${few}; ${two}$`), "op", printedLine);
  });

  onEach("names two dead NATS servers, and all three if the last is frozen", async (site) => {
    const { cluster } = site;
    await cluster.servers[1]?.kill();
    const [first = "", second = "", third = ""] = cluster.servers.map(({ url }) => url.slice(7));
    const names = `test-1 test-2|${second} ${third}`;
    const one = new RegExp(`^NO SIGNING; .*NATS servers: 1 of 3 work, 2 needed, away: (${names})`);
    await Promise.all(["op", "alice"].map((member) => comesTo(site, one, member, printedLine)));
    // Frozen: its kernel takes connections, and nobody answers.
    process.kill(cluster.server.pid, "SIGSTOP");
    const { code, text, stdout } = await status(site, "op", "--json");
    expect(code, text).to.equal(2);
    expect(text).to.contain("ERR_BROKER_UNREACHABLE");
    // The command gave up at the missing greeting. An attempt to log in would have taken much longer.
    expect(text).to.contain(`${first} (no response)`);
    const { standing } = JSON.parse(stdout.toString("utf8")) as ClusterStatus;
    expect(standing.signing).to.equal("fails");
    expect(standing.servers.away).to.deep.equal([first, second, third]);
  });
});

describe("the first line of thsm status, with a single NATS server", function () {
  this.timeout(240_000);
  const cleanups: Cleanups = [];
  after(() => cleanUp(cleanups));

  it("reports that the server's disk is full", async function () {
    const binary = oldestAndNewest.at(-1) ?? "";
    skipWithout(this, need(outlastsFullDisk(binary), "nats-server 2.10 or later"));
    const site = await startSite(binary, 1, nodeNames.slice(0, 3), cleanups);
    const { cluster, sign } = site;
    const { pid } = cluster.server;
    const store = join(cluster.dir, "store-0");
    const requests = join(`/proc/${pid}/root`, store, "jetstream/THSM/streams/THSM_REQ/msgs/1.blk");
    // The disk gives whole pages: what is left of the last one has to take some requests, or no node hears of any.
    do await sign();
    while ((await stat(requests)).size % 4096 > 1024);
    await fillDisk(pid, store);
    const seen = new AbortController();
    const signing = Promise.allSettled([1, 2, 3].map(() => sign(seen.signal)));
    const expected =
      /^NO SIGNING; nodes: 3 of 3 work, 1 may fail; NATS servers: 0 of 1 work, 1 needed, storing nothing, as after a full disk: /;
    await comesTo(site, expected, "alice").finally(() => seen.abort());
    await signing;
  });
});
