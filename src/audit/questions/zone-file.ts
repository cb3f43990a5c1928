/** @module Reads the records of a zone file as a stream, so the file may have any size. */
import { createReadStream } from "node:fs";
import { zoneRecords, type ZoneRecord } from "../../dns/master-file.js";
import { TransferWatch } from "../../dns/zone-transfer.js";
import { HsmError, wrapError } from "../../base/errors.js";
import { linesOf } from "../../streams/files/lines.js";

/** `onComment` gets each line that is a comment, before the next record. @throws HsmError `ERR_INVALID_ARGUMENT` */
export async function* readZone(
  file: string,
  onComment?: (line: string) => void,
): AsyncGenerator<ZoneRecord> {
  const input = createReadStream(file);
  const transfer = new TransferWatch();
  try {
    for await (const record of zoneRecords(textLines(linesOf(input), transfer, onComment))) {
      transfer.seeRecord(record.type);
      yield record;
    }
    transfer.end();
  } catch (cause) {
    throw wrapError("ERR_INVALID_ARGUMENT", `cannot read ${file}`, cause);
  } finally {
    input.destroy();
  }
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` for a file that is not UTF-8 text */
async function* textLines(
  lines: AsyncIterable<string>,
  transfer: TransferWatch,
  onComment?: (line: string) => void,
): AsyncGenerator<string> {
  let isFirst = true;
  for await (const written of lines) {
    if (written.includes("\u0000")) {
      const text =
        "it is not a UTF-8 text file; to convert BIND's raw format, run named-compilezone -f raw -F text; to convert UTF-16, run iconv -f UTF-16 -t UTF-8";
      throw new HsmError("ERR_INVALID_ARGUMENT", text);
    }
    const line = isFirst ? written.replace(/^\uFEFF/, "") : written;
    isFirst = false;
    transfer.seeLine(line);
    if (line.startsWith(";")) onComment?.(line);
    yield line;
  }
}
