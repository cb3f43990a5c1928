/** @module Finds out which backups a directory holds, by reading and hashing its files. */
import { constants, lstatSync, type Stats } from "node:fs";
import { join } from "node:path";
import { setImmediate as nextTurn } from "node:timers/promises";
import { listIfPresent, writeFileDurably } from "../../identity/secret-file.js";
import { open } from "../../base/process/files.js";
import { dayMs } from "../../base/util/durations.js";
import { normalizedText, readOpenFile } from "../../base/util/small-file.js";
import { backupHash } from "./backup.js";
import { readKeyIdFromPath, readKeyState, stateFileOf } from "./key-state.js";
import { maxBytes } from "./saved-file.js";

/** Up to this many files are read every time. For more, a cache in the directory has the hashes. */
const mostUncached = 100;
const cacheName = ".hashes";
const maxCacheBytes = 256 << 20;
const cacheLine = /^([0-9a-f]{64}) (\d{1,13}) (\S+) (true|false) (.+)$/gm;
/** A disk can damage a file without changing its times, so each is read again after a day, but only this many at once. */
const mostReadAgain = 500;

export interface BackupCopy {
  readonly name: string;
  /** The hash of the content, whether or not that is a backup. */
  readonly hash: string;
  readonly bytes: number;
  readonly changedMs: number;
  /** By the state file beside it, the key is destroyed or has a newer backup. Such files grow in number for ever. */
  readonly isObsolete: boolean;
}

export interface Listing {
  /** The newest first. */
  readonly copies: readonly BackupCopy[];
  /** False if the signal has fired before all files were read. */
  readonly isComplete: boolean;
}

interface Reading {
  readonly hash: string;
  readonly atMs: number;
  /** Changes with the file, and with its key's state file. */
  readonly stamp: string;
  readonly isObsolete: boolean;
}

/** Lists the regular files `*.backup` that can be read. A missing directory has none. @throws what `readdir` throws */
export async function listBackups(directory: string, signal?: AbortSignal): Promise<Listing> {
  const entries = await listIfPresent(directory);
  const names = entries.filter((name) => name.endsWith(".backup") && !name.includes("\n"));
  const cacheFile = names.length > mostUncached ? join(directory, cacheName) : undefined;
  const cache = await readCache(cacheFile);
  const [copies, lines]: [BackupCopy[], string[]] = [[], []];
  let isComplete = true;
  let hasNews = false;
  let readAgain = 0;
  for (const [i, name] of names.entries()) {
    // The daemon signs meanwhile.
    if (i % 256 === 255) await nextTurn();
    const stats = lstatSync(join(directory, name), { throwIfNoEntry: false });
    if (stats?.isFile() !== true) continue;
    const stateFile = stateFileOf(directory, readKeyIdFromPath(name));
    const state = lstatSync(stateFile, { throwIfNoEntry: false });
    const stamp = `${formatStamp(stats)}:${state ? formatStamp(state) : ""}`;
    let reading = cache.get(name);
    if (reading?.stamp !== stamp) reading = undefined;
    const isDue =
      reading === undefined ||
      (Math.abs(Date.now() - reading.atMs) > dayMs && readAgain++ < mostReadAgain);
    if (isDue && signal?.aborted !== true) {
      const bytes = await readCopy(join(directory, name));
      const hash = bytes ? backupHash(bytes) : "";
      const isObsolete = state?.isFile() === true && (await isReplaced(hash, stateFile));
      reading = bytes && { hash, atMs: Date.now(), stamp, isObsolete };
      hasNews ||= reading !== undefined || cache.has(name);
    } else if (reading === undefined) isComplete = false;
    if (reading === undefined) continue;
    const { hash, atMs, isObsolete } = reading;
    copies.push({ name, hash, bytes: stats.size, changedMs: stats.mtimeMs, isObsolete });
    lines.push(`${hash} ${atMs} ${stamp} ${isObsolete} ${name}\n`);
  }
  // Without the cache, the next listing only takes longer.
  if (cacheFile !== undefined && hasNews)
    await writeFileDurably(cacheFile, lines.join(""), 0o644).catch(() => undefined);
  return { copies: copies.toSorted((a, b) => b.changedMs - a.changedMs), isComplete };
}

/** A backup that the state file does not list may be newer than that file. */
async function isReplaced(hash: string, stateFile: string): Promise<boolean> {
  const { state, backups = [] } = (await readKeyState(stateFile).catch(() => undefined)) ?? {};
  return (state === "destroyed" ? backups : backups.slice(0, -1)).includes(hash);
}

/** The file as thsm wrote it: see `readSavedFile`. Undefined unless it is a regular file that can be read. */
export async function readCopy(path: string): Promise<Buffer | undefined> {
  const bytes = await readRegularFile(path, maxBytes.backup);
  return bytes && Buffer.from(normalizedText(bytes));
}

async function readRegularFile(path: string, most: number): Promise<Buffer | undefined> {
  const { O_NOFOLLOW, O_NONBLOCK, O_RDONLY } = constants;
  try {
    const file = await open(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK);
    try {
      return (await file.stat()).isFile() ? await readOpenFile(file, path, most) : undefined;
    } finally {
      await file.close();
    }
  } catch {
    return undefined;
  }
}

function formatStamp({ ino, size, ctimeMs }: Stats): string {
  return `${ino}:${size}:${ctimeMs}`;
}

async function readCache(path: string | undefined): Promise<Map<string, Reading>> {
  const bytes = path === undefined ? undefined : await readRegularFile(path, maxCacheBytes);
  const lines = (bytes?.toString() ?? "").matchAll(cacheLine);
  return new Map(
    Array.from(lines, ([, hash = "", atMs, stamp = "", isObsolete, name = ""]) => [
      name,
      { hash, atMs: Number(atMs), stamp, isObsolete: isObsolete === "true" },
    ]),
  );
}
