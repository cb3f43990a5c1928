/** @module What another process has in its memory, for tests that run as root. */
import { closeSync, openSync, readFileSync, readSync } from "node:fs";

/** How often the bytes are there, wherever that process can write. */
export function countInMemory(pid: number, wanted: Buffer): number {
  let count = 0;
  for (const bytes of writableMemory(pid)) {
    for (let at = -1; (at = bytes.indexOf(wanted, at + 1)) >= 0;) count++;
  }
  return count;
}

export function* writableMemory(pid: number): Generator<Buffer> {
  const memory = openSync(`/proc/${pid}/mem`, "r");
  try {
    for (const line of readFileSync(`/proc/${pid}/maps`, "utf8").split("\n")) {
      const [, from = "", to = ""] = /^(\w+)-(\w+) rw/.exec(line) ?? [];
      if (from === "") continue;
      const start = Number.parseInt(from, 16);
      const bytes = Buffer.alloc(Number.parseInt(to, 16) - start);
      // A mapping may go while we read: then nothing is there.
      yield bytes.subarray(0, readUnlessGone(memory, bytes, start));
    }
  } finally {
    closeSync(memory);
  }
}

function readUnlessGone(memory: number, bytes: Buffer, start: number): number {
  try {
    return readSync(memory, bytes, 0, bytes.length, start);
  } catch {
    return 0;
  }
}
