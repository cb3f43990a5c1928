/** @module The file that holds a snapshot. It is a cache: every failure to read it only costs a full replay. */
import { createHash, hash } from "node:crypto";
import { stat } from "node:fs/promises";
import { userInfo } from "node:os";
import { basename, dirname, isAbsolute, join } from "node:path";
import type { Cluster } from "../../identity/cluster.js";
import { eraseDrafts, readSecretFile, writeSecretFile } from "../../identity/secret-file.js";
import { mkdir, rm } from "../../base/process/files.js";
import { clusterDigest } from "../wire/cluster-digest.js";
import { decodeSnapshot, encodeSnapshot } from "./snapshot-format.js";

/** Increase this only to discard all snapshots, with their tombstones. @see stateVersion */
const fileVersion = 1;
/** In a node's data directory. */
export const nodeSnapshotName = "keys.snapshot";
const maxBytes = 2 ** 31 - 1;
const digestBytes = 32;

export class SnapshotFile<Content> {
  readonly path: string;
  readonly #cluster: Cluster;
  readonly #reader: string;
  #roster: Cluster["roster"];

  /** `reader` names the kind of state and its owner. */
  constructor(path: string, cluster: Cluster, reader: string) {
    this.path = path;
    this.#cluster = cluster;
    this.#reader = reader;
  }

  /** Whether the file was last read or written under an earlier roster, so that the next start may refuse it. */
  get isObsolete(): boolean {
    return this.#roster !== this.#cluster.roster;
  }

  /** When it was last written. 0 if it is missing. */
  async writtenMs(): Promise<number> {
    return (await stat(this.path).catch(() => undefined))?.mtimeMs ?? 0;
  }

  /** Undefined if the file is missing or damaged, was written under another binding, or another user can write it. */
  async read(): Promise<{ content: Content; bytes: number } | undefined> {
    const bytes = await readSecretFile(this.path, maxBytes).catch(() => undefined);
    if (bytes === undefined) return undefined;
    const [body, { rosters, roster: newest }] = [bytes.subarray(0, -digestBytes), this.#cluster];
    const bodyHash = hash("sha256", body);
    // A roster that was approved on the stream is among the later events. One that was made by hand changes how earlier ones count.
    const since = Math.max(
      0,
      rosters.findLastIndex(({ change }) => change?.byHand === true),
    );
    const candidates = newest === undefined ? [undefined] : rosters.slice(since);
    const at = candidates.findIndex((one) =>
      this.#digestOf(bodyHash, one).equals(bytes.subarray(-digestBytes)),
    );
    if (at < 0) return undefined;
    this.#roster = candidates[at];
    try {
      return { content: decodeSnapshot(body), bytes: body.length };
    } catch {
      // Node.js reads what its earlier versions wrote, but not what later ones did.
      return undefined;
    }
  }

  /** The caller may go on changing the content, except for its byte arrays. */
  write(content: Content): { bytes: number; written: Promise<void> } {
    const [{ bytes, pieces }, { roster }] = [encodeSnapshot(content), this.#cluster];
    this.#roster = roster;
    return { bytes, written: this.#store(this.#withDigest(pieces, roster)) };
  }

  *#withDigest(pieces: Iterable<Buffer>, roster: Cluster["roster"]): Iterable<Buffer> {
    const bodyHash = createHash("sha256");
    for (const piece of pieces) {
      bodyHash.update(piece);
      yield piece;
    }
    yield this.#digestOf(bodyHash.digest("hex"), roster);
  }

  async remove(): Promise<void> {
    await rm(this.path, { force: true });
  }

  async #store(bytes: Iterable<Buffer>): Promise<void> {
    await mkdir(dirname(this.path), { recursive: true, mode: 0o700 });
    // If another process is writing one of these drafts, that process only loses its snapshot.
    await eraseDrafts(dirname(this.path), basename(this.path));
    await writeSecretFile(this.path, bytes);
  }

  /** Also covers the members, on which the state depends. */
  #digestOf(bodyHash: string, roster: Cluster["roster"]): Buffer {
    const members = membersOf(this.#cluster, roster);
    return hash("sha256", JSON.stringify([fileVersion, members, this.#reader, bodyHash]), "buffer");
  }
}

/** Identifies the members by which key events are judged. */
export function membersOf(cluster: Cluster, roster: Cluster["roster"] = cluster.roster): string {
  return roster?.hash ?? clusterDigest(cluster);
}

export function nodeSnapshotFile<Content>(
  dataDir: string,
  cluster: Cluster,
  node: string,
): SnapshotFile<Content> {
  return new SnapshotFile(join(dataDir, nodeSnapshotName), cluster, `node ${node}`);
}

/** The snapshot that a client's daemon and commands share. @see snapshotPath */
export async function clientSnapshotFile<Content>(
  name: string,
  cluster: Cluster,
  stateDirectory?: string,
): Promise<SnapshotFile<Content> | undefined> {
  const path = await snapshotPath(`keys.${name}`, cluster, stateDirectory);
  return path === undefined ? undefined : new SnapshotFile(path, cluster, "client");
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
