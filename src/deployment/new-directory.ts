/** @module A directory that is filled as a whole, or not at all. */
import { mkdir, readdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { HsmError } from "../errors.js";

/**
 * Makes `dir` and has `fill` write into it. Nothing is left behind when that fails: half a cluster
 * would be taken for a whole one the next time.
 * @throws HsmError `ERR_INVALID_ARGUMENT` when `dir` holds something already
 */
export async function fillDirectory(dir: string, fill: () => Promise<void>): Promise<void> {
  const made = await mkdir(dir, { recursive: true, mode: 0o700 });
  if ((await readdir(dir)).length > 0) {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      `${dir} is not empty: specify a new or empty directory`,
    );
  }
  try {
    await fill();
  } catch (error) {
    for (const entry of await readdir(dir)) await rm(join(dir, entry), { recursive: true });
    if (made !== undefined) await rm(made, { recursive: true });
    throw error;
  }
}
