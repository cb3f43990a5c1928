/** @module Whether a program can write its directories. The check creates a small file there, and removes it. */
import { randomBytes } from "node:crypto";
import { existsSync, type Stats } from "node:fs";
import { lstat, readdir, realpath, stat, statfs } from "node:fs/promises";
import { dirname, join } from "node:path";
import { formatBytes } from "../../../util/byte-sizes.js";
import { codeOf, isExhaustion, reasonOf } from "../../../errors.js";
import { open, unlink } from "../../../process/files.js";
import { findForeignLink } from "./authors.js";
import {
  chmod,
  chown,
  makeDirectory,
  runAs,
  unlessUntrusted,
  shellQuote,
} from "../fix-commands.js";
import { findClosedDirectory } from "./files.js";
import { asOwner, canBecome, type Owner } from "../../../process/users.js";
import { readProc } from "../services/processes.js";
import type { DoctorRun } from "../doctor-run.js";
import { resolvePath } from "../../../process/trust.js";

/** A disk counts as full when its free space is below both this size and `minFreeFraction` of the disk. */
const minFreeBytes = 2 ** 30;
const minFreeFraction = 0.05;
const mebibyte = 2 ** 20;
const maxEntries = 200_000;

export interface Directory {
  readonly path: string;
  /** The setting that names it. */
  readonly setting: string;
  /** The program creates it when it is missing. */
  readonly isCreated?: boolean;
  /** The running service, whose sandbox may make the directory read-only. */
  readonly service?: { readonly pid: number; readonly unit: string | undefined } | undefined;
}

export async function checkDirectory(
  run: DoctorRun,
  owner: Owner,
  { path, setting, isCreated = false, service }: Directory,
): Promise<void> {
  run.recordCheck(`whether ${owner.name} can write to ${path}, and its free space`);
  if (findForeignLink(run, owner, path)) return;
  let place = path;
  if (isCreated) while (!existsSync(place)) place = dirname(place);
  const what = `${owner.name} cannot write to ${path} (${setting})`;
  const create = makeDirectory(owner, path);
  const error: unknown = await asOwner(owner, () => tryWriting(place)).catch((cause) => cause);
  if (isExhaustion(error)) throw error;
  const code = codeOf(error);
  if (code === "ENOENT" || (code === "EACCES" && place !== path && canBecome(owner))) {
    run.report("FILE_MISSING", `${what}, because the directory does not exist`, create, path);
  } else if (code === "EACCES") {
    if (await findClosedDirectory(run, owner, path)) return;
    const { uid, mode } = await stat(path);
    const text = `${what}, which has uid ${uid} and mode ${(mode & 0o777).toString(8)}`;
    if (uid === owner.uid) run.report("FILE_MODE", text, chmod(owner, path, "u+rwx"), path);
    else run.report("FILE_OWNER", text, chown(owner, path), path);
  } else if (code === "EROFS") {
    const { point } = await mountOf("self", place);
    const text = `${what}, because ${point} is mounted read-only; first look for disk errors with dmesg`;
    const remount = `mount -o remount,rw ${shellQuote(point)}`;
    const isOwn = resolvePath(place).found?.uid === owner.uid;
    run.report(
      "DISK_READ_ONLY",
      text,
      isOwn ? remount : unlessUntrusted(owner, path, remount),
      point,
    );
  } else if (code === "EPERM") {
    const text = `${what}, because the directory is immutable or append-only`;
    run.report(
      "DISK_READ_ONLY",
      text,
      unlessUntrusted(owner, place, `chattr -ia ${shellQuote(place)}`),
      path,
    );
  } else if (code === "ENOSPC" || code === "EDQUOT" || error === undefined) {
    await checkSpace(run, place, code, setting);
  } else {
    run.report("FILE_MISSING", `${what}: ${reasonOf(error)}`, `namei -l ${shellQuote(path)}`, path);
  }
  if (error !== undefined || service === undefined) return;
  if (!(await mountOf(service.pid, place)).isReadOnly) return;
  const { pid, unit = "UNIT" } = service;
  run.report(
    "DISK_READ_ONLY",
    `${path} (${setting}) is read-only in the sandbox of process ${pid}`,
    `systemctl edit ${unit} && systemctl restart ${unit}    # under [Service], add ReadWritePaths=${shellQuote(path)}`,
  );
}

