/**
 * @module Exports an audit log to a directory, and imports it. `bounds.json` is written first and fixes the
 * range; `manifest.json` is written last and marks the export as complete. An interrupted export resumes, and
 * the same log always gives the same bytes.
 */
import { createHash, hash } from "node:crypto";
import { createReadStream, existsSync } from "node:fs";
import { join } from "node:path";
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { promisify } from "node:util";
import { gzip } from "node:zlib";
import { wrapError, hasCode, HsmError } from "../../base/errors.js";
import { writeFileDurably } from "../../identity/secret-file.js";
import { parseJson, validated } from "../../base/validation/validate.js";
import type { Entry } from "../../streams/access/read.js";
import { formatEntry, parseEntry } from "../../streams/files/entry-line.js";
import { longestLine } from "../../streams/files/lines.js";
import { createWriteStream, mkdir, rename, rm, truncate } from "../../base/process/files.js";
import {
  exportedHistory,
  fileOf,
  openLines,
  readBounds,
  readExported,
  unreadable,
} from "./ndjson.js";
import { evictionsAfter } from "./evictions.js";
import { totalEntries, byStream, type Damage, type HistorySource } from "./sources.js";
import type { VerifyProgress } from "../checks/audit-items.js";
import { keptStreams, type KeptStream } from "../../streams/wire/subjects.js";
import { Equals, IsInt, IsObject, Matches, Min } from "../../base/validation/validators.js";

const memberBytes = 1 << 20;
const pack = (bytes: Buffer): Promise<Buffer> => promisify(gzip)(bytes, { level: 9 });

/** The manifest's entry for one stream. */
class StreamDigest {
  @IsInt() @Min(0) readonly entries!: number;
  /** Of the uncompressed file. */
  @Matches(/^[0-9a-f]{64}$/) readonly sha256!: string;
}

class ManifestFile {
  @Equals(1) readonly version!: 1;
  @IsObject() readonly streams!: Partial<Record<KeptStream, object>>;
}

export type Manifest = Readonly<Record<KeptStream, StreamDigest>>;

export interface ExportOptions {
  /** Compress the files with gzip. */
  readonly compress?: boolean;
  readonly onProgress?: (progress: VerifyProgress) => void;
}

/**
 * Exports an audit log to `directory`, creating it if needed. A resumed export keeps its original bounds.
 * @throws HsmError `ERR_INVALID_ARGUMENT` if the directory has a complete export, `ERR_AUDIT_MISMATCH` if it
 * has a partial export of another log
 */
export async function writeHistory(
  source: HistorySource,
  directory: string,
  { compress = false, onProgress }: ExportOptions = {},
): Promise<void> {
  await mkdir(directory, { recursive: true });
  if (existsSync(manifestOf(directory))) {
    const text = `${directory} already contains a complete export: specify another directory`;
    throw new HsmError("ERR_INVALID_ARGUMENT", text);
  }
  const boundsFile = join(directory, "bounds.json");
  const writeBounds = (found: object): Promise<void> =>
    writeFileDurably(boundsFile, `${JSON.stringify(found, omitOvertaken, 2)}\n`);
  const current = await source.bounds();
  if (!existsSync(boundsFile)) await writeBounds(current);
  const bounds = await readBounds(boundsFile);
  const total = totalEntries(bounds);
  let before = 0;
  for (const stream of keptStreams) {
    const { last } = bounds[stream];
    const done = before;
    await writeStream({ source, directory, stream, last, compress }, (seq) =>
      onProgress?.({ done: done + seq, total }),
    );
    before += last;
  }
  // The streams may have evicted more entries meanwhile.
  const evictions = evictionsAfter(undefined, source.evictions?.());
  if (evictions.length > 0) await writeBounds({ ...bounds, evictions });
  await writeManifest(directory);
}

/** A later reader of the export was not overtaken. */
function omitOvertaken(name: string, value: unknown): unknown {
  return name === "overtakenFrom" ? undefined : value;
}

/**
 * Verifies an export and copies it, uncompressed, to `target`.
 * @throws HsmError `ERR_AUDIT_MISMATCH` if a file does not match the manifest, `ERR_INVALID_ARGUMENT` for an
 * incomplete or unreadable export
 */
