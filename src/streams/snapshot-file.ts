/** @module The file that holds a snapshot. It is a cache: every failure to read it only costs a full replay. */
import { hash } from "node:crypto";
import { mkdir, rm, stat } from "node:fs/promises";
import { userInfo } from "node:os";
import { basename, dirname, isAbsolute, join } from "node:path";
import { deserialize, serialize } from "node:v8";
import type { Cluster } from "../identity/cluster.js";
import { eraseDrafts, readSecretFile, writeSecretFile } from "../identity/secret-file.js";
import { softwareVersion } from "../package.js";
import { clusterDigest } from "./cluster-digest.js";

/** Increase this with every change to the saved state, or to the rules that produce it. */
const stateVersion = 9;
const maxBytes = 512 << 20;
const digestBytes = 32;

export class SnapshotFile<Content> {
  readonly path: string;
  /** Everything besides the stream on which the state depends. */
  readonly #binding: () => string;
  readonly #cluster: Cluster;
  #roster: Cluster["roster"];

  /** `reader` names the kind of state and its owner. */
  constructor(path: string, cluster: Cluster, reader: string) {
    this.path = path;
    this.#cluster = cluster;
    const versions = [stateVersion, softwareVersion, process.versions.v8];
    this.#binding = () =>
      JSON.stringify([versions, clusterDigest(cluster), cluster.roster?.hash, reader]);
  }

  /** Whether the file was last read or written under an earlier roster, so that the next start would refuse it. */
  get isObsolete(): boolean {
    return this.#roster !== this.#cluster.roster;
  }

  /** Undefined if the file is missing or damaged, was written under another binding, or another user can write it. */
  async read(): Promise<{ content: Content; bytes: number } | undefined> {
    const bytes = await readSecretFile(this.path, maxBytes).catch(() => undefined);
    if (bytes === undefined) return undefined;
    const body = bytes.subarray(digestBytes);
    if (!this.#digestOf(body).equals(bytes.subarray(0, digestBytes))) return undefined;
    this.#roster = this.#cluster.roster;
    return { content: deserialize(body), bytes: body.length };
  }

  /** Copies the content before it returns, so the caller may go on changing it. */
  write(content: Content): { bytes: number; written: Promise<void> } {
    const body = serialize(content);
    this.#roster = this.#cluster.roster;
    return {
      bytes: body.length,
      written: this.#store(Buffer.concat([this.#digestOf(body), body])),
    };
  }

  async remove(): Promise<void> {
    await rm(this.path, { force: true });
  }

  async #store(bytes: Buffer): Promise<void> {
    await mkdir(dirname(this.path), { recursive: true, mode: 0o700 });
    // If another process is writing one of these drafts, that process only loses its snapshot.
    await eraseDrafts(dirname(this.path), basename(this.path));
    await writeSecretFile(this.path, bytes);
  }

  #digestOf(body: Buffer): Buffer {
    return hash("sha256", this.#binding() + hash("sha256", body), "buffer");
  }
}

/**
 * Where a client, operator or auditor keeps a snapshot: in `stateDirectory` if this user owns it, and otherwise in the
 * user's cache directory. So a command that root runs neither trusts nor replaces a service's snapshot.
 */
export async function snapshotPath(
  name: string,
  cluster: Cluster,
  stateDirectory?: string,
): Promise<string | undefined> {
  const stats = stateDirectory && (await stat(stateDirectory).catch(() => undefined));
  if (stats && stats.uid === process.geteuid?.()) return join(stateDirectory, `${name}.snapshot`);
  const cache = cacheDirectory();
  return (
    cache && join(cache, "thsm", `${name}.${hash("sha256", cluster.name).slice(0, 8)}.snapshot`)
  );
}

function cacheDirectory(): string | undefined {
  const given = process.env["XDG_CACHE_HOME"] ?? "";
  if (isAbsolute(given)) return given;
  try {
    return join(userInfo().homedir, ".cache");
  } catch {
    // The user has no entry in the password database, as in many containers.
    return undefined;
  }
}
