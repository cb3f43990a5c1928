/** @module Searches the memory of a child process for secrets. */
import { closeSync, openSync, readFileSync, readSync } from "node:fs";

const chunkLength = 1 << 24;
/** The allocator overwrites the first 16 bytes of a freed block, so the search is for pieces of this length. */
const pieceLength = 16;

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

/** One entry for each secret and each writable region that contains a piece of it. */
export function findInMemory(
  pid: number,
  secrets: Readonly<Record<string, Uint8Array>>,
): Sighting[] {
  const memory = openSync(`/proc/${pid}/mem`, "r");
  const chunk = Buffer.alloc(chunkLength + 2 * pieceLength);
  const found: Sighting[] = [];
  for (const entry of readFileSync(`/proc/${pid}/smaps`, "utf8").split(/^(?=\w+-\w+ )/m)) {
    const [region, from, to] = /^(\w+)-(\w+) rw.*/.exec(entry) ?? [];
    if (region === undefined || /^Rss: +0 kB[^]*^Swap: +0 kB/m.test(entry)) continue;
    const [isLocked, end] = [/^VmFlags:.* lo /m.test(entry), BigInt(`0x${to}`)];
    for (let at = BigInt(`0x${from}`); at < end; at += BigInt(chunkLength)) {
      const part = read(memory, chunk.subarray(0, Number(end - at)), at);
      for (const [name, secret] of Object.entries(secrets)) {
        if (formsOf(secret).some((form) => part.includes(form)))
          found.push({ name, region, isLocked });
      }
    }
  }
  closeSync(memory);
  return found;
}

/** Empty if the process has unmapped the region meanwhile. */
function read(memory: number, into: Buffer, at: bigint): Buffer {
  try {
    return into.subarray(0, readSync(memory, into, 0, into.length, at));
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "EIO") return Buffer.alloc(0);
    throw error;
  }
}
