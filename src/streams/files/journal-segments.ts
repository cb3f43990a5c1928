/**
 * @module A node's journal files, `<first n>.ndjson`, with one message per line. Each message carries its number n
 * and the previous message's hash, which covers that message's payload, subject and signature.
 */
import { join } from "node:path";
import { HsmError } from "../../base/errors.js";
import { listIfPresent } from "../../identity/secret-file.js";
import { open } from "../../base/process/files.js";
import { assembleMessage, chainStart, type SignedMessage } from "../wire/envelope.js";
import { streamNames, type StreamName } from "../wire/subjects.js";

/** One message that this node has signed. */
export interface JournalEntry {
  readonly n: number;
  readonly prev: string;
  /** The node's own clock, RFC 3339. */
  readonly time: string;
  readonly message: SignedMessage;
}

/** The location of a line in the journal's files. */
export interface JournalLocation {
  readonly path: string;
  readonly offset: number;
  readonly length: number;
}

/** An entry that is on disk. */
export interface WrittenEntry extends JournalEntry {
  readonly place: JournalLocation;
}

export interface Segment {
  readonly first: number;
  readonly path: string;
}

const segmentName = /^(\d{15})\.ndjson$/;

export function segmentPath(directory: string, first: number): string {
  return join(directory, `${String(first).padStart(15, "0")}.ndjson`);
}

/** Oldest first; none when there is no such directory yet. */
export async function listSegments(directory: string): Promise<Segment[]> {
  return (await listIfPresent(directory))
    .filter((name) => segmentName.test(name))
    .toSorted()
    .map((name) => ({ first: Number.parseInt(name, 10), path: join(directory, name) }));
}

/** Starts the name of a folder with consecutive files that an archive lacks. */
export const unconfirmedPrefix = "unconfirmed-";

/** The journal's folders of unconfirmed files, and then the journal itself. */
export async function journalParts(directory: string): Promise<string[]> {
  const names = (await listIfPresent(directory)).filter((name) =>
    name.startsWith(unconfirmedPrefix),
  );
  const parts = [];
  // A crash may have left a folder empty.
  for (const folder of names.toSorted().map((name) => join(directory, name)))
    if ((await listSegments(folder)).length > 0) parts.push(folder);
  return [...parts, directory];
}

export function formatLine({ stream, subject, payload, signature }: SignedMessage): string {
  const text = Buffer.from(payload).toString("utf8");
  return `${JSON.stringify({ stream, subject, payload: text, signature })}\n`;
}

/** The common prefix of the lines of a stream's messages. */
export function beginningOf(stream: StreamName): string {
  return JSON.stringify({ stream }).slice(0, -1);
}

/** @throws HsmError `ERR_JOURNAL` */
export function parseLine(line: string, where: string): JournalEntry {
  try {
    const { stream, subject, payload, signature } = strings(JSON.parse(line));
    const known = Object.values(streamNames).find((name) => name === stream);
    if (known === undefined) throw new Error("unknown stream");
    const body: unknown = JSON.parse(payload);
    if (!isChained(body)) throw new Error("the message has no position in the hash chain");
    const message = assembleMessage(known, subject, Buffer.from(payload, "utf8"), signature);
    return { n: body.n, prev: body.prev, time: body.time, message };
  } catch (cause) {
    throw damaged(where, "a line cannot be parsed", cause);
  }
}

/** Whether `entry` comes right after `last`, or begins the chain when there is none. */
export function continues(entry: JournalEntry, last: JournalEntry | undefined): boolean {
  return entry.n === (last?.n ?? 0) + 1 && entry.prev === (last?.message.hash ?? chainStart);
}

/**
 * Reads the entry at a known location.
 * @throws HsmError `ERR_JOURNAL`
 */
export async function readEntry({ path, offset, length }: JournalLocation): Promise<JournalEntry> {
  const file = await open(path, "r");
  try {
    const { buffer } = await file.read(Buffer.alloc(length), 0, length, offset);
    return parseLine(buffer.toString("utf8"), path);
  } finally {
    await file.close();
  }
}

export function damaged(where: string, what: string, cause?: unknown): HsmError {
  return new HsmError("ERR_JOURNAL", `${where}: ${what}`, { cause });
}

/** A line names another identity than the journal's. `keyId` may itself be damaged. */
export class ForeignLine extends HsmError {
  readonly keyId: string;

  constructor(path: string, { n, message }: JournalEntry) {
    super("ERR_JOURNAL", `${path}: message ${n} is not signed by this node's identity`);
    this.keyId = message.signature.split(" ")[1] ?? "";
  }
}

function strings(value: unknown): Record<"stream" | "subject" | "payload" | "signature", string> {
  const fields = new Map<string, unknown>(Object.entries(Object(value)));
  const text = (name: string): string => {
    const field = fields.get(name);
    if (typeof field !== "string") throw new Error(`${name} is missing`);
    return field;
  };
  return {
    stream: text("stream"),
    subject: text("subject"),
    payload: text("payload"),
    signature: text("signature"),
  };
}

function isChained(body: unknown): body is { n: number; prev: string; time: string } {
  return (
    typeof body === "object" &&
    body !== null &&
    "n" in body &&
    Number.isSafeInteger(body.n) &&
    "prev" in body &&
    typeof body.prev === "string" &&
    "time" in body &&
    typeof body.time === "string"
  );
}
