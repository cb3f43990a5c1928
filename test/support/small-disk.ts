/**
 * @module A disk that is full when a test wants it to be: a small one of a process's own, in a mount namespace that
 * ends with it. Root, or user namespaces, are needed.
 */
import { chmod, open, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";

/** What to put in front of a command, so that `directory`, which exists, is a disk of so many MiB for it alone. */
export function onSmallDisk(directory: string, mebibytes: number): string[] {
  const user = process.getuid?.() === 0 ? [] : ["--user", "--map-root-user"];
  const mount = `mount -t tmpfs -o size=${mebibytes}m,mode=700 tmpfs "$0" && exec "$@"`;
  return ["unshare", ...user, "--mount", "sh", "-c", mount, directory];
}

/**
 * A program to start in place of nats-server `binary`, as server `index` of a test cluster: its store is on a disk of 32 MiB.
 * @param scripts a folder for it
 */
export async function serverOnSmallDisk(
  scripts: string,
  binary: string,
  index: number,
): Promise<string> {
  const script = join(scripts, "nats-server");
  const launcher = onSmallDisk("$STORE", 32).map((word) => `'${word}'`);
  const text = `#!/bin/sh
STORE="$(dirname "$2")/store-${index}"
mkdir -p "$STORE"
# The agent runs outside the namespace, and would take the empty folder for a damaged store.
ln -sfn "/proc/$$/root$STORE/jetstream" "$STORE/jetstream"
exec ${launcher.join(" ").replace("'$STORE'", '"$STORE"')} '${binary}' "$@"
`;
  await writeFile(script, text);
  await chmod(script, 0o755);
  return script;
}

/** Fills the disk that process `pid` has at `directory`. Returns what makes room again. */
export async function fillDisk(pid: number, directory: string): Promise<() => Promise<void>> {
  const path = join(`/proc/${pid}/root`, directory, "fill");
  const file = await open(path, "w");
  try {
    // Page by page, so that none is left.
    for (let size = 0; size < 1 << 30; size += 4096) await file.write(Buffer.alloc(4096));
    throw new Error(`${directory} is no small disk`);
  } catch (error) {
    if (!(error instanceof Error && "code" in error && error.code === "ENOSPC")) throw error;
  } finally {
    await file.close();
  }
  return () => rm(path);
}
