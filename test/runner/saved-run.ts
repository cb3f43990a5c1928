/** @module The files that have passed in an unfinished run, so that the next run can leave them out. */
import { createHash } from "node:crypto";
import { readdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { FileResult } from "./worker.js";

export interface SavedRun {
  readonly sources: string;
  /** Whatever else decides which tests a file runs. */
  readonly settings: string;
  readonly seed: number;
  results: FileResult[];
}

/** Tests also run the manual, the scripts and the packaging, so every file of the project counts. */
export function hashOfSources(): string {
  const hash = createHash("sha256");
  const add = (dir: string): void => {
    for (const entry of readdirSync(dir, { withFileTypes: true })) {
      const path = join(dir, entry.name);
      if (/^(\.(?!ci|github)|(dist|node_modules)$)/.test(path)) continue;
      if (entry.isDirectory()) add(path);
      else if (entry.isFile()) hash.update(`${path}\0`).update(readFileSync(path));
    }
  };
  add(".");
  return hash.digest("hex");
}

/** A missing or damaged file only means that all tests run. */
export function readRun(file: string): SavedRun | undefined {
  try {
    return JSON.parse(readFileSync(file, "utf8")) as SavedRun;
  } catch {
    return undefined;
  }
}

export function saveRun(file: string, run: SavedRun): void {
  writeFileSync(`${file}.new`, JSON.stringify(run));
  renameSync(`${file}.new`, file);
}
