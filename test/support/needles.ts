/** @module Searching bytes for a secret, whole or in pieces, in any encoding that a leak might have. */
import { inspect } from "node:util";

export interface Secret {
  readonly name: string;
  readonly bytes: Buffer;
  /** Look for the whole only: it is short, or a text. */
  readonly isText?: boolean;
}

/** A piece of a number that is found is a leak of the number. */
const pieceLength = 16;
/** Anything shorter would be found by chance. */
const minimumLength = 8;

/** Ways to write a piece; each must be found by a positive control. */
export const spellings: Readonly<Record<string, (bytes: Buffer) => Buffer[]>> = {
  raw: (bytes) => [bytes],
  reversed: (bytes) => [Buffer.from(bytes.toReversed())],
  latin1: (bytes) => {
    const text = bytes.toString("latin1");
    return [Buffer.from(text), Buffer.from(JSON.stringify(text).slice(1, -1))];
  },
  hex: (bytes) => [Buffer.from(bytes.toString("hex"))],
  "upper-case hex": (bytes) => [Buffer.from(bytes.toString("hex").toUpperCase())],
  base64: (bytes) => alignments(bytes, "base64"),
  base64url: (bytes) => alignments(bytes, "base64url"),
};

/** Names of the secrets that are in the bytes. */
export class Needles {
  /** By their first three bytes, so that thousands of needles cost one pass over a process's memory. */
  readonly #needles = new Map<number, { name: string; bytes: Buffer; isPin: boolean }[]>();
  readonly #isStart = new Uint8Array(1 << 24);

  constructor(secrets: readonly Secret[]) {
    for (const { name, bytes, isText } of secrets) {
      if (bytes.length < minimumLength) throw new RangeError(`${name} is too short to search for`);
      for (const piece of isText === true ? [bytes] : pieces(bytes)) {
        for (const spell of Object.values(spellings)) {
          const isShort = piece.length < pieceLength;
          for (const needle of spell(piece)) {
            // A short text in digits would be found by chance among other digits.
            const isPin = isShort && /^[0-9a-f]+$/i.test(needle.toString("latin1"));
            const start = needle.readUIntBE(0, 3);
            this.#isStart[start] = 1;
            this.#needles.set(start, [
              ...(this.#needles.get(start) ?? []),
              { name, bytes: needle, isPin },
            ]);
          }
        }
      }
    }
  }

  find(haystack: Uint8Array | string): string[] {
    const bytes = Buffer.from(haystack);
    const parts = [bytes, ...numbersIn(bytes.toString("latin1"))];
    return [...new Set(parts.flatMap((part) => this.findSpelt(part)))].toSorted();
  }

  /** Only the `spellings`, which is fast enough for a process's memory. */
  findSpelt(haystack: Buffer): string[] {
    const found = new Set<string>();
    const isStart = this.#isStart;
    for (let at = -2, start = 0; at + 2 < haystack.length; at++) {
      start = ((start << 8) | haystack[at + 2]!) & 0xffffff;
      if (isStart[start] === 0 || at < 0) continue;
      for (const { name, bytes, isPin } of this.#needles.get(start)!) {
        if (
          haystack[at + 7] !== bytes[7] ||
          !bytes.equals(haystack.subarray(at, at + bytes.length))
        )
          continue;
        if (!isPin || !isPartOfWord(haystack, at, bytes.length)) found.add(name);
      }
    }
    return [...found].toSorted();
  }
}

/** The names of the secrets that are in `haystack`. */
export function leaksIn(
  haystack: Uint8Array | string,
  secrets: Readonly<Record<string, Uint8Array | string>>,
): string[] {
  return new Needles(
    Object.entries(secrets).map(([name, secret]) => ({
      name,
      bytes: Buffer.from(secret),
      isText: typeof secret === "string",
    })),
  ).find(haystack);
}

/** Everything that a log line or a console could show of a value. */
export function printed(value: unknown): string {
  const unlimited = { depth: null, maxArrayLength: null, maxStringLength: null };
  return [
    inspect(value, { ...unlimited, showHidden: true, getters: true }),
    JSON.stringify(value),
    String(value),
  ].join("\n");
}

/** Decodes lists of bytes, whose layout varies, and decimal numbers, in which a piece has no spelling of its own. */
function* numbersIn(text: string): Generator<Buffer> {
  // JSON escapes line breaks, and gives each byte of a Uint8Array its index.
  const plain = text.replaceAll(/\\n|\\?"\d+\\?":/g, " ");
  for (const [list] of plain.matchAll(/\b\d{1,3}(?:,\s*\d{1,3}){7,}/g))
    yield Buffer.from(list.split(",").map(Number));
  for (const [list] of plain.matchAll(/\b[\da-f]{2}(?:[\s:]+[\da-f]{2}){7,}/gi))
    yield Buffer.from(list.replaceAll(/[\s:]/g, ""), "hex");
  for (const [digits] of plain.matchAll(/\d{30,}/g)) {
    const hex = BigInt(digits).toString(16);
    yield Buffer.from(hex.length % 2 === 0 ? hex : `0${hex}`, "hex");
  }
}

/** The last piece may overlap the one before it. */
function pieces(bytes: Buffer): Buffer[] {
  return Array.from({ length: Math.ceil(bytes.length / pieceLength) }, (_, i) =>
    bytes.subarray(0, (i + 1) * pieceLength).subarray(-pieceLength),
  );
}

/** Base64 groups three bytes: the same bytes look different at each of three places. */
function alignments(bytes: Buffer, encoding: "base64" | "base64url"): Buffer[] {
  return [0, 1, 2].map((lead) => {
    const text = Buffer.concat([Buffer.alloc(lead), bytes]).toString(encoding);
    const first = Math.ceil((lead * 8) / 6);
    const end = Math.floor(((lead + bytes.length) * 8) / 6);
    return Buffer.from(text.slice(first, end));
  });
}

/** Eight digits within a hash or a longer number are no PIN. */
function isPartOfWord(haystack: Buffer, at: number, length: number): boolean {
  const isHex = (byte: number | undefined): boolean =>
    byte !== undefined && /[0-9a-f]/i.test(String.fromCharCode(byte));
  return isHex(haystack[at - 1]) || isHex(haystack[at + length]);
}
