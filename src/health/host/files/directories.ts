/** @module Whether this user can write a directory. The check creates a small file there, and removes it. */
import { randomBytes } from "node:crypto";
import { existsSync } from "node:fs";
import { lstat, readdir, statfs } from "node:fs/promises";
import { dirname, join } from "node:path";
import { codeOf, isExhaustion, reasonOf } from "../../../base/errors.js";
import { open, unlink } from "../../../base/process/files.js";
import { resolvePath } from "../../../base/process/trust.js";
import { formatBytes } from "../../../base/util/byte-sizes.js";
import type { DoctorRun } from "../doctor-run.js";
import { chown, inspect, shellQuote } from "../fix-commands.js";
import { readProc } from "../services/processes.js";
import type { Service } from "../services/service.js";
import { explainDenial } from "./file-errors.js";

/** A disk counts as full when its free space is below both this size and `minFreeFraction` of the disk. */
const minFreeBytes = 2 ** 30;
const minFreeFraction = 0.05;
const mebibyte = 2 ** 20;

interface Directory {
  readonly path: string;
  /** The setting that names it. */
  readonly setting: string;
  /** The program creates it when it is missing. */
  readonly isCreated?: boolean;
  /** The service's sandbox may make the directory read-only. */
  readonly service?: Service | undefined;
}

export async function checkDirectory(
  run: DoctorRun,
  { path, setting, isCreated = false, service }: Directory,
): Promise<void> {
  run.recordCheck(`access to ${path}, and its free space`);
  let place = path;
  if (isCreated) while (!existsSync(place)) place = dirname(place);
  const error: unknown = await tryWriting(place).catch((cause) => cause);
  if (isExhaustion(error)) throw error;
  const code = codeOf(error);
  const text = `cannot write to ${path} (${setting})`;
  if (code === "EACCES") {
    const cause = explainDenial(place);
    run.add({ ...cause, text: `${text}: ${cause.text}` }, place);
  } else if (code === "EROFS" || code === "EPERM") {
    const why = "its file system is mounted read-only, or the directory is immutable";
    const command = `dmesg | tail; findmnt -T ${shellQuote(place)}; lsattr -d ${shellQuote(place)}`;
    run.report("DISK_READ_ONLY", `${text}, because ${why}`, command, place);
  } else if (error === undefined || code === "ENOSPC" || code === "EDQUOT") {
    await checkSpace(run, place, error !== undefined);
  } else {
    const why = code === "ENOENT" ? "it does not exist, or is not mounted" : reasonOf(error);
    run.report("FILE_MISSING", `${text}: ${why}`, inspect(path), path);
  }
  const pid = service?.running[0]?.pid;
  if (error === undefined && pid !== undefined && (await findMount(pid, place)).isReadOnly) {
    const fix = `systemctl edit ${service?.unit ?? "UNIT"}    # under [Service], add ReadWritePaths=${shellQuote(path)}`;
    run.report("DISK_READ_ONLY", `process ${pid} ${text} in its sandbox`, fix);
  }
}

async function tryWriting(directory: string): Promise<void> {
  const path = join(directory, `.thsm-doctor-${randomBytes(6).toString("hex")}`);
  await using file = await open(path, "wx", 0o600);
  await unlink(path);
  await file.writeFile("x");
}

/** `isFull`: a write has failed, perhaps because of a quota. */
export async function checkSpace(run: DoctorRun, path: string, isFull = false): Promise<void> {
  const { bavail, bsize, blocks, files, ffree } = await statfs(path);
  const { point } = await findMount("self", path);
  run.facts.disks.add(point);
  const hasInodes = !files || ffree >= Math.min(1000, minFreeFraction * files);
  const hasSpace = bavail * bsize >= Math.min(minFreeBytes, minFreeFraction * blocks * bsize);
  if (hasInodes && hasSpace && !isFull) return;
  const left = hasInodes ? `${roughly(bavail * bsize)} of free space` : `${ffree} free inodes`;
  const text = `${path} has ${hasInodes && hasSpace ? "reached its quota" : `only ${left}`}: free some space or enlarge the disk, but delete nothing in ${path}`;
  const command = `du -xh ${hasInodes ? "-a" : "--inodes"} ${shellQuote(point)} | sort -h | tail`;
  run.report("DISK_FULL", text, command, point);
}

export function roughly(bytes: number): string {
  const unit = bytes >= 10 * minFreeBytes ? minFreeBytes : mebibyte;
  return bytes < unit ? "0 MiB" : formatBytes(Math.floor(bytes / unit) * unit);
}

/** The mount that holds `path`, as that process sees it. */
async function findMount(
  pid: number | "self",
  path: string,
): Promise<{ point: string; isReadOnly: boolean }> {
  const real = `${resolvePath(path).real}/`;
  let found = { point: "/", isReadOnly: false };
  for (const line of (await readProc(pid, "mountinfo")).split("\n")) {
    const { 4: escaped = "", 5: options = "" } = line.split(" ");
    const point = escaped.replaceAll("\\040", " ");
    if (point.length >= found.point.length && real.startsWith(join(point, "/")))
      found = { point, isReadOnly: options.split(",").includes("ro") };
  }
  return found;
}

/**
 * Reports the first entry below a service's own directory that this user cannot use, as after a command that root has
 * run there. Returns the number of bytes up to that entry.
 */
export async function checkContents(run: DoctorRun, root: string): Promise<number> {
  run.recordCheck(`owners and modes of the files in ${root}`);
  const self = process.geteuid?.();
  const pending = [root];
  let bytes = 0;
  for (const directory of pending) {
    // The service may create and remove files during the walk.
    for (const name of await readdir(directory).catch(() => [])) {
      const path = join(directory, name);
      const found = await lstat(path).catch(() => undefined);
      // Lock files are world-readable, and the next holder replaces them.
      if (found === undefined || /^(lost\+found|\.?lock\b.*)$/.test(name)) continue;
      bytes += found.size;
      if (found.isDirectory()) pending.push(path);
      const needed = found.isDirectory() ? 0o700 : 0o600;
      const isUsable = found.uid === self && (found.mode & needed) === needed;
      if (isUsable || self === 0 || !(found.isDirectory() || found.isFile())) continue;
      const cause = explainDenial(path);
      run.add(found.uid === 0 ? { ...cause, fix: chown(root, true) } : cause);
      return bytes;
    }
  }
  return bytes;
}
