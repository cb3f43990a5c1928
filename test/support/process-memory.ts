/** @module Searches the memory of another process for secrets. */
import { execFileSync } from "node:child_process";
import { closeSync, openSync, readFileSync, readSync } from "node:fs";

/** The allocator overwrites the first 16 bytes of a freed block, so the search is for pieces of this length. */
const pieceLength = 16;
const pageLength = Number(execFileSync("getconf", ["PAGESIZE"], { encoding: "utf8" }));
/** /proc/PID/pagemap has eight bytes for each page. These bits of the last byte mean "present" and "swapped". */
const usedBits = 0xc0;

/** The pieces as they are, reversed as in a BigInt or a BIGNUM, and as hexadecimal text. */
function formsOf(secret: Uint8Array): Buffer[] {
  return [secret.subarray(0, pieceLength), secret.subarray(-pieceLength)].flatMap((piece) => [
    Buffer.from(piece),
    Buffer.from(piece.toReversed()),
    Buffer.from(Buffer.from(piece).toString("hex")),
  ]);
}

export interface Sighting {
  readonly name: string;
  readonly region: string;
  readonly isLocked: boolean;
}

export interface MemoryPart {
  readonly bytes: Buffer;
  /** Its line in /proc/PID/maps. */
  readonly region: string;
  readonly isLocked: boolean;
}

/** One entry for each secret and each part of the memory that contains a piece of it. */
export function findInMemory(
  pid: number,
  secrets: Readonly<Record<string, Uint8Array>>,
): Sighting[] {
  const wanted = Object.entries(secrets).map(([name, secret]) => ({
    name,
    forms: formsOf(secret),
  }));
  const found: Sighting[] = [];
  for (const { bytes, region, isLocked } of readWritableMemory(pid)) {
    for (const { name, forms } of wanted)
      if (forms.some((form) => bytes.includes(form))) found.push({ name, region, isLocked });
  }
  return found;
}

/** How often the bytes are in the writable memory. */
export function countInMemory(pid: number, wanted: Buffer): number {
  let count = 0;
  for (const { bytes } of readWritableMemory(pid)) {
    for (let at = bytes.indexOf(wanted); at >= 0; at = bytes.indexOf(wanted, at + 1)) count++;
  }
  return count;
}

/** Leaves out the pages that the process has never touched, which are most of what Node.js maps. */
export function* readWritableMemory(pid: number): Generator<MemoryPart> {
  const memory = openSync(`/proc/${pid}/mem`, "r");
  const pagemap = openSync(`/proc/${pid}/pagemap`, "r");
  try {
    for (const entry of readFileSync(`/proc/${pid}/smaps`, "utf8").split(/^(?=\w+-\w+ )/m)) {
      const [region, from, to] = /^(\w+)-(\w+) rw.*/.exec(entry) ?? [];
      if (region === undefined) continue;
      const isLocked = /^VmFlags:.* lo /m.test(entry);
      for (const [start, end] of findUsedRanges(pagemap, Number(`0x${from}`), Number(`0x${to}`)))
        yield { bytes: read(memory, start, end - start), region, isLocked };
    }
  } finally {
    closeSync(memory);
    closeSync(pagemap);
  }
}

function* findUsedRanges(pagemap: number, from: number, to: number): Generator<[number, number]> {
  const pages = (to - from) / pageLength;
  const entries = read(pagemap, (8 * from) / pageLength, 8 * pages);
  const isUsed = (page: number): boolean => ((entries[8 * page + 7] ?? 0) & usedBits) !== 0;
  for (let first = 0; first < pages;) {
    let end = first;
    while (isUsed(end)) end++;
    if (end > first) yield [from + first * pageLength, from + end * pageLength];
    first = end + 1;
  }
}

/** Empty if the process has unmapped the range meanwhile. */
function read(file: number, position: number, length: number): Buffer {
  const bytes = Buffer.alloc(length);
  try {
    return bytes.subarray(0, readSync(file, bytes, 0, length, position));
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "EIO") return Buffer.alloc(0);
    throw error;
  }
}
