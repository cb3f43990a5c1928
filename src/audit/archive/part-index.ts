/**
 * @module The index of a segment or an import: which entries belong to each request, session and key, and the blocks of the
 * files that have them. The auditor signs it, so nobody else can hide an entry from a question by editing it.
 */
import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import { join } from "node:path";
import type { IdentityKey } from "../../identity/identity-key.js";
import type { Entry } from "../../streams/access/read.js";
import { parseEntry } from "../../streams/files/entry-line.js";
import { linesOf } from "../../streams/files/lines.js";
import { keptStreams, type KeptStream } from "../../streams/wire/subjects.js";
import { readParts, type Admitted } from "../checks/admit.js";
import { openLines, storedFile, type ByteRange } from "../history/ndjson.js";
import { readSigned, writeSigned, type Bookkeeper } from "../history/signed-line.js";
import type { ArchivePart } from "./segment.js";
import { readIn } from "../history/sources.js";

const domain = "thsm/v1 index\0";
/** The header of each gzip member that `writeHistory` writes. A file of release 0.6.0 or earlier has only one. */
const memberHeader = Buffer.from("1f8b0800000000000203", "hex");
/** A row takes about 2 KB until the index is written. Exhausting the heap would lose the audit's outcome. */
const maxRows = 250_000;

/** The name of the entries that every question needs: rosters, reports against nodes, and the like. */
export const always = "*";
/** The name of every key's events, and of the nodes' starts. */
export const overview = "overview";

/** Bytes of a stream's file that can be read without the others. */
export interface Block extends ByteRange {
  readonly stream: KeptStream;
  readonly sha256: string;
}

/** Entries that a question reads together. */
export interface Row {
  /** The ids by which other rows need this one. */
  readonly names: string[];
  readonly needs: string[];
  readonly entries: [block: number, seq: number][];
  /** The following fields are set only for the messages about a request. */
  readonly client?: string | undefined;
  /** The earliest and latest of their times, by any clock. */
  times?: [fromMs: number, toMs: number];
  /** The `tagOf` each recorded signature, without separators. */
  tags?: string;
}

export interface PartIndex {
  readonly manifest: string;
  readonly blocks: readonly Block[];
  readonly rows: readonly Row[];
}

/** A false match only makes a question read more. */
export function tagOf(signature: string): string {
  return signature.slice(0, 6);
}

export function indexFile(archive: string, name: string): string {
  return join(archive, "index", name);
}

/** Undefined unless this auditor has signed an index of this part. */
export async function readIndex(
  archive: string,
  { manifest }: ArchivePart,
  owner: Bookkeeper,
): Promise<PartIndex | undefined> {
  const index = await readSigned<PartIndex>(indexFile(archive, manifest), domain, owner);
  return index?.manifest === manifest ? index : undefined;
}

/** The caller has compared the part with its manifest. */
export async function writeIndex(
  archive: string,
  { directory, manifest }: ArchivePart,
  key: IdentityKey,
): Promise<void> {
  const [blocks, rows] = [[] as Block[], new Map<string, Row>()];
  for (const stream of keptStreams) {
    for (const range of await membersOf(storedFile(directory, stream))) {
      const block = { stream, ...range, sha256: await digestOf(directory, { stream, ...range }) };
      for await (const entry of readBlock(directory, block)) {
        for (const row of rowsOf(stream, entry, rows)) row.entries.push([blocks.length, entry.seq]);
        if (rows.size > maxRows) throw new RangeError("the part is too large for an index");
      }
      blocks.push(block);
    }
  }
  const index: PartIndex = { manifest, blocks, rows: [...rows.values()] };
  await writeSigned(indexFile(archive, manifest), domain, index, key);
}

