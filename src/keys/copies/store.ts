/** @module Adds files to a keeper's backup directory. It never replaces or deletes one. */
import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { readCopy } from "../custodians/backup-directory.js";
import { codeOf } from "../../base/errors.js";
import { syncDirectory } from "../../identity/secret-file.js";
import { link, rm, writeFile } from "../../base/process/files.js";

/** The files of one client may take this fraction of the space that is still free, so no client can fill the disk. */
const allowedFraction = 0.25;
const blockBytes = 4096;
/** A disk that damages every new file must not get another one each minute. */
const mostNames = 10;

/** How much of the disk each client's backups take. */
export class Allowances {
  readonly #used = new Map<string, number>();
  #free: number;

  constructor(freeBytes: number) {
    this.#free = freeBytes;
  }

  hasRoom(client: string): boolean {
    return (this.#used.get(client) ?? 0) < allowedFraction * this.#free;
  }

  add(client: string, bytes: number): void {
    this.#free -= this.count(client, bytes);
  }

  /** For a file that is on the disk already. Returns the space that it takes. */
  count(client: string, bytes: number): number {
    const taken = Math.ceil(bytes / blockBytes) * blockBytes;
    this.#used.set(client, (this.#used.get(client) ?? 0) + taken);
    return taken;
  }
}

/** Uses the name that the client gave the file, or a numbered one if a damaged copy has that. @throws what `node:fs` throws */
export async function storeCopy(
  directory: string,
  { keyId, epoch }: { readonly keyId: string; readonly epoch: number },
  bytes: Uint8Array,
): Promise<void> {
  const draft = join(directory, `.${randomBytes(6).toString("hex")}.tmp`);
  try {
    await writeFile(draft, bytes, { flag: "wx", mode: 0o644, flush: true });
    for (let number = 1; ; number++) {
      const path = join(directory, `${keyId}-${epoch}${number > 1 ? `.${number}` : ""}.backup`);
      try {
        await link(draft, path);
        break;
      } catch (error) {
        if (codeOf(error) !== "EEXIST") throw error;
        // Another run may have stored it meanwhile.
        if ((await readCopy(path))?.equals(bytes) === true) break;
        if (number === mostNames) throw error;
      }
    }
  } finally {
    await rm(draft, { force: true });
  }
  await syncDirectory(directory);
}
