/** @module All NATS servers, agents and nodes are killed at once, and start in a random order. Nothing restarts a process that exits. */
import { randomBytes } from "node:crypto";
import { mkdtemp, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import { connect, type HsmClient } from "../../../src/client/index.js";
import { clusterStatus } from "../../../src/health/index.js";
import { AgentCluster } from "../../support/agents.js";
import { Chance, seed } from "../../support/random.js";
import { isSlow } from "../../support/slow.js";
import { until } from "../../support/until.js";

const rounds = isSlow ? 50 : 3;
const nodes = ["n1", "n2", "n3"];

describe("a cluster whose processes are all killed", function () {
  this.timeout(300_000);
  const hosts = new AgentCluster({ servers: 3, isArchiving: true, whenFull: "evict" });
  const chance = new Chance("restarts");
  /** Outlives the restarts, as a name server's daemon does. */
  let client: HsmClient;
  let keyId: string;

  before(async () => {
    await hosts.install();
    await hosts.start();
    hosts.startNodes();
    await untilNodesServe(0);
    client = await connect({ configFile: hosts.path("alice", "client.toml") });
    ({ keyId } = await client.generateKey({ token: "zones", label: "one", modulusBits: 1024 }));
  });
  after(async () => {
    await client?.close();
    await hosts.close();
  });

  function append(name: string, line: string): void {
    hosts.logs.set(name, `${hosts.logs.get(name) ?? ""}${line}\n`);
  }

  function start(name: string): void {
    if (nodes.includes(name)) hosts.startNodes([name]);
    else if (hosts.servers.includes(name)) hosts.startServer(name);
    else hosts.startAgent(name.replace("agent-", ""));
  }

  function expectAllRunning(): void {
    const ended = [...hosts.children].filter(
      ([, one]) => (one.exitCode ?? one.signalCode) !== null,
    );
    expect(ended.map(([name]) => name).join(), "processes that have exited").to.equal("");
  }

  async function untilNodesServe(round: number): Promise<void> {
    await until("all nodes to serve", () => {
      expectAllRunning();
      return nodes.every((name) =>
        hosts.logs.get(name)?.split("--- round")[round]?.includes('"serving"'),
      );
    });
  }

  async function untilStatusSeesAll(): Promise<void> {
    await until("status to see all nodes and servers", async () => {
      const status = await clusterStatus(hosts.path("op", "operator.toml"), { isQuick: true });
      append("status", JSON.stringify(status));
      const { standing } = status;
      return standing.nodes.present === 3 && standing.servers.present === 3;
    });
  }

  /** Returns a function that signs once. The client verifies each signature. */
  async function signerOf(member: HsmClient): Promise<() => Promise<unknown>> {
    const session = await member.openSession("zones", "restart test");
    const request = { keyId, encoding: "pkcs1v15", hash: "sha256", timeoutMs: 110_000 } as const;
    return () => session.sign({ ...request, data: randomBytes(32) });
  }

  async function restart(round: number, order: readonly string[]): Promise<void> {
    const sign = await signerOf(client);
    // These calls make the processes die while they write. Their outcome is not judged.
    const interrupted = Promise.allSettled(Array.from({ length: 8 }, sign));
    await sleep(chance.below(60));
    await Promise.all(order.map((name) => hosts.stop(name)));
    for (const name of order) {
      append(name, `--- round ${round}`);
      start(name);
      await sleep(chance.pick([0, 0, 200, 1000]));
    }
    await untilNodesServe(round);
    await sign();
    await untilStatusSeesAll();
    const fresh = await connect({ configFile: hosts.path("bob", "client.toml") });
    await signerOf(fresh)
      .then((signOnce) => signOnce())
      .finally(() => fresh.close());
    await interrupted;
    expectAllRunning();
  }

  async function keepLogs(): Promise<string> {
    const dir = await mkdtemp(join(tmpdir(), "thsm-restart-logs-"));
    for (const [name, text] of hosts.logs) await writeFile(join(dir, `${name}.log`), text);
    return dir;
  }

  it("signs again after each restart, and status sees the heartbeats of all nodes", async () => {
    for (let round = 1; round <= rounds; round++) {
      const order = chance.shuffled([...hosts.children.keys()]);
      const startMs = Date.now();
      await restart(round, order).catch(async (cause: unknown) => {
        const which = `round ${round} of THSM_SEED=${seed} (${order.join(", ")})`;
        throw new Error(`${which}: ${String(cause)}. Logs: ${await keepLogs()}`, { cause });
      });
      if (isSlow) process.stdout.write(`round ${round}: ${Date.now() - startMs} ms\n`);
    }
  });
});