export async function importHistory(directory: string, target: string): Promise<Manifest> {
  const manifest = await readManifest(directory);
  await mkdir(target, { recursive: true });
  if (existsSync(manifestOf(target))) {
    const text = `${target} already contains an audit log: specify another directory`;
    throw new HsmError("ERR_INVALID_ARGUMENT", text);
  }
  for (const stream of keptStreams) {
    const part = partOf(target, stream);
    try {
      const lines = verifiedLines(directory, stream, manifest[stream]);
      await pipeline(lines, createWriteStream(part, { flush: true }));
    } catch (error) {
      await rm(part, { force: true });
      throw error;
    }
    await rename(part, fileOf(target, stream));
  }
  await writeFileDurably(
    join(target, "bounds.json"),
    await readExported(join(directory, "bounds.json")),
  );
  await writeFileDurably(manifestOf(target), await readExported(manifestOf(directory)));
  return manifest;
}

/**
 * Opens an export so that an audit also checks it against its manifest. No member signs sequence numbers or
 * storage times, so only the manifest protects them.
 */
export function checkedExport(directory: string): HistorySource {
  return { ...exportedHistory(directory), damage: () => damageOf(directory) };
}

async function damageOf(directory: string): Promise<Damage[]> {
  // An incomplete export has no manifest.
  if (!existsSync(manifestOf(directory))) return [];
  const manifest = await readManifest(directory);
  const found: Damage[] = [];
  for (const stream of keptStreams) {
    try {
      for await (const _ of verifiedLines(directory, stream, manifest[stream]));
    } catch (error) {
      if (!hasCode(error, "ERR_AUDIT_MISMATCH")) throw error;
      found.push({ stream, text: error.message });
    }
  }
  return found;
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` */
export async function readManifest(directory: string): Promise<Manifest> {
  const file = manifestOf(directory);
  try {
    const plain = parseJson(await readExported(file));
    const { streams } = validated(ManifestFile, plain, "ERR_INVALID_ARGUMENT");
    return byStream((stream) => validated(StreamDigest, streams[stream], "ERR_INVALID_ARGUMENT"));
  } catch (cause) {
    throw wrapError(
      "ERR_INVALID_ARGUMENT",
      `${file} is not the manifest of a complete export`,
      cause,
    );
  }
}

/**
 * SHA-256 of the manifest, which identifies the whole export.
 * @throws HsmError `ERR_AUDIT_MISMATCH` if the files do not match the manifest
 */
export async function manifestDigest(directory: string): Promise<string> {
  const manifest = await readManifest(directory);
  for (const stream of keptStreams) {
    for await (const _ of verifiedLines(directory, stream, manifest[stream]));
  }
  return hash("sha256", await readExported(manifestOf(directory)), "hex");
}

interface StreamJob {
  readonly source: HistorySource;
  readonly directory: string;
  readonly stream: KeptStream;
  readonly last: number;
  readonly compress: boolean;
}

async function writeStream(job: StreamJob, onSeq: (seq: number) => void): Promise<void> {
  const { directory, stream, compress } = job;
  const plain = fileOf(directory, stream);
  if (existsSync(plain) || existsSync(`${plain}.gz`)) return;
  const part = partOf(directory, stream);
  const from = await resumePoint(part, job);
  const lines = Readable.from(linesFrom(job, from, onSeq));
  await pipeline(lines, createWriteStream(part, { flags: "a", flush: true }));
  if (!compress) {
    await rename(part, plain);
    return;
  }
  const packed = `${plain}.gz.part`;
  const out = createWriteStream(packed, { flush: true });
  await pipeline(createReadStream(part, { highWaterMark: memberBytes }), inMembers, out);
  await rename(packed, `${plain}.gz`);
  await rm(part);
}

/** Compresses whole lines into separate gzip members, so that a reader with an index can unpack only some. */
async function* inMembers(chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  let rest = Buffer.alloc(0);
  for await (const chunk of chunks) {
    const end = rest.lastIndexOf(0x0a) + 1;
    if (end > 0) yield await pack(rest.subarray(0, end));
    rest = Buffer.concat([rest.subarray(end), chunk]);
  }
  yield await pack(rest);
}

async function* linesFrom(
  { source, stream, last }: StreamJob,
  from: number,
  onSeq: (seq: number) => void,
): AsyncGenerator<string> {
  for await (const entry of source.entries(stream, from)) {
    if (entry.seq > last) return;
    onSeq(entry.seq);
    yield formatEntry(entry);
  }
}

/** Truncates a partial last line, and returns the sequence number to resume from. */
async function resumePoint(part: string, { source, stream }: StreamJob): Promise<number> {
  if (!existsSync(part)) return 1;
  const { end, line } = await lastLine(part);
  await truncate(part, end);
  if (line === undefined) return 1;
  const { seq } = parseEntry(stream, line);
  const again = await firstOf(source.entries(stream, seq));
  if (again === undefined || formatEntry(again) !== `${line}\n`) {
    const text = `${part} was started from a different audit log: entry ${seq} of ${stream} differs; export to another directory`;
    throw new HsmError("ERR_AUDIT_MISMATCH", text);
  }
  return seq + 1;
}

/** The last complete line of a file, and the offset of its end. */
async function lastLine(file: string): Promise<{ end: number; line: string | undefined }> {
  let at = 0;
  let end = 0;
  let rest = "";
  let line: string | undefined;
  for await (const chunk of createReadStream(file, "utf8") as AsyncIterable<string>) {
    const lines = (rest + chunk).split("\n");
    rest = lines.pop() ?? "";
    line = lines.at(-1) ?? line;
    at += Buffer.byteLength(chunk);
    end = at - Buffer.byteLength(rest);
  }
  return { end, line };
}

async function firstOf(entries: AsyncIterable<Entry>): Promise<Entry | undefined> {
  for await (const entry of entries) return entry;
  return undefined;
}

async function writeManifest(directory: string): Promise<void> {
  const streams: Partial<Record<KeptStream, StreamDigest>> = {};
  for (const stream of keptStreams) {
    const tally = new LineDigest();
    for await (const chunk of openLines(directory, stream).input) tally.add(chunk);
    streams[stream] = tally.digest();
  }
  const text = JSON.stringify({ version: 1, streams }, undefined, 2);
  await writeFileDurably(manifestOf(directory), `${text}\n`);
}

/**
 * Yields a stream's uncompressed file, and stops once it exceeds the manifest: a gzip file could expand
 * without limit.
 */
async function* verifiedLines(
  directory: string,
  stream: KeptStream,
  { entries, sha256 }: StreamDigest,
): AsyncGenerator<Buffer> {
  const { file, input } = openLines(directory, stream);
  const tally = new LineDigest();
  try {
    for await (const chunk of input as AsyncIterable<Buffer>) {
      tally.add(chunk);
      if (tally.entries > entries || tally.begun > longestLine) {
        const text = `${file} does not match its manifest: it has more than ${entries} entries, or an overlong line`;
        throw new HsmError("ERR_AUDIT_MISMATCH", text);
      }
      yield chunk;
    }
  } catch (cause) {
    throw cause instanceof HsmError ? cause : unreadable(file, cause);
  } finally {
    input.destroy();
  }
  const found = tally.digest();
  if (found.sha256 === sha256 && found.entries === entries) return;
  const text = `${file} does not match its manifest: expected ${entries} entries with digest ${sha256}, found ${found.entries} with digest ${found.sha256}`;
  throw new HsmError("ERR_AUDIT_MISMATCH", text);
}

/** Counts and hashes the lines of a file. */
class LineDigest {
  readonly #hash = createHash("sha256");
  entries = 0;
  /** The length of the current, unfinished line. */
  begun = 0;

  add(chunk: Buffer): void {
    this.#hash.update(chunk);
    let from = 0;
    for (let end = chunk.indexOf(0x0a); end >= 0; end = chunk.indexOf(0x0a, from)) {
      this.entries++;
      this.begun = 0;
      from = end + 1;
    }
    this.begun += chunk.length - from;
  }

  digest(): StreamDigest {
    return { entries: this.entries, sha256: this.#hash.digest("hex") };
  }
}

function manifestOf(directory: string): string {
  return join(directory, "manifest.json");
}

function partOf(directory: string, stream: KeptStream): string {
  return `${fileOf(directory, stream)}.part`;
}
