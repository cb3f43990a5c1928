/**
 * @module Accidents to real file systems. `disks.test.ts` runs this program in mount and process namespaces of its own, so
 * that no mount and no process outlives it. Arguments: `power-cuts FILE-SYSTEM COUNT`, or `full-disks COUNT`.
 */
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { cp, mkdir, rename } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import type { KeyInfo } from "../../../src/client/index.js";
import { TestCluster, thsmProgram } from "../../support/dev-cluster.js";
import { Chance } from "../../support/random.js";
import { run, succeed } from "../../support/run.js";
import { fillDisk } from "../../support/small-disk.js";
import { until } from "../../support/until.js";
import { asInProduction, folders, nodes, Site } from "./site.js";

const [scenario, ...parameters] = process.argv.slice(2);
const chance = new Chance(process.argv.slice(2).join());
const cluster = new TestCluster({ parties: 3, threshold: 2, prepare: asInProduction });
const site = new Site(cluster);

/** Moves what the directory holds onto a file system that `mount` puts there. */
async function moveOnto(directory: string, ...mount: string[]): Promise<void> {
  const aside = cluster.path(`aside-${chance.below(1e9)}`);
  await cp(directory, aside, { recursive: true, filter: (path) => !path.endsWith(".sock") });
  await succeed("mount", [...mount, directory]);
  await succeed("cp", ["-a", `${aside}/.`, directory]);
  await succeed("sync", ["-f", directory]);
}

/** Runs commands one after the other, until `cut` kills the current one. Returns the output of those that succeeded. */
function keepRunning(commandOf: (round: number) => string[]): {
  cut(): Promise<string[]>;
  freeze(): void;
} {
  let [child, isOver] = [undefined as ChildProcess | undefined, false];
  const outputs: string[] = [];
  const loop = (async () => {
    for (let round = 0; ; round++) {
      if (isOver) return;
      child = spawn(process.execPath, [thsmProgram, "--json", ...commandOf(round)], {
        env: cluster.env,
        stdio: ["ignore", "pipe", "ignore"],
      });
      let output = "";
      child.stdout!.on("data", (chunk: Buffer) => (output += chunk.toString()));
      const [code] = await once(child, "close");
      if (code === 0) outputs.push(output);
    }
  })();
  return {
    freeze: () => void ((isOver = true), child?.kill("SIGSTOP")),
    cut: () => (child?.kill("SIGKILL"), loop.then(() => outputs)),
  };
}

/** Killed processes release their files a moment later. */
async function unmount(directory: string): Promise<void> {
  const isFree = async (): Promise<boolean> => (await run("umount", [directory])).code === 0;
  await until("the disk is free", isFree).catch(async () => {
    const { text } = await run("sh", ["-c", 'ls -l /proc/*/fd/* | grep "$0"; ps ax', directory]);
    expect.fail(`${directory} is still in use:\n${text}`);
  });
}

async function powerCuts(fileSystem: string, count: number): Promise<void> {
  const image = cluster.path("image");
  await succeed("truncate", ["-s", "4G", image]);
  await succeed(`mkfs.${fileSystem}`, ["-q", image]);
  await moveOnto(cluster.dir, "-o", "loop", image);
  await cluster.up();
  const rsa = await cluster.makeKey("rsa", 1024);
  const { spare, limited } = site.keys;
  const keys: KeyInfo[] = [rsa, spare, limited];
  const keyEvents = async (): Promise<number> =>
    (await cluster.log("n1")).split('"key-event"').length;
  for (let cut = 1; cut <= count; cut++) {
    const algorithm = (): string => chance.pick(["ed25519", "p256"]);
    const work = [
      keepRunning((round) => [
        "key",
        "generate",
        "--algorithm",
        algorithm(),
        "--label",
        `${cut}.${round}`,
      ]),
      keepRunning(() => ["key", "refresh", chance.pick(keys).keyId]),
      keepRunning(() => ["sign", "--key", spare.keyId, "-o", "/dev/null", thsmProgram]),
    ];
    // Counting events instead of seconds puts the cut into a change, however fast the machine is.
    const due = (await keyEvents()) + 1 + chance.below(12);
    await until("the next key events", async () => (await keyEvents()) >= due);
    await sleep(chance.below(50));
    const names = await cluster.processes.known();
    const pids = (await Promise.all(names.map((name) => cluster.processes.find(name)))).flatMap(
      (pid) => pid ?? [],
    );
    for (const pid of pids) process.kill(pid, "SIGSTOP");
    for (const one of work) one.freeze();
    // The file system drops all that it has not written, including its own log.
    await succeed("xfs_io", ["-x", "-c", "shutdown", cluster.dir]);
    for (const pid of pids) process.kill(pid, "SIGKILL");
    const [generated = []] = await Promise.all(work.map((one) => one.cut()));
    keys.push(...generated.map((text) => JSON.parse(text) as KeyInfo));
    await unmount(cluster.dir);
    await succeed("mount", ["-o", "loop", image, cluster.dir]);
    await site.crash([]);
    await site.heal();
    expect(site.commands, `power cut ${cut}`).to.deep.equal([]);
    const active = await (await site.client()).keys("dns");
    expect(active.map(({ keyId }) => keyId)).to.include.members(keys.map(({ keyId }) => keyId));
    for (const key of active.filter(
      ({ state, guard }) => state === "active" && guard === undefined,
    ))
      await site.signWith(key, 120_000);
    await site.closeClient();
    console.log(`power cut ${cut} on ${fileSystem}: ${active.length} keys sign`);
  }
  for (const node of nodes)
    expect(await cluster.log(node)).to.not.match(/marker-lost|self-check-failed.*node-files/);
}

async function fullDisks(count: number): Promise<void> {
  const hosts = Object.keys(folders);
  // The agent's disk is not that of the NATS store.
  const [store, moved] = [join(site.folderOf("agent"), "store"), cluster.path("store")];
  await rename(store, moved);
  await mkdir(store);
  for (const host of hosts)
    await moveOnto(site.folderOf(host), "-t", "tmpfs", "-o", "size=16m,mode=700", "tmpfs");
  await succeed("mount", ["--bind", moved, store]);
  await cluster.up();
  await cluster.processes.stop("archive");
  const single = chance.shuffled(["n1", "pkcs11d", "agent", "archive"]).map((host) => [host]);
  for (const full of [hosts, ...single].slice(0, count)) {
    const repairs = await Promise.all(
      full.map((host) => fillDisk(process.pid, site.folderOf(host))),
    );
    if (full.length === 1 && full[0] !== "pkcs11d") await site.signWithSpare();
    await site.crash(full);
    await site.restartExited();
    for (const host of full) await site.untilStartedOrExited(host);
    for (const repair of repairs) await repair();
    await site.heal();
    expect(site.commands, `full disk on ${full.join()}`).to.deep.equal([]);
    const { code, text } = await site.archive();
    expect(code, text).to.equal(0);
    console.log(`full disk on ${full.join()}: all keys sign`);
  }
}

try {
  await cluster.up();
  await site.furnish(cluster.path("early"));
  await site.closeClient();
  await cluster.down();
  if (scenario === "power-cuts") await powerCuts(parameters[0]!, Number(parameters[1]));
  else await fullDisks(Number(parameters[0]));
} catch (error) {
  console.error(error);
  process.exitCode = 1;
}
// The end of this process ends its namespaces, and the test removes the files.
process.removeAllListeners("exit");
process.exit();
