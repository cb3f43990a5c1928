/** @module The accidents that can happen to a file, and the kinds of files that a host has. */
import { existsSync, readdirSync } from "node:fs";
import { cp, readFile, rm, truncate } from "node:fs/promises";
import { join, relative } from "node:path";
import { succeed } from "../../support/run.js";

export const accidents = ["emptied", "cut short", "deleted", "reverted", "unwritable"] as const;
export type Accident = (typeof accidents)[number];

/** The files in a host's folder, by their paths with the variable parts replaced. NATS looks after its own store. */
export function filesByKind(folder: string): Map<string, string[]> {
  const kinds = new Map<string, string[]>();
  for (const entry of readdirSync(folder, { recursive: true, withFileTypes: true })) {
    const path = relative(folder, join(entry.parentPath, entry.name));
    if (!entry.isFile() || /^store\/|\/replaced-|\.tmp$/.test(path)) continue;
    const kind = path
      .replace(/[0-9a-f]{32}(-[0-9a-f]{64})?\.share/, "KEY.share")
      .replaceAll(/[0-9a-f]{12,}/g, "ID")
      .replaceAll(/\bn\d\b/g, "NODE")
      .replaceAll(/\d+/g, "N");
    kinds.set(kind, [...(kinds.get(kind) ?? []), path]);
  }
  return kinds;
}

/** `older` is the same file in an earlier copy, which may not exist. Returns what makes the file writable again. */
export async function inflict(
  accident: Accident,
  path: string,
  older: string,
): Promise<() => Promise<void>> {
  if (accident === "unwritable") {
    // Root ignores modes.
    const [program, on, off] =
      process.geteuid?.() === 0 ? ["chattr", "+i", "-i"] : ["chmod", "u-w", "u+w"];
    await succeed(program, [on, path]);
    return async () => void (existsSync(path) && (await succeed(program, [off, path])));
  }
  if (accident === "emptied") await truncate(path, 0);
  // A journal ends with reserved space.
  else if (accident === "cut short")
    await truncate(path, (await readFile(path, "latin1")).trimEnd().length >> 1);
  else await rm(path, { recursive: true });
  if (accident === "reverted" && existsSync(older)) await cp(older, path, { recursive: true });
  return () => Promise.resolve();
}
