/**
 * @module Stores the hash of each message of THSM_REQ in a fixed-size record with a checksum, indexed by
 * sequence number. A record torn by a crash is ignored: the node reads its request again.
 */
import { constants } from "node:fs";
import { open, type FileHandle } from "node:fs/promises";
import { dirname } from "node:path";
import type { HsmError } from "../../base/errors.js";
import { syncDirectory } from "../../identity/secret-file.js";
import { sha256 } from "../../base/util/sha256.js";
import { GroupCommit } from "./group-commit.js";
import { writeAll } from "./write-all.js";

const hashLength = 32;
const recordLength = 2 * hashLength;
const domain = "thsm/v1 leaf\0";
/**
 * One sync covers all records of this period, which leaves the disk free for the journal. No answer waits
 * for it.
 */
const defaultGatherMs = 250;
const recordsAtOnce = 4096;

/** The message hash at a sequence number, in lower-case hex, or "" for a malformed entry. */
export interface Leaf {
  readonly seq: number;
  readonly hash: string;
}

export interface LeafFileOptions {
  readonly path: string;
  /** How long to collect records for one sync. */
  readonly gatherMs?: number | undefined;
  /** Called once if a write fails. The file's contents are then unknown, and the process must exit. */
  readonly onFailure: (error: HsmError) => void;
}

export class LeafFile {
  readonly #file: FileHandle;
  readonly #commits: GroupCommit<Leaf, void>;

  private constructor(
    file: FileHandle,
    { onFailure, gatherMs = defaultGatherMs }: LeafFileOptions,
  ) {
    this.#file = file;
    this.#commits = new GroupCommit({
      what: "the file of request hashes",
      gatherMs,
      write: (leaves) => this.#write(leaves),
      onFailure,
    });
  }

  static async open(options: LeafFileOptions): Promise<LeafFile> {
    const { path } = options;
    const file = await open(path, constants.O_RDWR | constants.O_CREAT, 0o600);
    await syncDirectory(dirname(path));
    return new LeafFile(file, options);
  }

  /** Resolves when the leaf is on disk. @throws HsmError `ERR_JOURNAL`, `ERR_ABORTED` after `close` */
  write(leaf: Leaf): Promise<void> {
    return this.#commits.add(leaf);
  }

  /** Undefined for what was never written. */
  async read(seq: number): Promise<Leaf | undefined> {
    const { buffer, bytesRead } = await this.#file.read(
      Buffer.alloc(recordLength),
      0,
      recordLength,
      locate(seq),
    );
    return bytesRead === recordLength ? decodeLeaf(seq, buffer) : undefined;
  }

  /** The last `count` records, in order. */
  async *newest(count: number): AsyncGenerator<Leaf> {
    const { size } = await this.#file.stat();
    yield* this.since(Math.max(1, Math.floor(size / recordLength) - count + 1));
  }

  /** Everything from `from` on, in order. It reads no further block once that would start after `until()`. */
  async *since(from: number, until: () => number = () => Infinity): AsyncGenerator<Leaf> {
    const length = recordsAtOnce * recordLength;
    for (let seq = from; seq <= until(); seq += recordsAtOnce) {
      const { buffer, bytesRead } = await this.#file.read(
        Buffer.alloc(length),
        0,
        length,
        locate(seq),
      );
      for (let at = 0; at + recordLength <= bytesRead; at += recordLength) {
        const leaf = decodeLeaf(seq + at / recordLength, buffer.subarray(at, at + recordLength));
        if (leaf !== undefined) yield leaf;
      }
      if (bytesRead < length) return;
    }
  }

  async close(): Promise<void> {
    await this.#commits.close();
    await this.#file.close();
  }

  async #write(leaves: readonly Leaf[]): Promise<void[]> {
    for (const run of groupRuns(leaves)) {
      await writeAll(this.#file, Buffer.concat(run.map(encodeLeaf)), locate(run[0]?.seq ?? 1));
    }
    await this.#file.datasync();
    return leaves.map(() => undefined);
  }
}

function locate(seq: number): number {
  return (seq - 1) * recordLength;
}

function encodeLeaf({ seq, hash }: Leaf): Buffer {
  const bytes = Buffer.from(hash.padEnd(2 * hashLength, "0"), "hex");
  return Buffer.concat([bytes, checksum(seq, bytes)]);
}

function decodeLeaf(seq: number, record: Buffer): Leaf | undefined {
  const bytes = record.subarray(0, hashLength);
  if (!checksum(seq, bytes).equals(record.subarray(hashLength))) return undefined;
  const hash = bytes.toString("hex");
  return { seq, hash: /^0+$/.test(hash) ? "" : hash };
}

function checksum(seq: number, bytes: Uint8Array): Buffer {
  return sha256(Buffer.from(`${domain}${seq}\0`), bytes);
}

/** Groups the leaves into runs of consecutive sequence numbers, so that each run takes one write. */
function groupRuns(leaves: readonly Leaf[]): Leaf[][] {
  const runs: Leaf[][] = [];
  for (const leaf of leaves.toSorted((one, other) => one.seq - other.seq)) {
    const run = runs.at(-1);
    if (run?.at(-1)?.seq === leaf.seq - 1) run.push(leaf);
    else runs.push([leaf]);
  }
  return runs;
}
