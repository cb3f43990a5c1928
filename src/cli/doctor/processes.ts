/** @module Processes of ours that run: whether their memory, which has secrets, may get to a disk. */
import { readdir, readFile, realpath, readlink } from "node:fs/promises";
import { resolve } from "node:path";
import type { Round } from "./round.js";

const programs = { node: "thsm-node", daemon: "thsm-pkcs11d" } as const;

/** The processes that serve this configuration file, usually one. */
export async function lookAtProcesses(
  round: Round,
  kind: keyof typeof programs,
  configFile: string,
): Promise<void> {
  const program = programs[kind];
  for (const pid of await processesOf(program, configFile)) {
    round.look(`core dumps and swap of ${program} (process ${pid})`);
    const limits = await read(`/proc/${pid}/limits`);
    const [, core = "0"] = /^Max core file size\s+(\S+)/m.exec(limits) ?? [];
    if (core !== "0") {
      const text = `${program} (process ${pid}) may write its memory to disk if it crashes; to disable core dumps permanently, set LimitCORE=0 in its systemd unit`;
      round.find("CORE_DUMPS", text, `prlimit --pid ${pid} --core=0:0`);
    }
    if (await maySwap(pid)) {
      const text = `the memory of ${program} (process ${pid}) may be swapped to disk; set MemorySwapMax=0 in its systemd unit, or disable swap`;
      round.find("SWAP", text, "swapoff -a");
    }
  }
}

async function processesOf(program: string, configFile: string): Promise<string[]> {
  const wanted = await realpath(configFile).catch(() => configFile);
  const pids = (await readdir("/proc")).filter((name) => /^\d+$/.test(name));
  const found = await Promise.all(
    pids.map(async (pid) => {
      const parts = (await read(`/proc/${pid}/cmdline`)).split("\0");
      const isOurs = parts.some((part) => part.endsWith(program) || part.endsWith(`${program}.js`));
      const file = parts[parts.indexOf("--config") + 1];
      if (!isOurs || file === undefined || !parts.includes("--config")) return [];
      const directory = await readlink(`/proc/${pid}/cwd`).catch(() => "/");
      const own = resolve(directory, file);
      return (await realpath(own).catch(() => own)) === wanted ? [pid] : [];
    }),
  );
  return found.flat();
}

async function maySwap(pid: string): Promise<boolean> {
  // The first line is a heading.
  const areas = (await read("/proc/swaps")).trim().split("\n").slice(1);
  if (areas.length === 0) return false;
  const [, group = ""] = /^0::(.*)$/m.exec(await read(`/proc/${pid}/cgroup`)) ?? [];
  return (await read(`/sys/fs/cgroup${group}/memory.swap.max`)).trim() !== "0";
}

async function read(path: string): Promise<string> {
  return await readFile(path, "utf8").catch(() => "");
}
