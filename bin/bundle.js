/**
 * Bundles tsc's output into one file per program, including the code that it uses from packages, because
 * loading hundreds of files dominated the start-up time. All bundles share one folder, because worker threads
 * and child processes are located relative to the file that starts them. The library is bundled in the same way.
 */
import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { copyFile, mkdir, readdir, readFile, writeFile } from "node:fs/promises";
import { build } from "esbuild";

const outdir = "dist/programs";
const files = {
  thsm: "dist/src/cli/main.js",
  "thsm-node": "dist/src/node/main.js",
  "thsm-pkcs11d": "dist/src/pkcs11-bridge/main.js",
  "thsm-agent": "dist/src/agent/main.js",
  "signing-worker": "dist/src/node/vault/signing-worker.js",
  "arithmetic-worker": "dist/src/audit/checks/arithmetic-worker.js",
  "dealer-child": "dist/src/client/dealer/dealer-child.js",
  "diagnosis-child": "dist/src/health/jobs/diagnosis-child.js",
  // piscina's thread entry point, which loads our workers. piscina requires this name.
  worker: "node_modules/piscina/dist/worker.js",
};
/** The exports of package.json. They are built together, so that they share classes such as `HsmError`. */
const library = {
  library: "dist/src/index.js",
  "library-admin": "dist/src/admin.js",
  "library-audit": "dist/src/audit.js",
};

// The tests start these dozens of times. They are not in the package, whose build compiles no tests.
const testOutdir = "dist/test-programs";
const testFiles = {
  "fake-daemon": "dist/test/pkcs11-bridge/fake-daemon.js",
  "signing-process": "dist/test/system/audit/signing-process.js",
  dealer: "dist/test/system/adversary/dealer.js",
};
const programs = [
  ...Object.entries(files).map(([name, file]) => ({ entries: { [name]: file }, folder: outdir })),
  { entries: library, folder: outdir },
  ...Object.entries(testFiles)
    .filter(([, file]) => existsSync(file))
    .map(([name, file]) => ({ entries: { [name]: file }, folder: testOutdir })),
];
const folders = [...new Set(programs.map(({ folder }) => folder))];

// For `npm run coverage`, because esbuild's source maps omit where a class ends. bin/setup bundles again.
if (process.argv[2] === "--unbundled") {
  for (const { entries, folder } of programs) {
    await mkdir(folder, { recursive: true });
    for (const [name, file] of Object.entries(entries))
      await writeFile(`${folder}/${name}.js`, `export * from "../../${file}";\n`);
  }
  process.exit();
}

/** Each program is built separately, because shared chunks would contain code that only one of them uses. */
const built = await Promise.all(
  programs.map(({ entries, folder }) =>
    build({
      entryPoints: entries,
      outdir: folder,
      bundle: true,
      format: "esm",
      platform: "node",
      target: "node26",
      // Dynamic imports stay in separate files.
      splitting: true,
      // Prefer a package's ES modules, which allow tree shaking.
      mainFields: ["module", "main"],
      // An optional native dependency of piscina that we do not use.
      external: ["@napi-rs/nice"],
      // CommonJS packages expect `require` and `__dirname`.
      banner: {
        js: 'import { createRequire } from "node:module"; const require = createRequire(import.meta.url);',
      },
      define: { __dirname: "import.meta.dirname" },
      // keepNames would set the name of every closure on creation, which costs 5 % of a node's start-up time.
      keepNames: false,
      sourcemap: true,
      sourcesContent: false,
      metafile: true,
      logLevel: "warning",
    }),
  ),
);
execFileSync("bin/version", ["--write"]);
for (const folder of folders) {
  await copyFile("dist/src/base/native/kernel.node", `${folder}/kernel.node`);
  // Only 64-bit platforms build this one.
  const elliptic = "dist/src/base/native/elliptic.node";
  if (existsSync(elliptic)) await copyFile(elliptic, `${folder}/elliptic.node`);
}
// Native libsodium for the most common platforms. Others use OpenSSL and `bigint`.
const native = "node_modules/sodium-native";
for (const machine of ["linux-x64", "linux-arm64"]) {
  for (const folder of ["dist/src/base/native", ...folders]) {
    const file = `${folder}/sodium-${machine}.node`;
    await copyFile(`${native}/prebuilds/${machine}/sodium-native.node`, file);
  }
}

/** The files that contribute code to these programs. */
const inputsOf = (names) =>
  built
    .filter((_, i) => names.some((name) => name in programs[i].entries))
    .flatMap(({ metafile }) => Object.values(metafile.outputs))
    .flatMap(({ inputs }) => Object.entries(inputs))
    .flatMap(([file, { bytesInOutput }]) => (bytesInOutput > 0 ? file : []));
// A test compares this list with docs/security/audit-scope.md.
await writeFile(
  "dist/node-inputs.json",
  JSON.stringify(inputsOf(["thsm-node", "signing-worker", "worker"])),
);

// The last node_modules counts, because a package can have its own copy of another.
const used = inputsOf(Object.keys({ ...files, ...library })).flatMap(
  (file) => /^.*node_modules\/(?:@[^/]+\/)?[^/]+/.exec(file) ?? [],
);
const packages = await Promise.all(
  [...new Set([...used, native])].toSorted().map(async (folder) => {
    const { name, version, license } = JSON.parse(await readFile(`${folder}/package.json`, "utf8"));
    const file = (await readdir(folder)).find((entry) => /^licen[cs]e/i.test(entry));
    if (file === undefined) throw new Error(`${folder} has no license`);
    return { name, version, license, text: await readFile(`${folder}/${file}`, "utf8") };
  }),
);
const licenses = packages.map(
  ({ name, version, text }) => `${name} ${version}\n\n${text.trim()}\n`,
);
await writeFile(`${outdir}/LICENSES`, licenses.join(`\n${"-".repeat(100)}\n\n`));
// For packaging/sbom.js.
await writeFile(`${outdir}/BUNDLED.json`, JSON.stringify(packages, ["name", "version", "license"]));
