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

/** The files and all that they import, each with its text. */
function* withImports(files: readonly string[]): Generator<[file: string, text: string]> {
  const all = new Set(files);
  for (const file of all) {
    // Everything imports this file, which reads only the version.
    if (!existsSync(file) || file === "dist/src/base/package.js") continue;
    const text = readFileSync(file, "utf8");
    yield [file, text];
    for (const [, path] of text.matchAll(/(?:from |import[ (])"(\.[^"]+)"/g))
      all.add(join(dirname(file), path!));
  }
}

/** Whether the files, or anything that they import, name a path in the bundles or the man pages. */
export function usesPrograms(files: readonly string[]): boolean {
  for (const [file, text] of withImports(files)) {
    if (/(dist|\.\.)\/((test-)?programs|share|node-inputs\.json)["/`]|"programs"/.test(text))
      return true;
    // A script that a test starts can use anything.
    if (!file.startsWith("dist/src/") && text.includes('"node:child_process"')) return true;
  }
  return false;
}

/** Whether the file can do more in a higher tier without reporting a skipped test, as the simulator does. */
export function readsTier(file: string): boolean {
  for (const [one, text] of withImports([file]))
    if (!one.endsWith("/needs.js") && /^import \{[^}]*\btier\b/m.test(text)) return true;
  return false;
}
