/** @module The processes that run with a configuration file, from /proc. */
import { readdir, readFile, readlink } from "node:fs/promises";
import { basename, resolve } from "node:path";
import { readProcessStat } from "../../../base/process/proc-stat.js";
import { resolvePath, statOf } from "../../../base/process/trust.js";
import { userWith, type Owner } from "../../../base/process/users.js";

export interface Running {
  readonly pid: number;
  /** Includes the groups that the process had when it started. */
  readonly user: Owner;
  readonly startedMs: number;
  readonly isFrozen: boolean;
  /** The configuration that its command line names. */
  readonly configFile?: string | undefined;
}

/** USER_HZ, which is 100 on every Linux architecture that Node.js supports. */
const tickMs = 10;
const checkFlags = /^(--check|--check-files|--accept-history|--signal|-t)$/;

/** Oldest first. Any user can forge a command line, so the caller must check each one's user. */
export async function findProcesses(program: string): Promise<Running[]> {
  const found: Running[] = [];
  for (const pid of (await readdir("/proc")).map(Number).filter(Boolean)) {
    // Wrappers such as runuser have the program on their command line too.
    const [first = "", ...rest] = (await readProc(pid, "cmdline")).split("\0");
    const script = basename(first).startsWith("node") ? rest.find((one) => one[0] !== "-") : first;
    const name = basename(script ?? "").replace(/\.js$|(?<=^nats-server).+/, "");
    if (name !== program || rest.some((one) => checkFlags.test(one))) continue;
    const words = rest.flatMap((one) => one.split(/(?<=^--?\w+)=/));
    const flag = words.findIndex((one) => /^(-c|--?config|-C|--confdb)$/.test(one));
    const directory = await readlink(`/proc/${pid}/cwd`).catch(() => "/");
    const configFile = flag < 0 ? undefined : resolve(directory, words[flag + 1] ?? "");
    const described = await describeProcess(pid);
    if (described) found.push({ ...described, configFile });
  }
  return found.toSorted((a, b) => a.startedMs - b.startedMs);
}

/** As `findProcesses`. `defaultConfig` is the file that the program reads if its command line names none. */
export async function processesOf(
  program: string,
  path: string,
  defaultConfig?: string,
): Promise<Running[]> {
  const { real, found } = resolvePath(path);
  return (await findProcesses(program)).filter(({ pid, configFile = defaultConfig }) => {
    if (configFile === undefined || resolvePath(configFile).real !== real) return false;
    // A container has its own file at that path.
    const theirs = statOf(`/proc/${pid}/root${real}`);
    return !theirs || !found || (theirs.ino === found.ino && theirs.ctimeMs === found.ctimeMs);
  });
}

export async function describeProcess(pid: number): Promise<Running | undefined> {
  const status = await readProc(pid, "status");
  const numbers = (name: string): number[] =>
    (new RegExp(`^${name}:(.*)$`, "m").exec(status)?.[1]?.match(/\d+/g) ?? []).map(Number);
  const [realUid, uid] = numbers("Uid");
  const [, gid] = numbers("Gid");
  // Any user can start a set-uid program under another name.
  if (uid === undefined || gid === undefined || (realUid !== uid && realUid !== 0))
    return undefined;
  const stat = await readProcessStat(pid);
  if (stat === undefined) return undefined;
  const [, bootSeconds] = /^btime (\d+)/m.exec(await readSystemFile("/proc/stat")) ?? [];
  return {
    pid,
    user: { ...userWith(uid, gid), gid, groups: [gid, ...numbers("Groups")] },
    startedMs: 1000 * Number(bootSeconds) + tickMs * Number(stat.startTicks),
    isFrozen: stat.isFrozen,
  };
}

/** Returns an empty string if the process has exited. */
export function readProc(pid: number | "self", file: string): Promise<string> {
  return readSystemFile(`/proc/${pid}/${file}`);
}

export function readSystemFile(path: string): Promise<string> {
  return readFile(path, "utf8").catch(() => "");
}
