/**
 * Prints a CycloneDX bill of materials: node packaging/sbom.js TARBALL DEB…
 * It unpacks the files, and runs the Node.js in them. The lockfile would be the wrong source: the programs contain only
 * some of its packages, and it lists neither Node.js nor nats-server.
 */
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";

/** Entries of `process.versions` that are not libraries. */
const notLibraries = new Set(["node", "modules", "napi", "cldr", "tz", "unicode"]);

const output = (program, ...words) => execFileSync(program, words, { encoding: "utf8" }).trim();
const licensed = (expression) => expression && [{ expression }];

function hashesOf(file) {
  const content = createHash("sha256").update(readFileSync(file)).digest("hex");
  return [{ alg: "SHA-256", content }];
}

function library(kind, name, version) {
  const purl = `pkg:${kind}/${name.replace("@", "%40")}@${encodeURIComponent(version)}`;
  return { type: "library", name, version, purl };
}

function npmPackages(list) {
  return JSON.parse(readFileSync(list, "utf8")).map(({ name, version, license }) => ({
    ...library("npm", name, version),
    licenses: licensed(license),
  }));
}

function nodeJs(program) {
  const versions = JSON.parse(output(program, "-p", "JSON.stringify(process.versions)"));
  return {
    ...library("generic", "node", versions.node),
    type: "application",
    cpe: `cpe:2.3:a:nodejs:node.js:${versions.node}:*:*:*:*:*:*:*`,
    licenses: licensed("MIT"),
    hashes: hashesOf(program),
    components: Object.entries(versions)
      .filter(([name, version]) => version !== "" && !notLibraries.has(name))
      .map(([name, version]) => library("generic", name, version)),
  };
}

function natsServer(program) {
  const text = output("go", "version", "-m", program);
  const [server, ...modules] = [...text.matchAll(/^\t(?:mod|dep)\t(\S+)\t(\S+)/gm)].map(
    ([, name, version]) => library("golang", name, version),
  );
  return {
    ...server,
    type: "application",
    licenses: licensed("Apache-2.0"),
    hashes: hashesOf(program),
    components: [library("golang", "stdlib", /: go(\S+)/.exec(text)[1]), ...modules],
  };
}

/** Returns the package's version, and the directory of its programs, to which the paths of `readers` are relative. */
function unpack(file, dir) {
  if (file.endsWith(".deb")) {
    output("dpkg-deb", "--extract", file, dir);
    const version = output("dpkg-deb", "--field", file, "Version");
    return { version, root: join(dir, "usr/lib/threshold-hsm") };
  }
  const root = join(dir, "usr/lib/threshold-hsm");
  mkdirSync(root, { recursive: true });
  output("tar", "-xzf", file, "-C", root, "--strip-components=1", "package/dist/programs");
  return { version: readFileSync(join(root, "dist/programs/VERSION"), "utf8").trim(), root };
}

const readers = {
  "dist/programs/BUNDLED.json": npmPackages,
  "../../share/doc/threshold-hsm/html/assets/BUNDLED.json": npmPackages,
  "bin/node": nodeJs,
  "bin/nats-server": natsServer,
};

function describe(file) {
  const dir = mkdtempSync(join(tmpdir(), "thsm-sbom-"));
  try {
    const { version, root } = unpack(file, dir);
    const components = Object.entries(readers).flatMap(([path, read]) =>
      existsSync(join(root, path)) ? read(join(root, path)) : [],
    );
    return { type: "file", name: basename(file), version, hashes: hashesOf(file), components };
  } finally {
    rmSync(dir, { recursive: true, force: true });
  }
}

const components = process.argv.slice(2).map(describe);
const component = {
  type: "application",
  name: "threshold-hsm",
  version: components[0].version,
  licenses: licensed("Apache-2.0"),
};
const head = { bomFormat: "CycloneDX", specVersion: "1.6", version: 1 };
console.log(JSON.stringify({ ...head, metadata: { component }, components }, undefined, 2));
