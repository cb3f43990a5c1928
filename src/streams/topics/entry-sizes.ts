/** @module Measures a range of a stream in bytes. NATS reports only the whole stream's, and entries differ in size three-hundredfold. */
import type { StreamReader, StreamState } from "../access/read.js";
import type { SignedMessage } from "../wire/envelope.js";
import type { StreamName } from "../wire/subjects.js";

/** The most that one entry stands for, as a part of the range. */
const parts = 32;
/** The signature, the message id and NATS's own record of a message. */
const overheadBytes = 240;

export function storedBytes({ subject, payload }: SignedMessage): number {
  return subject.length + payload.length + overheadBytes;
}

/**
 * The fraction of the stream's capacity that its entries from `from` to `to` take. A long range is estimated from about 40
 * of its entries. They lie closest at its end, so that a burst of large entries counts from its start.
 */
export async function fractionOf(
  reader: Pick<StreamReader, "nextEntry">,
  stream: StreamName,
  state: StreamState | undefined,
  from: number,
  to: number = Infinity,
): Promise<number> {
  if (state?.usage === undefined || state.usage.maxBytes <= 0) return 0;
  const { bytes, maxBytes } = state.usage;
  const [first, last] = [Math.max(from, state.first, 1), Math.min(to, state.last)];
  if (first <= state.first && last === state.last) return bytes / maxBytes;
  const average = bytes / (state.last - state.first + 1);
  const measure = async (middle: number, width: number): Promise<number> => {
    const entry = await reader.nextEntry(stream, ">", middle);
    if (entry === undefined || !("message" in entry)) return width * average;
    return width * storedBytes(entry.message);
  };
  const widest = Math.ceil((last - first + 1) / parts);
  const sizes: Promise<number>[] = [];
  for (let end = last; end >= first;) {
    const width = Math.min(widest, last - end + 1, end - first + 1);
    sizes.push(measure(end - Math.floor(width / 2), width));
    end -= width;
  }
  const sum = (await Promise.all(sizes)).reduce((all, one) => all + one, 0);
  return Math.min(sum, bytes) / maxBytes;
}

/** Whether the range takes at least this fraction. It reads no entry of a stream that is too empty for that. */
export async function takes(
  fraction: number,
  ...range: Parameters<typeof fractionOf>
): Promise<boolean> {
  const { bytes = 0, maxBytes = 0 } = range[2]?.usage ?? {};
  return bytes >= fraction * maxBytes && (await fractionOf(...range)) >= fraction;
}
