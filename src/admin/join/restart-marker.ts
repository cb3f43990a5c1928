/** @module The file by which a repeated `thsm join` knows that the services still await their restart. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { bundleName } from "../../deployment/bundle.js";
import { readIfPresent, writeFileDurably } from "../../identity/secret-file.js";

const first = "first";

export function markerIn(dir: string): string {
  return join(dir, "join.restart");
}

export function writeMarker(dir: string, isFirst: boolean): Promise<void> {
  return writeFileDurably(markerIn(dir), isFirst ? first : "", 0o644);
}

/** Whether a first installation was interrupted. It may have written cluster.toml, but not the bundle's copy. */
export async function isFirstUnfinished(dir: string): Promise<boolean> {
  return String(await readIfPresent(markerIn(dir))) === first && !existsSync(join(dir, bundleName));
}