/** The rows to which an entry belongs, with its ids, times and signatures added. Nothing is verified here. */
export function* rowsOf(stream: KeptStream, entry: Entry, rows: Map<string, Row>): Generator<Row> {
  const rowOf = (names: string[], needs: string[] = [], client?: string): Row => {
    // Entries without a name are read only while they are unsettled, so neighbours can share a row.
    const id =
      names.length === 0
        ? `${stream} ${entry.seq >> 4}`
        : `${names.join()} ${needs.join()} ${client}`;
    return rows.getOrInsert(id, { names, needs, client, entries: [] });
  };
  const parts = readIn(entry, (message) => readParts(stream, message)) ?? [];
  if (parts.length === 0) yield rowOf([]);
  // A request for several keys can only be checked with all of them.
  const rids = parts.flatMap((part) => (part.kind === "request" ? part.body.rid : []));
  if (rids.length > 1) yield rowOf(rids, rids);
  for (const part of parts) {
    const { body = {}, message } = part;
    const { rid, of, session, key, client, time, expires, signatures = [] } = body as Fields;
    const names = namesOf(part);
    if (names !== undefined)
      yield rowOf(
        names,
        names.filter((one) => one !== overview),
      );
    if (rid === undefined) continue;
    const ids = of === undefined ? [rid] : [rid, of];
    const row = rowOf(ids, [...ids, ...[session, key].filter((one) => one !== undefined)], client);
    const times = [message.time, time, expires].flatMap((one) => Date.parse(one ?? "") || []);
    times.push(...(row.times ?? []));
    row.times = [Math.min(...times), Math.max(...times)];
    row.tags = (row.tags ?? "") + signatures.map(tagOf).join("");
    yield row;
  }
}

type Fields = Partial<
  Record<"rid" | "of" | "session" | "key" | "client" | "time" | "expires", string> & {
    signatures: readonly string[];
  }
>;

/** Undefined for a message that is only about a request. Checkpoints and receipts are left to the audit. */
function namesOf({ kind, body }: Admitted): string[] | undefined {
  if (kind === "request" || kind === "share") return undefined;
  if (kind === "key") return [body.key, overview];
  if (kind === "object") return [body.object];
  if (body?.type === "result" || body?.type === "failure") return undefined;
  if (body?.type === "session-opened" || body?.type === "session-closed") return [body.session];
  if (body?.type === "node-started") return [overview];
  return /^(?:checkpoint|archived|ignored)/.test(body?.type ?? "") ? [] : [always];
}

/** Parses only the lines that may be among the `wanted` entries. */
export async function* readBlock(
  directory: string,
  block: Block,
  wanted?: ReadonlySet<number>,
): AsyncGenerator<Entry> {
  const { input } = openLines(directory, block.stream, block);
  try {
    for await (const line of linesOf(input)) {
      const [, seq] = /^\{"seq":(\d+),/.exec(line) ?? [];
      if (seq !== undefined && wanted?.has(Number(seq)) === false) continue;
      const entry = parseEntry(block.stream, line);
      if (wanted?.has(entry.seq) !== false) yield entry;
    }
  } finally {
    input.destroy();
  }
}

/** The SHA-256 of the block's bytes as they are stored. */
export async function digestOf(directory: string, block: Omit<Block, "sha256">): Promise<string> {
  const hash = createHash("sha256");
  for await (const chunk of createReadStream(storedFile(directory, block.stream), block))
    hash.update(chunk);
  return hash.digest("hex");
}

/** A header that only happens to occur in compressed data makes `readBlock` fail, so the part gets no index. */
async function membersOf(file: string): Promise<ByteRange[]> {
  const starts = new Set([0]);
  let [bytes, offset] = [Buffer.alloc(0), 0];
  for await (const chunk of createReadStream(file) as AsyncIterable<Buffer>) {
    const rest = bytes.subarray(-memberHeader.length);
    offset += bytes.length - rest.length;
    bytes = Buffer.concat([rest, chunk]);
    for (let at = -1; (at = bytes.indexOf(memberHeader, at + 1)) >= 0;) starts.add(offset + at);
  }
  return [...starts].map((start, i, all) => {
    const next = all[i + 1];
    return next === undefined ? { start } : { start, end: next - 1 };
  });
}
