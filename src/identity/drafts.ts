/** @module Marks a temporary file with its writer, so that a later process can tell a leftover from a write in progress. */
import { randomBytes } from "node:crypto";
import { readFileSync, statSync } from "node:fs";
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { codeOf } from "../base/errors.js";
import { unlink } from "../base/process/files.js";

/** A lock is a hard link to its draft, so `eraseDrafts` must not find and overwrite that. */
const lockPrefix = ".lock-";
let namespace: string | undefined;

/** A process id means nothing in another container. */
function ownNamespace(): string {
  try {
    return (namespace ??= hex(statSync("/proc/self/ns/pid").ino));
  } catch {
    return (namespace = hex(0));
  }
}

function hex(number: number): string {
  return (number >>> 0).toString(16).padStart(8, "0");
}

/** Hex digits for the name of a new temporary file. */
export function draftTag(): string {
  return `${ownNamespace()}${hex(process.pid)}${randomBytes(6).toString("hex")}`;
}

/** Whether the process that made this tag has ended. False if that is unknown. */
export function isOrphaned(tag: string): boolean {
  if (!/^[0-9a-f]{28}$/.test(tag) || !tag.startsWith(ownNamespace())) return false;
  const pid = parseInt(tag.slice(8, 16), 16);
  try {
    process.kill(pid, 0);
    // The parent may have been killed too, and a container may have no process that collects zombies.
    return /\) Z [^)]*$/.test(readFileSync(`/proc/${pid}/stat`, "latin1"));
  } catch (error) {
    return codeOf(error) === "ESRCH";
  }
}

export function nameLockDraft(directory: string): string {
  return join(directory, lockPrefix + draftTag());
}

/** Never fails. */
export async function removeOrphanedLockDrafts(directory: string): Promise<void> {
  for (const name of await readdir(directory).catch(() => []))
    if (name.startsWith(lockPrefix) && isOrphaned(name.slice(lockPrefix.length)))
      await unlink(join(directory, name)).catch(() => undefined);
}
