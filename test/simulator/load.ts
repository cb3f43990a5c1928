/**
 * @module Loads the simulator with a changed copy of the product, so that dist/ stays as it is. Only a change of the source
 * can replace a function of an ES module. A bundle starts faster than hundreds of files that pass through loader hooks.
 */
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, relative } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { build, stop, type Plugin } from "esbuild";
import { pureFunctions, withMemos } from "./memo.js";
import { mutated, type Edit } from "./mutations.js";

const pathOf = (file: string): string => fileURLToPath(new URL(file, import.meta.url));
const historyCheck = "node/storage/history-check.js";
/** These find files relative to their own. */
const located = ["base/package.js", "base/native/[^/]+"];

export async function loadSimulator(
  edits: readonly Edit[],
  hasStacks: boolean,
): Promise<{ readonly main: () => Promise<void> }> {
  const folder = mkdtempSync(join(tmpdir(), "thsm-simulator-"));
  const outfile = join(folder, "seeds.mjs");
  try {
    await build({
      entryPoints: [pathOf("seeds.js")],
      outfile,
      bundle: true,
      format: "esm",
      platform: "node",
      mainFields: ["module", "main"],
      external: ["@napi-rs/nice"],
      // CommonJS packages expect `require`.
      banner: {
        js: 'import { createRequire } from "node:module"; const require = createRequire(import.meta.url);',
      },
      sourcemap: hasStacks,
      logLevel: "error",
      plugins: [changes(edits)],
    });
    await stop();
    process.setSourceMapsEnabled(hasStacks);
    return await import(pathToFileURL(outfile).href);
  } finally {
    rmSync(folder, { recursive: true });
  }
}

function changes(edits: readonly Edit[]): Plugin {
  const files = [
    historyCheck,
    ...located,
    ...Object.keys(pureFunctions),
    ...edits.map(([file]) => file),
  ];
  const filter = new RegExp(`/dist/src/(${files.join("|")})$`);
  return {
    name: "changes",
    setup: (bundler) =>
      bundler.onLoad({ filter }, ({ path }) => ({ contents: sourceOf(path, edits) })),
  };
}

function sourceOf(path: string, edits: readonly Edit[]): string {
  const file = relative(pathOf("../../src"), path);
  const source = edits
    .filter(([edited]) => edited === file)
    .reduce(mutated, readFileSync(path, "utf8"))
    .replaceAll("import.meta.url", JSON.stringify(pathToFileURL(path)))
    .replaceAll("import.meta.dirname", JSON.stringify(dirname(path)));
  return file === historyCheck ? withTwoWrites(source) : withMemos(file, source, pathOf("memo.js"));
}

/**
 * Saves the file `seen` in two writes, and without a random name. Seeds count writes and random bytes, so those that
 * have found defects depend on this. It is harsher than the product: a power cut may bring back the earlier file.
 */
function withTwoWrites(source: string): string {
  const writes =
    'await files.writeFile(path + ".tmp", text); await files.rename(path + ".tmp", path);';
  const changed = source.replace("await writeFileDurably(path, text, 0o600);", writes);
  if (changed === source)
    throw new Error("history-check.ts saves its file in another way: update load.ts");
  return `${changed}\nimport files from "node:fs/promises";`;
}
