/**
 * @module A whole cluster for the tests of this folder: that of test/support/, with thsm-node as real processes, and
 * clients that say what a test wants them to.
 */
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { asInstalled } from "../../src/admin/dev/programs.js";
import { expect } from "chai";
import type { Cluster } from "../../src/identity/cluster.js";
import { silentLogger } from "../../src/base/log.js";
import type { JournalEntry } from "../../src/streams/files/journal-segments.js";
import { Journal } from "../../src/node/storage/journal.js";
import { verifyMessage, type StoredMessage } from "../../src/streams/wire/envelope.js";
import { StreamReader } from "../../src/streams/access/read.js";
import {
  allAudit,
  allKeys,
  allShares,
  streamNames,
  type StreamName,
} from "../../src/streams/wire/subjects.js";
import { parseJson } from "../../src/base/validation/validate.js";
import { auditorName, startCluster, type TestCluster } from "../support/cluster.js";
import { FakeClient } from "./fake-client.js";

const main = fileURLToPath(new URL("../../programs/thsm-node.js", import.meta.url));
const running = new Set<ChildProcess>();
process.on("exit", () => {
  for (const child of running) child.kill("SIGKILL");
});

export const nodeNames: readonly string[] = ["n1", "n2", "n3"];

export interface Harness extends TestCluster {
  /** A client that is connected. */
  client: (name: string) => Promise<FakeClient>;
  dataDir: (name: string) => string;
  /** The files that a node has of a key. */
  keyFiles: (name: string, key: string) => Promise<string[]>;
  /** What a node that does not run has journaled and not published: it died in between. */
  journal: (
    name: string,
    stream: StreamName,
    subject: string,
    body: { readonly time: string },
  ) => Promise<JournalEntry>;
  /** Everything that a node has on the streams, each message once, by its number. */
  chainOf: (node: string) => Promise<ChainedMessage[]>;
}

/** For system tests: with a roster, an agent and an archive. */
export function startManagedHarness(nodes: readonly string[] = nodeNames): Promise<Harness> {
  return startHarness(nodes, true);
}

export async function startHarness(
  nodes: readonly string[] = nodeNames,
  isManaged: boolean = false,
): Promise<Harness> {
  const test = await startCluster({ nodes, isManaged });
  const { cluster } = test;
  const clients: FakeClient[] = [];
  const dataDir = (name: string): string => join(test.dir, `data-${name}`);
  return {
    ...test,
    async client(name) {
      const standIn = { name: "n3", connection: await test.connect("n3"), key: test.key("n3") };
      const client = new FakeClient(
        name,
        await test.connect(name),
        test.key(name),
        cluster,
        standIn,
      );
      clients.push(client);
      return client;
    },
    dataDir,
    keyFiles: async (name, key) =>
      (await readdir(join(dataDir(name), "keys"))).filter((file) => file.includes(key)),
    async journal(name, stream, subject, body) {
      const options = {
        key: test.key(name),
        cluster,
        log: silentLogger,
        onFailure: () => undefined,
      };
      const directory = join(dataDir(name), "journal");
      const journal = await Journal.open({ ...options, directory });
      const entry = await journal.append(stream, subject, body);
      await journal.close();
      return entry;
    },
    async chainOf(node) {
      return await readChain(new StreamReader(await test.connect(auditorName)), cluster, node);
    },
    async stop() {
      for (const client of clients) client.close();
      for (const child of running) child.kill("SIGKILL");
      await test.stop();
    },
  };
}

/** A message of a node's chain as its streams hold it. */
export interface ChainedMessage {
  readonly n: number;
  readonly prev: string;
  readonly message: StoredMessage;
}

