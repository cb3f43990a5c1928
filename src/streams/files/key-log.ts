/** @module The file in which a node keeps the signed messages of THSM_KEY, in the line format of an export. */
import { createReadStream } from "node:fs";
import { stat } from "node:fs/promises";
import { text } from "node:stream/consumers";
import { HsmError, unlessRefused } from "../../base/errors.js";
import { parseEntry } from "./entry-line.js";
import type { StoredMessage } from "../wire/envelope.js";
import { linesOf } from "./lines.js";
import { streamNames } from "../wire/subjects.js";

const closeBytes = 1 << 18;
const longestSearchBytes = 1 << 21;

/** In a node's data directory. */
export const keyLogName: string = `${streamNames.keys}.ndjson`;

/**
 * The messages of a key log in order from byte `start` on, not verified. Yields undefined for a torn or damaged line.
 * @throws HsmError `ERR_INVALID_ARGUMENT`, and what `node:fs` throws
 */
export async function* readKeyLog(
  path: string,
  start: number = 0,
): AsyncGenerator<StoredMessage | undefined> {
  if (!(await stat(path)).isFile()) {
    throw new HsmError("ERR_INVALID_ARGUMENT", `${path} is not a regular file`);
  }
  for await (const line of linesOf(createReadStream(path, { start }))) {
    if (line !== "") yield messageIn(line);
  }
}

/** A place shortly before the message with this number, if the numbers in the file ascend. @throws as `readKeyLog` */
export async function offsetBefore(path: string, seq: number): Promise<number> {
  let [low, high] = [0, (await stat(path)).size];
  while (high - low > closeBytes) {
    const middle = Math.floor((low + high) / 2);
    let found: StoredMessage | undefined;
    for await (found of readKeyLog(path, middle)) if (found !== undefined) break;
    [low, high] = found !== undefined && found.seq < seq ? [middle, high] : [low, middle];
  }
  return low;
}

/** The message whose line ends just before byte `end`. Undefined if there is none, or it is very long. @throws what `node:fs` throws */
export async function lastBefore(path: string, end: number): Promise<StoredMessage | undefined> {
  const start = Math.max(0, end - longestSearchBytes);
  const stats = await stat(path);
  if (end < 1 || !stats.isFile() || stats.size < end) return undefined;
  const lines = (await text(createReadStream(path, { start, end: end - 1 }))).split("\n");
  return lines.at(-1) === "" ? messageIn(lines.at(-2) ?? "") : undefined;
}

function messageIn(line: string): StoredMessage | undefined {
  const entry = unlessRefused(() => parseEntry(streamNames.keys, line));
  return entry !== undefined && "message" in entry ? entry.message : undefined;
}
