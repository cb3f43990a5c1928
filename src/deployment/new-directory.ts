/** @module Fills a new directory completely or not at all. */
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { HsmError } from "../base/errors.js";
import { mkdir, rm } from "../base/process/files.js";

/**
 * Creates `dir` and runs `fill`. On failure it removes what was written, so that a partial cluster is not later
 * mistaken for a complete one.
 * @throws HsmError `ERR_INVALID_ARGUMENT` if `dir` is not empty
 */
export async function fillDirectory<T>(dir: string, fill: () => Promise<T>): Promise<T> {
  const created = await mkdir(dir, { recursive: true, mode: 0o700 });
  if ((await readdir(dir)).length > 0) {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      `${dir} is not empty: specify a new or empty directory`,
    );
  }
  try {
    return await fill();
  } catch (error) {
    for (const entry of await readdir(dir)) await rm(join(dir, entry), { recursive: true });
    if (created !== undefined) await rm(created, { recursive: true });
    throw error;
  }
}
