/**
 * @module The lines of a file that anybody may have written. One without an end must not fill the memory, as it would
 * with `node:readline`: a packed megabyte unpacks to a thousand.
 */
import { HsmError } from "../errors.js";

/** A message has at most 512 KiB (nats-config), of which JSON makes at most six times as many. */
export const longestLine: number = 4 << 20;
const lineFeed = 0x0a;

/** Without their line feeds. @throws HsmError `ERR_INVALID_ARGUMENT` for a line that is too long */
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
