/**
 * @module Splits an untrusted file into lines of bounded length. With `node:readline`, an endless line would
 * exhaust memory, and a megabyte of compressed input can expand to a gigabyte.
 */
import { HsmError } from "../../base/errors.js";

/** A message has at most 512 KiB (`settings.ts`), and JSON escaping expands it at most sixfold. */
export const longestLine: number = 4 << 20;
const lineFeed = 0x0a;

/**
 * Yields the lines without their line feeds.
 * @throws HsmError `ERR_INVALID_ARGUMENT` for a line that is too long
 */
export async function* linesOf(input: AsyncIterable<Buffer>): AsyncGenerator<string> {
  let parts: Buffer[] = [];
  let held = 0;
  for await (const chunk of input) {
    let from = 0;
    for (let end = chunk.indexOf(lineFeed); end >= 0; end = chunk.indexOf(lineFeed, from)) {
      if (held === 0) yield chunk.toString("utf8", from, end);
      else yield Buffer.concat([...parts, chunk.subarray(from, end)]).toString("utf8");
      [parts, held, from] = [[], 0, end + 1];
    }
    if (from === chunk.length) continue;
    parts.push(chunk.subarray(from));
    held += chunk.length - from;
    if (held <= longestLine) continue;
    throw new HsmError("ERR_INVALID_ARGUMENT", `a line is longer than ${longestLine} bytes`);
  }
  if (held > 0) yield Buffer.concat(parts).toString("utf8");
}
