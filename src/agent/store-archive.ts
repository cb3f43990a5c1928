/**
 * @module Packs a stream's folder as the snapshot that `STREAM.RESTORE` takes: a tar archive in Snappy frames, here without
 * compression. No server has to open the store for that, so nothing can change it.
 */
import { createReadStream } from "node:fs";
import { join } from "node:path";
import { filesIn, type StoredFile } from "../deployment/server-store.js";

/** The most that a frame may hold. */
export const frameBytes: number = 1 << 16;
const tarBlock = 512;
const streamIdentifier = Buffer.from("\xff\x06\0\0sNaPpY", "latin1");
const crc32cTable = Int32Array.from({ length: 256 }, (_, byte) => {
  let crc = byte;
  for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0x82f63b78 : 0);
  return crc;
});

export async function* archiveOf(folder: string): AsyncGenerator<Buffer> {
  yield streamIdentifier;
  for (const file of await filesIn(folder)) {
    yield frameOf(tarHeader(file));
    const parts: AsyncIterable<Buffer> = createReadStream(join(folder, file.name), {
      highWaterMark: frameBytes,
    });
    for await (const part of parts) yield frameOf(part);
    if (file.size % tarBlock > 0) yield frameOf(Buffer.alloc(tarBlock - (file.size % tarBlock)));
  }
  yield frameOf(Buffer.alloc(2 * tarBlock));
}

/** The longest name, that of a consumer's file, has 82 of the 100 characters that fit. */
function tarHeader({ name, size }: StoredFile): Buffer {
  const header = Buffer.alloc(tarBlock);
  header.write(name, 0, 100);
  header.write(size.toString(8).padStart(11, "0"), 124);
  // The checksum counts its own field as spaces. Type 0 is a regular file.
  header.write("        0", 148);
  const checksum = header.reduce((sum, byte) => sum + byte, 0);
  header.write(`${checksum.toString(8).padStart(6, "0")}\0`, 148);
  return header;
}

function frameOf(data: Buffer): Buffer {
  let crc = -1;
  for (let at = 0; at < data.length; at++)
    crc = (crc >>> 8) ^ (crc32cTable[(crc ^ (data[at] ?? 0)) & 0xff] ?? 0);
  const header = Buffer.alloc(8);
  // Type 1 is uncompressed data. Its length includes the masked checksum.
  header.writeUInt32LE(1 + (data.length + 4) * 256);
  header.writeUInt32LE((((~crc >>> 15) | (~crc << 17)) + 0xa282ead8) >>> 0, 4);
  return Buffer.concat([header, data]);
}
