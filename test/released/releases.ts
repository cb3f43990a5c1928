/** @module The releases, and what each of them stored. */
import { mkdir, readdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { packageFolder } from "../../src/base/package.js";
import { reservePort } from "../support/ports.js";
import { succeed } from "../support/run.js";

/** Each has stored a development cluster. */
export const releases: readonly string[] = [
  "0.1.0",
  "0.2.0",
  "0.3.0",
  "0.4.0",
  "0.5.0",
  "0.6.0",
  "0.7.0",
];
/** These have also stored a production cluster, `RELEASE-roster`. So are `0.6.0-no-roster` and `0.6.0-no-keys`. */
export const releasesWithRoster: readonly string[] = releases.slice(releases.indexOf("0.3.0"));
/** These archives have a state file beside each key's backups. */
export const archivesWithStateFiles: readonly string[] = ["0.5.0", "0.5.0-roster"];
export const releasedFolder: string = join(packageFolder, "test/released");

/** Rolling upgrades start from this release. `bin/setup --with-released` builds it. */
export const previous = { version: "0.7.0", commit: "76d645e" } as const;
export const previousBuild: string = join(packageFolder, ".tools/released", previous.commit);

/** The gate opens the stored production clusters of these releases, and `test:all` opens all. */
export const releasesInGate: readonly string[] = ["0.4.0", previous.version];

/** Unpacks an archive, and moves its cluster to `dir` and to a free port. `clusterFile` has the original port. */
export async function unpack(archive: string, dir: string, clusterFile: string): Promise<void> {
  await mkdir(dir, { recursive: true });
  const packed = join(releasedFolder, `${archive}.tar.gz`);
  await succeed("tar", ["-C", dir, "--no-same-owner", "-xzf", packed]);
  const settings = await readFile(join(dir, clusterFile), "utf8");
  const [oldPort = ""] = /(?<=127\.0\.0\.1:)\d+/.exec(settings) ?? [];
  const port = String(await reservePort());
  for (const entry of await readdir(dir, { recursive: true, withFileTypes: true })) {
    // A sealed secret names the command that unseals it.
    if (!entry.isFile() || !/\.(toml|conf|json|bundle)$|^secret$/.test(entry.name)) continue;
    const file = join(entry.parentPath, entry.name);
    const text = await readFile(file, "latin1");
    const moved = text
      .replaceAll("@DIR@", dir)
      .replaceAll(new RegExp(`(?<=127\\.0\\.0\\.1:|port[" ]?[:=] )${oldPort}\\b`, "g"), port);
    if (moved !== text) await writeFile(file, moved, "latin1");
  }
}
