/** @module The processes that run with a configuration file, from /proc. */
import type { Stats } from "node:fs";
import { readdir, readFile, realpath, readlink, stat as statFile } from "node:fs/promises";
import { basename, join, resolve } from "node:path";
import { lasting } from "../fix-commands.js";
import { asOwner, userWith, type Owner } from "../../../process/users.js";
import type { DoctorRun } from "../doctor-run.js";
import { statOf } from "../../../process/trust.js";

export interface Running {
  readonly pid: number;
  /** Includes the groups that the process had when it started. */
  readonly user: Owner;
  readonly startedMs: number;
  readonly isFrozen: boolean;
}

/** USER_HZ, which is 100 on every Linux architecture that Node.js supports. */
const tickMs = 10;
const checkFlags = /^(--check|--check-files|--accept-history|--signal|-t)$/;

/** Oldest first. `defaultConfig` is the file that the program reads if its command line names none. */
export async function processesOf(
  program: string,
  configFile: string,
  defaultConfig?: string,
): Promise<Running[]> {
  const [wanted, found]: [string, Running[]] = [await real(configFile), []];
  for (const { pid, file = defaultConfig } of await commandsOf(program)) {
    if (file === undefined || (await real(file)) !== wanted) continue;
    // A container has its own file at that path.
    const [theirs, ours] = [statOf(`/proc/${pid}/root${wanted}`), statOf(wanted)];
    if (theirs && ours && (theirs.ino !== ours.ino || theirs.ctimeMs !== ours.ctimeMs)) continue;
    const one = await describe(pid);
    if (one) found.push(one);
  }
  return found.toSorted((a, b) => a.startedMs - b.startedMs);
}

/** The configurations that the command lines of a user's processes name. */
export async function configsOf(program: string, user: Owner | undefined): Promise<string[]> {
  const found = [];
  for (const { pid, file } of user === undefined ? [] : await commandsOf(program))
    if (file !== undefined && (await describe(pid))?.user.uid === user?.uid) found.push(file);
  return found;
}

async function commandsOf(program: string): Promise<{ pid: number; file: string | undefined }[]> {
  const found = [];
  for (const pid of (await readdir("/proc")).filter((name) => /^\d+$/.test(name)).map(Number)) {
    const argv = (await readProc(pid, "cmdline")).split("\0");
    // Wrappers such as runuser have the program on their command line too.
    const [first = "", ...rest] = argv;
    const script = basename(first).startsWith("node") ? rest.find((one) => one[0] !== "-") : first;
    const name = basename(script ?? "").replace(/\.js$/, "");
    const isProgram = name === program || (program === "nats-server" && name.startsWith(program));
    if (!isProgram || argv.some((one) => checkFlags.test(one))) continue;
    const parts = rest.flatMap((one) => one.split(/(?<=^--?\w+)=/));
    const flag = parts.findIndex((one) => /^(-c|--?config|-C|--confdb)$/.test(one));
    const directory = await readlink(`/proc/${pid}/cwd`).catch(() => "/");
    found.push({ pid, file: flag < 0 ? undefined : resolve(directory, parts[flag + 1] ?? "") });
  }
  return found;
}

function real(path: string): Promise<string> {
  return realpath(path).catch(() => path);
}

/**
 * Any user can forge a command line, so only processes of `users` and of root count. Others are listed in a
 * note. The returned `user` owns the oldest process of `users`, or else is the first of `users`. If `reader` is
 * an author, it replaces `users`.
 */
export function ownProcesses(
  run: DoctorRun,
  program: string,
  all: readonly Running[],
  reader: Owner,
  users: readonly (Owner | undefined)[],
): { running: Running[]; user: Owner } {
  const eligible = reader.isAuthor === true ? [reader] : users.flatMap((one) => one ?? []);
  const isEligible = ({ user }: Running): boolean => eligible.some(({ uid }) => uid === user.uid);
  const running = all.filter((one) => isEligible(one) || one.user.uid === 0);
  const user = {
    ...(running.find(isEligible)?.user ?? eligible[0] ?? reader),
    isAuthor: reader.isAuthor === true,
  };
  for (const other of all.filter((one) => !running.includes(one))) {
    run.note(
      `ignored process ${other.pid}, which looks like ${program} but runs as ${other.user.name}, not as ${user.name}`,
    );
  }
  run.user = user;
  return { running, user };
}

