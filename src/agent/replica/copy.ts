/** @module Summarises this server's copy of THSM_KEY. After the first pass, it reads the changed files, and one more per minute. */
import { readFile, stat } from "node:fs/promises";
import { constants } from "node:os";
import { crc32 } from "node:zlib";
import { codeOf } from "../../base/errors.js";
import { blockIndexes, blockPath, parseBlock } from "./blocks.js";

/** Just under a minute, so that a resting agent does not wait for its next turn. */
const scrubMs = 59_000;
const { EACCES, EBADMSG, EIO, EISDIR, ENOTDIR } = constants.errno;
/** ext4 and XFS report corruption with EBADMSG and EUCLEAN, for which Node.js has no `code`. */
const EUCLEAN = 117;
/** Other errors say nothing about the file. */
const diskErrors: readonly number[] = [EACCES, EBADMSG, EIO, EISDIR, ENOTDIR, EUCLEAN];

/** The first and last of consecutive sequence numbers. */
export type Run = [first: number, last: number];

export interface Copy {
  readonly last: number;
  /** `last sum`. Equal copies have the same, however their files are divided. It detects only accidents. */
  readonly summary: string;
  readonly runs: readonly Run[];
  readonly fault: string | undefined;
  readonly hasGap: boolean;
  readonly isReadable: boolean;
}

interface Part extends Pick<Copy, "runs" | "fault" | "isReadable"> {
  readonly stamp: string;
  readonly sum: bigint;
  readonly end: number;
  /** The bytes that were read, if they had no fault. */
  readonly intact?: { readonly length: number; readonly crc: number };
}

export class CopyReader {
  readonly folder: string;
  #parts = new Map<number, Part>();
  #scrubbed = { turn: 0, atMs: performance.now() };

  constructor(folder: string) {
    this.folder = folder;
  }

  /** @throws what reading throws */
  async read(): Promise<Copy> {
    const all = await this.#allParts().catch((error: unknown) => [unreadable("msgs", error)]);
    const runs = joined(all.flatMap((part) => part.runs));
    const last = runs.at(-1)?.[1] ?? 0;
    const sum = all.reduce((total, part) => total + part.sum, 0n);
    const next = all.reduce((most, { end }) => Math.max(most, end), 0) + 1;
    const gap = gapIn([...runs, [next, next]]);
    const fault = all.find((part) => part.fault)?.fault ?? gap;
    return {
      last,
      summary: `${last} ${BigInt.asUintN(64, sum).toString(16)}`,
      runs,
      fault,
      hasGap: gap !== undefined,
      isReadable: all.every((part) => part.isReadable),
    };
  }

  async #allParts(): Promise<Part[]> {
    const nowMs = performance.now();
    const indexes = await blockIndexes(this.folder);
    const isScrub = nowMs >= this.#scrubbed.atMs + scrubMs;
    if (isScrub) this.#scrubbed = { turn: this.#scrubbed.turn + 1, atMs: nowMs };
    const scrubbed = isScrub ? indexes[this.#scrubbed.turn % indexes.length] : undefined;
    const parts = new Map<number, Part>();
    for (const index of indexes) parts.set(index, await this.#part(index, index === scrubbed));
    this.#parts = parts;
    return [...parts.values()];
  }

  async #part(index: number, isScrubbed: boolean): Promise<Part> {
    const [path, known] = [blockPath(this.folder, index), this.#parts.get(index)];
    let stamp = "";
    try {
      const { ino, size, ctimeMs } = await stat(path);
      stamp = [ino, size, ctimeMs].join();
      if (known?.stamp === stamp && !isScrubbed) return known;
      const { length = Infinity, crc } = known?.intact ?? {};
      const bytes = await readFile(path);
      // Every byte is read and compared, but only new records need the server's slow checksum.
      const isSame = bytes.length >= length && crc32(bytes.subarray(0, length)) === crc;
      const rest = isSame ? bytes.subarray(length) : bytes;
      return { ...(await extend(isSame ? known : undefined, rest, index)), stamp };
    } catch (error) {
      return { ...unreadable(`${index}.blk`, error), stamp };
    }
  }
}

/** `bytes` follows the intact bytes of `old`. */
async function extend(
  old: Part | undefined,
  bytes: Buffer,
  index: number,
): Promise<Omit<Part, "stamp">> {
  const { length = 0, crc = 0 } = old?.intact ?? {};
  const { entries, fault, end } = await parseBlock(bytes, index, length);
  const sum = entries.reduce(
    (total, { digest, headerBytes }) => total + digest.readBigUInt64LE() + BigInt(headerBytes),
    old?.sum ?? 0n,
  );
  // For an empty buffer, zlib may return the initial value instead of `crc`.
  const intact = { length: length + bytes.length, crc: bytes.length > 0 ? crc32(bytes, crc) : crc };
  return {
    sum,
    end: Math.max(end, old?.end ?? 0),
    ...(!fault && { intact }),
    fault,
    isReadable: true,
    runs: joined([...(old?.runs ?? []), ...entries.map(({ seq }): Run => [seq, seq])]),
  };
}

/** @throws `error`, unless it is a disk's */
function unreadable(name: string, error: unknown): Part {
  if (!diskErrors.includes(-Number(Object(error).errno))) throw error;
  const fault = `${name} cannot be read (${codeOf(error)})`;
  return { stamp: "", sum: 0n, end: 0, fault, runs: [], isReadable: false };
}

function joined(runs: readonly Run[]): Run[] {
  const result: Run[] = [];
  for (const [first, last] of runs) {
    const before = result.at(-1);
    if (before?.[1] === first - 1) before[1] = last;
    else result.push([first, last]);
  }
  return result;
}

function gapIn(runs: readonly Run[]): string | undefined {
  let next = 1;
  for (const [first, last] of runs) {
    if (first > next) return `it lacks the entries ${next} to ${first - 1}`;
    if (first < next) return `entry ${first} is out of order`;
    next = last + 1;
  }
  return undefined;
}
