/**
 * @module Reads an export: `bounds.json`, and one `<stream>.ndjson` or `.ndjson.gz` per stream, with one {seq,
 * time, subject, payload, signature} per line. An audit trusts an export no more than it trusts a server.
 */
import { createReadStream, existsSync, statSync } from "node:fs";
import { join } from "node:path";
import { pipeline, type Readable } from "node:stream";
import { createGunzip } from "node:zlib";
import { HsmError, wrapError } from "../../base/errors.js";
import { parseEntry } from "../../streams/files/entry-line.js";
import type { Entry } from "../../streams/access/read.js";
import type { KeptStream } from "../../streams/wire/subjects.js";
import { parseJson, validated } from "../../base/validation/validate.js";
import { linesOf } from "../../streams/files/lines.js";
import { readSmallFile } from "../../base/util/small-file.js";
import { IsArray, IsInt, IsObject, IsOptional, Min } from "../../base/validation/validators.js";
import { EvictedRange, type Eviction } from "./evictions.js";
import { byStream, type HistoryBounds, type HistorySource } from "./sources.js";

class Bounds {
  @IsInt() @Min(1) readonly first!: number;
  @IsInt() @Min(0) readonly settled!: number;
  @IsInt() @Min(0) readonly last!: number;
}

class BoundsFile {
  @IsObject() readonly THSM_KEY!: object;
  @IsObject() readonly THSM_REQ!: object;
  @IsObject() readonly THSM_SHARE!: object;
  @IsObject() readonly THSM_AUDIT!: object;
  /** Present only after an eviction. */
  @IsOptional() @IsArray() @IsArray({ each: true }) readonly evictions?: unknown[][];
}

export type StoredBounds = HistoryBounds & { readonly evictions?: readonly Eviction[] };

/** The history that `writeHistory` left in `directory`. */
export function exportedHistory(directory: string): HistorySource {
  let found: StoredBounds | undefined;
  return {
    bounds: async () => (found ??= await readBounds(join(directory, "bounds.json"))),
    evictions: () => found?.evictions ?? [],
    entries: (stream, from) => readEntries(stream, directory, from),
  };
}

async function* readEntries(
  stream: KeptStream,
  directory: string,
  from = 1,
): AsyncGenerator<Entry> {
  const { file, input } = openLines(directory, stream);
  let number = 0;
  try {
    for await (const line of linesOf(input)) {
      number += 1;
      const entry = parseEntry(stream, line, `line ${number}`);
      if (entry.seq >= from) yield entry;
    }
  } catch (cause) {
    throw unreadable(file, cause);
  } finally {
    input.destroy();
  }
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` */
export async function readBounds(file: string): Promise<StoredBounds> {
  try {
    const plain = parseJson(await readExported(file));
    const streams = validated(BoundsFile, plain, "ERR_INVALID_ARGUMENT");
    const of = (stream: KeptStream): Bounds =>
      validated(Bounds, streams[stream], "ERR_INVALID_ARGUMENT");
    const evictions = streams.evictions?.map((ranges) =>
      ranges.map((one) => validated(EvictedRange, one, "ERR_INVALID_ARGUMENT")),
    );
    return { ...byStream(of), ...(evictions && { evictions }) };
  } catch (cause) {
    throw unreadable(file, cause);
  }
}

/** The path of a stream's uncompressed file. */
export function fileOf(directory: string, stream: KeptStream): string {
  return join(directory, `${stream}.ndjson`);
}

/** The path of a stream's file, compressed or not. @throws HsmError `ERR_INVALID_ARGUMENT` */
export function storedFile(directory: string, stream: KeptStream): string {
  const plain = fileOf(directory, stream);
  return requireFile(existsSync(plain) || !existsSync(`${plain}.gz`) ? plain : `${plain}.gz`);
}

/** Both ends are included. Without `end`, it reaches to the end of the file. */
export interface ByteRange {
  readonly start: number;
  readonly end?: number;
}

/** Opens a stream's file, or some of its gzip members. A missing file fails when it is read. */
export function openLines(
  directory: string,
  stream: KeptStream,
  range?: ByteRange,
): { readonly file: string; readonly input: Readable } {
  const file = storedFile(directory, stream);
  const input = createReadStream(file, range);
  if (!file.endsWith(".gz")) return { file, input };
  const unpacked = createGunzip();
  // The pipeline forwards errors to the reader, and closes both streams with it.
  pipeline(input, unpacked, () => undefined);
  return { file, input: unpacked };
}

/** A small file of an export. @throws HsmError `ERR_INVALID_ARGUMENT`, and what `node:fs` throws */
export async function readExported(file: string): Promise<Buffer> {
  return await readSmallFile(requireFile(file));
}

/** The directory is untrusted, and reading a named pipe would block indefinitely. */
export function requireFile(path: string): string {
  if (statSync(path, { throwIfNoEntry: false })?.isFile() !== false) return path;
  throw new HsmError("ERR_INVALID_ARGUMENT", `${path} is not a regular file`);
}

export function unreadable(file: string, cause: unknown): HsmError {
  return wrapError("ERR_INVALID_ARGUMENT", `cannot read ${file}`, cause);
}