async function tryWriting(directory: string): Promise<void> {
  const path = join(directory, `.thsm-doctor-${randomBytes(6).toString("hex")}`);
  const file = await open(path, "wx", 0o600);
  try {
    await unlink(path);
    await file.writeFile("x");
  } finally {
    await file.close();
  }
}

/** `code` is that of a write that has failed. */
export async function checkSpace(
  run: DoctorRun,
  path: string,
  code: string = "",
  setting?: string,
): Promise<void> {
  const { bavail, bsize, blocks, files, ffree } = await statfs(path);
  const { point } = await mountOf("self", path);
  run.facts.disks.add(point);
  const keep = `free some space or enlarge the disk, but delete nothing in ${path}${setting ? ` (${setting})` : ""}`;
  const free = bavail * bsize;
  if (files > 0 && ffree < Math.min(1000, minFreeFraction * files)) {
    const text = `the file system of ${path} has only ${ffree} free inodes: remove other files, but none in ${path}`;
    run.report("DISK_FULL", text, `du -x --inodes ${shellQuote(point)} | sort -n | tail`, point);
  } else if (code !== "" || free < Math.min(minFreeBytes, minFreeFraction * blocks * bsize)) {
    const state =
      code === "EDQUOT" ? "is over its quota" : `has only ${roughly(free)} of free space`;
    const command = `du -axh ${shellQuote(point)} | sort -h | tail`;
    run.report("DISK_FULL", `${path} ${state}: ${keep}`, command, point);
  }
}

export function roughly(bytes: number): string {
  const unit = bytes >= 10 * minFreeBytes ? minFreeBytes : mebibyte;
  return bytes < unit ? "0 MiB" : formatBytes(Math.floor(bytes / unit) * unit);
}

/** The mount that holds `path`, as that process sees it. */
async function mountOf(
  pid: number | "self",
  path: string,
): Promise<{ point: string; isReadOnly: boolean }> {
  const real = `${await realpath(path).catch(() => path)}/`;
  let found = { point: "/", isReadOnly: false };
  for (const line of (await readProc(pid, "mountinfo")).split("\n")) {
    const [, , , , escaped, options = ""] = line.split(" ");
    const point = escaped?.replaceAll("\\040", " ");
    if (point === undefined || !real.startsWith(point === "/" ? point : `${point}/`)) continue;
    const isReadOnly = options.split(",").includes("ro");
    if (point.length >= found.point.length) found = { point, isReadOnly };
  }
  return found;
}

/**
 * Checks everything below a service's own directory, where a command run as root may have left files. Returns the
 * number of bytes there.
 */
export async function checkContents(run: DoctorRun, owner: Owner, root: string): Promise<number> {
  run.recordCheck(`owners and modes of the files in ${root}`);
  if (findForeignLink(run, owner, root)) return 0;
  return await asOwner(owner, () => walk(run, owner, root));
}

async function walk(run: DoctorRun, owner: Owner, root: string): Promise<number> {
  const pending = [root];
  let bytes = 0;
  for (const directory of pending) {
    // The service may create and remove files during the walk.
    for (const name of await readdir(directory).catch(() => [])) {
      const path = join(directory, name);
      const found = await lstat(path).catch(() => undefined);
      // Skip lock files: they are world-readable, and the next holder replaces them.
      if (found === undefined || /^(lost\+found|\.?lock\b.*)$/.test(name)) continue;
      bytes += found.size;
      if (found.isDirectory() && pending.length < maxEntries) pending.push(path);
      checkEntry(run, owner, root, path, found);
    }
  }
  return bytes;
}

function checkEntry(run: DoctorRun, owner: Owner, root: string, path: string, found: Stats): void {
  const needed = found.isDirectory() ? 0o700 : 0o600;
  if (owner.uid === 0 || !(found.isDirectory() || found.isFile())) return;
  const subject = `inside ${root}`;
  if (found.uid !== owner.uid) {
    const text = `${path} belongs to uid ${found.uid}, but the service runs as ${owner.name}`;
    if (!run.has("FILE_OWNER", subject))
      run.report("FILE_OWNER", text, chown(owner, root, true), subject);
  } else if ((found.mode & needed) !== needed) {
    const text = `${path} has mode ${(found.mode & 0o777).toString(8)}, so ${owner.name} cannot read and write it`;
    run.report("FILE_MODE", text, `${runAs(owner)}chmod -R u+rwX ${shellQuote(root)}`, subject);
  }
}
