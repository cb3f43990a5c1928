/** @module The backups that the releases have stored. Release 0.1.0 had none. */
import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { releasedFolder } from "../released/releases.js";
import { succeed } from "./run.js";

export const archivesWithBackups = ["0.2.0", "0.3.0", "0.4.0", "0.4.0-roster"] as const;

export interface ReleasedBackups {
  readonly directory: string;
  /** The flags of two custodians. */
  readonly custodians: string[][];
  /** The file of a key's public key. */
  readonly pemOf: (label: string) => string;
}

export async function unpackBackups(archive: string, parent: string): Promise<ReleasedBackups> {
  const dir = join(parent, archive);
  await mkdir(dir, { recursive: true });
  const packed = join(releasedFolder, `${archive}.tar.gz`);
  await succeed("tar", ["-C", dir, "--no-same-owner", "-xzf", packed]);
  const hasRoster = archive.endsWith("roster");
  const custodians = ["one", "three"].map((name) => [
    "--key",
    join(dir, `kept/custodians/${name}.custodian.key`),
    "--passphrase-source",
    join(dir, hasRoster ? `kept/${name}.passphrase` : `kept/custodians/${name}.code`),
  ]);
  return {
    directory: join(dir, hasRoster ? "ns-state/backup" : "kept/backup"),
    custodians,
    pemOf: (label) => join(dir, `kept/${label}.pem`),
  };
}
