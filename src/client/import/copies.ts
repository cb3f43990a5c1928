/** @module Searches the directory of a key file for other copies of the private key, in any supported format. */
import { constants } from "node:fs";
import { readdir, realpath } from "node:fs/promises";
import { dirname, join } from "node:path";
import { open } from "../../base/process/files.js";
import { parseKeyFile, type KeyInFile } from "./key-file.js";

const maxBytes = 65_536;
/** Limits the search, because a name server may keep the keys of ten thousand zones in one directory. */
const searchMs = 3000;

/** Returns the file itself first. Skips subdirectories, and files that cannot be read or decrypted. */
export async function copiesOf(
  file: string,
  isSame: (key: KeyInFile) => boolean,
  passphrase: Uint8Array | undefined,
): Promise<string[]> {
  const own = await realpath(file).catch(() => file);
  const directory = dirname(own);
  const copies = [own];
  const untilMs = Date.now() + searchMs;
  const names: string[] = await readdir(directory).catch(() => []);
  for (const name of names.toSorted((one, other) => one.localeCompare(other))) {
    const path = join(directory, name);
    if (path === own || Date.now() > untilMs) continue;
    const bytes = await readSmall(path).catch(() => undefined);
    if (bytes === undefined) continue;
    try {
      const found = parseKeyFile(bytes, passphrase);
      if (found !== undefined && isSame(found)) copies.push(path);
    } catch {
      // The file contains no supported private key.
    } finally {
      bytes.fill(0);
    }
  }
  return copies;
}

async function readSmall(path: string): Promise<Buffer | undefined> {
  // Without O_NONBLOCK, opening a FIFO would wait for a writer.
  const file = await open(path, constants.O_RDONLY | constants.O_NONBLOCK);
  try {
    const stats = await file.stat();
    return stats.isFile() && stats.size <= maxBytes ? await file.readFile() : undefined;
  } finally {
    await file.close();
  }
}
