/** @module What another process has in its memory, for tests that run as root. */
import { closeSync, openSync, readFileSync, readSync } from "node:fs";

/** How often the bytes are there, wherever that process can write. */
export function countInMemory(pid: number, wanted: Buffer): number {
  const memory = openSync(`/proc/${pid}/mem`, "r");
  let count = 0;
  try {
    for (const line of readFileSync(`/proc/${pid}/maps`, "utf8").split("\n")) {
      const [, from = "", to = ""] = /^(\w+)-(\w+) rw/.exec(line) ?? [];
      if (from === "") continue;
      const start = Number.parseInt(from, 16);
      const bytes = Buffer.alloc(Number.parseInt(to, 16) - start);
      // A mapping may go while we read: then nothing is there.
      const size = readUnlessGone(memory, bytes, start);
      for (let at = -1; (at = bytes.subarray(0, size).indexOf(wanted, at + 1)) >= 0;) count++;
    }
  } finally {
    closeSync(memory);
  }
  return count;
}

function readUnlessGone(memory: number, bytes: Buffer, start: number): number {
  try {
    return readSync(memory, bytes, 0, bytes.length, start);
  } catch {
    return 0;
  }
}
