/** @module Finds the files whose content a power cut would keep. XFS leaves any other new file empty. */
import { open, readdir, stat, type FileHandle } from "node:fs/promises";
import { join } from "node:path";

/** The names in the directory whose files this process has synced during the action. */
export async function filesSyncedBy(
  directory: string,
  action: () => Promise<void>,
): Promise<string[]> {
  const handle = await open(directory);
  const prototype = Object.getPrototypeOf(handle) as { sync: (this: FileHandle) => Promise<void> };
  await handle.close();
  const { sync } = prototype;
  const inodes = new Set<number>();
  prototype.sync = async function () {
    await sync.call(this);
    inodes.add((await this.stat()).ino);
  };
  await action().finally(() => (prototype.sync = sync));
  const names = [];
  for (const name of await readdir(directory))
    if (inodes.has((await stat(join(directory, name))).ino)) names.push(name);
  return names;
}
