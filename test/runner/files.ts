/** @module Finds test files. The runner works with the compiled files, and people name the sources. */
import { existsSync, readdirSync, readFileSync, statSync } from "node:fs";
import { dirname, join, relative } from "node:path";

export function sourceOf(file: string): string {
  return file.replace(/^dist\/(.*)\.js$/, "$1.ts");
}

/** The compiled test files for a file or folder, in `test/` or in `dist/test/`. Empty if there is no such path. */
export function testFilesAt(path: string): string[] {
  const compiled = relative(".", path)
    .replace(/^test\b/, "dist/test")
    .replace(/\.ts$/, ".js");
  if (!existsSync(compiled)) return [];
  const files = statSync(compiled).isDirectory()
    ? readdirSync(compiled, { recursive: true, encoding: "utf8" }).map((one) => join(compiled, one))
    : [compiled];
  return files.filter((one) => /\.test\.m?js$/.test(one)).toSorted();
}

/** Whether the files, or anything that they import, name a path in the bundles or the man pages. */
export function usesPrograms(files: readonly string[]): boolean {
  const all = new Set(files);
  for (const file of all) {
    // Everything imports this file, which reads only the version.
    if (!existsSync(file) || file === "dist/src/package.js") continue;
    const text = readFileSync(file, "utf8");
    const isTest = !file.startsWith("dist/src/");
    if (/(dist|\.\.)\/((test-)?programs|share|node-inputs\.json)["/`]|"programs"/.test(text))
      return true;
    // A script that a test starts can use anything.
    if (isTest && text.includes('"node:child_process"')) return true;
    for (const [, path] of text.matchAll(/(?:from |import[ (])"(\.[^"]+)"/g))
      all.add(join(dirname(file), path!));
  }
  return false;
}