async function describe(pid: number): Promise<Running | undefined> {
  const [status, stat] = [await readProc(pid, "status"), await readProc(pid, "stat")];
  const numbers = (name: string): number[] =>
    (new RegExp(`^${name}:(.*)$`, "m").exec(status)?.[1]?.match(/\d+/g) ?? []).map(Number);
  const [[realUid, uid], [, gid]] = [numbers("Uid"), numbers("Gid")];
  if (uid === undefined || gid === undefined) return undefined;
  // Any user can start a set-uid program under another name.
  if (realUid !== uid && realUid !== 0) return undefined;
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  const [, bootSeconds] = /^btime (\d+)/m.exec(await read("/proc/stat")) ?? [];
  return {
    pid,
    user: { ...userWith(uid, gid), gid, groups: [gid, ...numbers("Groups")] },
    startedMs: 1000 * Number(bootSeconds) + tickMs * Number(fields[19]),
    isFrozen: fields[0] === "T",
  };
}

/** Reports a foreign or frozen process that holds one of our locks in the directory, and returns whether there is one. */
export async function findLockHolder(
  run: DoctorRun,
  owner: Owner,
  directory: string,
): Promise<boolean> {
  const names = (await asOwner(owner, () => readdir(directory)).catch(() => [])).filter((name) =>
    /lock\.\d+$/.test(name),
  );
  const locks = [
    ...(await read("/proc/locks")).matchAll(/^\d+: FLOCK +\S+ +WRITE +(\d+) \S+:(\d+) /gm),
  ];
  for (const name of names) {
    const found = statOf(join(directory, name));
    // A link, or a path into another program's directory, would name that program's process.
    if (
      found?.isFile() !== true ||
      (found.uid !== owner.uid && statOf(directory)?.uid !== owner.uid)
    )
      continue;
    const pid = Number(locks.find(([, , inode]) => Number(inode) === found.ino)?.[1] ?? 0);
    const argv = (await readProc(pid, "cmdline")).split("\0");
    const isOurs = argv.some((one) => /^thsm(-node|-pkcs11d)?(\.js)?$|^node$/.test(basename(one)));
    const isFrozen = (await describe(pid))?.isFrozen === true;
    // /proc/locks names a file by its inode number, which another file system may have too.
    if (argv[0] === "" || (isOurs && !isFrozen) || !(await hasOpen(pid, found))) continue;
    const text = `process ${pid} (${argv[0]}) ${isFrozen ? "is frozen, and " : ""}holds the lock ${join(directory, name)}, so no other process can work there; do not delete the file`;
    run.report("LOCK_HELD", text, isFrozen ? `kill -CONT ${pid}` : `kill ${pid}`);
    return true;
  }
  return false;
}

async function hasOpen(pid: number, { dev, ino }: Stats): Promise<boolean> {
  const descriptors = await readdir(`/proc/${pid}/fd`).catch(() => []);
  const files = descriptors.map((fd) => statFile(`/proc/${pid}/fd/${fd}`).catch(() => undefined));
  return (await Promise.all(files)).some((one) => one?.dev === dev && one.ino === ino);
}

/** Checks whether a process's memory, which holds secrets, can reach the disk through a core dump or swap. */
export async function checkMemory(
  run: DoctorRun,
  program: string,
  pid: number,
  unit: string | undefined,
): Promise<void> {
  run.recordCheck(`core dumps and swap of ${program} (process ${pid})`);
  const [, core = "0"] = /^Max core file size\s+(\S+)/m.exec(await readProc(pid, "limits")) ?? [];
  if (core !== "0") {
    const text = `${program} (process ${pid}) may write its memory to disk if it crashes; to disable core dumps permanently, set LimitCORE=0 in its systemd unit`;
    run.report("CORE_DUMPS", text, lasting(`prlimit --pid ${pid} --core=0:0`, unit, "LimitCORE=0"));
  }
  if (await maySwap(pid)) {
    const text = `the memory of ${program} (process ${pid}) may be swapped to disk; set MemorySwapMax=0 in its systemd unit, or disable swap`;
    run.report("SWAP", text, lasting("swapoff -a", unit, "MemorySwapMax=0"));
  }
}

async function maySwap(pid: number): Promise<boolean> {
  // The first line is a heading.
  const areas = (await read("/proc/swaps")).trim().split("\n").slice(1);
  if (areas.length === 0) return false;
  const [, group = ""] = /^0::(.*)$/m.exec(await readProc(pid, "cgroup")) ?? [];
  return (await read(`/sys/fs/cgroup${group}/memory.swap.max`)).trim() !== "0";
}

/** Returns an empty string if the process has exited. */
export function readProc(pid: number | "self", file: string): Promise<string> {
  return read(`/proc/${pid}/${file}`);
}

async function read(path: string): Promise<string> {
  return await readFile(path, "utf8").catch(() => "");
}