async function readChain(
  reader: StreamReader,
  cluster: Cluster,
  node: string,
): Promise<ChainedMessage[]> {
  const chain = new Map<string, ChainedMessage>();
  for (const [stream, filter] of [
    [streamNames.shares, allShares],
    [streamNames.audit, allAudit],
    [streamNames.keys, allKeys],
  ] as const) {
    const last = await reader.lastSeq(stream, filter);
    for await (const entry of reader.replay(stream, 1, last)) {
      if (!("message" in entry) || verifyMessage(cluster, entry.message).name !== node) continue;
      const { n, prev } = parseJson(entry.message.payload) as ChainedMessage;
      chain.set(entry.message.hash, { n, prev, message: entry.message });
    }
  }
  return [...chain.values()].toSorted((a, b) => a.n - b.n);
}

/** Fails unless the messages are numbered 1, 2, 3… and each names the one before. */
export function expectContiguous(chain: readonly ChainedMessage[]): void {
  let before = "0".repeat(64);
  for (const [index, { n, prev, message }] of chain.entries()) {
    expect(n).to.equal(index + 1);
    expect(prev).to.equal(before);
    before = message.hash;
  }
}

export interface NodeProcess {
  readonly child: ChildProcess;
  /** Its log lines and last words so far. */
  output(): string;
  /** Resolves when a line with this text is logged; rejects when the process ends before. */
  logged(text: string): Promise<void>;
  kill(): Promise<void>;
  /** SIGTERM; resolves with the exit status. */
  stop(): Promise<number | null>;
  ended(): Promise<number | null>;
  /** What it occupies of the machine's memory. */
  residentBytes(): Promise<number>;
}

/** A thsm-node process; `args` in front of `--config`. */
export function spawnNode(config: string, ...args: string[]): NodeProcess {
  return watched([process.execPath, ...asInstalled(main), ...args, "--config", config]);
}

/** The same, started by another program that becomes it. */
export function spawnNodeBy(launcher: readonly string[], config: string): NodeProcess {
  return watched([...launcher, process.execPath, ...asInstalled(main), "--config", config]);
}

/** One whose clock is `ms` ahead, from its start or from SIGUSR2 on. */
export function spawnNodeAhead(config: string, ms: number, on: "start" | "signal"): NodeProcess {
  const preload = new URL(`clock-ahead.js?ms=${ms}&on=${on}`, import.meta.url).href;
  return watched([process.execPath, "--import", preload, ...asInstalled(main), "--config", config]);
}

/** One that has loaded this module first, in each of its threads. */
export function spawnNodeWith(module: URL, config: string): NodeProcess {
  const unbundled = fileURLToPath(new URL("../../src/node/main.js", import.meta.url));
  return watched([process.execPath, "--import", module.href, unbundled, "--config", config]);
}

function watched([program = "", ...args]: readonly string[]): NodeProcess {
  const child = spawn(program, args, { stdio: ["ignore", "pipe", "pipe"] });
  running.add(child);
  let output = "";
  const exit = once(child, "close").then(() => {
    running.delete(child);
    return child.exitCode;
  });
  for (const stream of [child.stdout, child.stderr]) {
    stream.setEncoding("utf8");
    stream.on("data", (text: string) => (output += text));
  }
  const end = async (signal: "SIGTERM" | "SIGKILL"): Promise<number | null> => {
    child.kill(signal);
    return await exit;
  };
  return {
    child,
    output: () => output,
    async logged(text) {
      while (!output.includes(text)) {
        if (!running.has(child)) throw new Error(`thsm-node ended: ${output}`);
        await sleep(5);
      }
    },
    kill: async () => void (await end("SIGKILL")),
    stop: () => end("SIGTERM"),
    ended: () => exit,
    async residentBytes() {
      const status = await readFile(`/proc/${child.pid}/status`, "utf8");
      return 1024 * Number(/^VmRSS:\s+(\d+)/m.exec(status)?.[1]);
    },
  };
}

/** A node that serves. */
export async function startServing(config: string): Promise<NodeProcess> {
  const node = spawnNode(config);
  await node.logged('"serving"');
  return node;
}
