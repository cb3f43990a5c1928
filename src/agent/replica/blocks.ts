/**
 * @module Reads THSM_KEY from the block files of a running nats-server. A direct get cannot do that, because any replica
 * may answer it. The format is the same from nats-server 2.9 to 2.15.
 */
import { hash } from "node:crypto";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { setImmediate as nextTurn } from "node:timers/promises";
import { listIfPresent } from "../../identity/secret-file.js";
import { allKeys, streamNames } from "../../streams/wire/subjects.js";
import { checksumOf } from "./checksum.js";

/** Four bytes of length, eight of sequence number, eight of time, and two of subject length. */
const headBytes = 22;
const checksumBytes = 8;
const maxRecordBytes = 1 << 20;
const subjectPrefix = allKeys.slice(0, -1);

interface BlockEntry {
  readonly seq: number;
  /** Of the sequence number, subject, headers and payload. */
  readonly digest: Buffer;
  /** The server's checksum does not cover this field. */
  readonly headerBytes: number;
}

export interface Block {
  /** Those with a correct checksum, also behind a damaged one. */
  readonly entries: readonly BlockEntry[];
  readonly fault: string | undefined;
  /** The highest number in any record. A server that syncs records a lost end as deleted, and never fetches it again. */
  readonly end: number;
}

/** `folder` is that of the stream. */
export function blockPath(folder: string, index: number): string {
  return join(folder, "msgs", `${index}.blk`);
}

/** In ascending order. @throws what reading throws */
export async function blockIndexes(folder: string): Promise<number[]> {
  const names = await listIfPresent(join(folder, "msgs"));
  return names
    .flatMap((name) => (/^\d+\.blk$/.test(name) ? parseInt(name, 10) : []))
    .toSorted((a, b) => a - b);
}

/** @throws what reading throws */
export async function readBlock(folder: string, index: number): Promise<Block> {
  return await parseBlock(await readFile(blockPath(folder, index)), index);
}

/** `bytes` starts with a record, at this `offset` of the file. */
export async function parseBlock(bytes: Buffer, index: number, offset: number = 0): Promise<Block> {
  const key = hash("sha256", `${streamNames.keys}-${index}`, "buffer");
  const entries: BlockEntry[] = [];
  let fault: string | undefined;
  let end = 0;
  for (let [at, count] = [0, 1]; at >= 0 && at < bytes.length; count++) {
    // The agent's heartbeats must continue.
    if (count % 64 === 0) await nextTurn();
    const record = recordIn(bytes.subarray(at), key);
    if (record === undefined) {
      fault ??= `${index}.blk is corrupt at byte ${offset + at}`;
      at = bytes.indexOf(subjectPrefix, at + headBytes + 1) - headBytes;
    } else {
      // The two highest bits of the number mark a deletion or a skipped number.
      if (record.seq > 0 && Number.isSafeInteger(record.seq)) entries.push(record);
      end = Math.max(end, bytes.readUIntLE(at + 4, 6));
      at += record.length;
    }
  }
  return { entries, fault, end };
}

function recordIn(bytes: Buffer, key: Buffer): (BlockEntry & { length: number }) | undefined {
  if (bytes.length < headBytes) return undefined;
  const [length, hasHeaders] = [bytes.readUInt32LE() & 0x7fffffff, bytes.readInt32LE() < 0];
  const subjectEnd = headBytes + bytes.readUInt16LE(20);
  const [start, end] = [subjectEnd + (hasHeaders ? 4 : 0), length - checksumBytes];
  if (start > end || length > Math.min(bytes.length, maxRecordBytes)) return undefined;
  const covered = Buffer.concat([
    bytes.subarray(4, 20),
    bytes.subarray(headBytes, subjectEnd),
    bytes.subarray(start, end),
  ]);
  if (checksumOf(key, covered) !== bytes.readBigUInt64LE(end)) return undefined;
  // The time is no part of an event, but the end of the subject is.
  covered.writeBigUInt64LE(BigInt(subjectEnd), 8);
  return {
    length,
    seq: Number(covered.readBigUInt64LE()),
    digest: hash("sha256", covered, "buffer"),
    headerBytes: hasHeaders ? bytes.readUInt32LE(subjectEnd) : 0,
  };
}
