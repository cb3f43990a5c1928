/** @module What an NSEC or NSEC3 record says about names (RFC 4034 §4, RFC 5155). */
import { hash } from "node:crypto";
import { labelsIn, nameInWire, wireOf } from "./names.js";
import type { WireRecord } from "./query.js";

interface Denial {
  /** The name that it describes. NSEC3 hides it. */
  readonly name: string | undefined;
  matches(name: string): boolean;
  /** It matches the name, or proves that the name does not exist. */
  spans(name: string): boolean;
  /** Only for types below 256. */
  has(type: number): boolean;
}

const mostDenials = 8;
/** Resolvers do not check a proof with more iterations (RFC 9276 §3.2). */
const mostIterations = 150;

/** Omits malformed records. */
export function denialsIn(records: readonly WireRecord[]): Denial[] {
  return records
    .filter(({ type }) => type === "NSEC" || type === "NSEC3")
    .slice(0, mostDenials)
    .flatMap((record) => (record.type === "NSEC" ? nsecOf(record) : nsec3Of(record)) ?? []);
}

function nsecOf({ owner, data }: WireRecord): Denial | undefined {
  const next = nameInWire(data, 0);
  return (
    next && denialOf(owner, orderOf, [orderOf(owner), orderOf(next.name)], data.subarray(next.end))
  );
}

/** These texts sort in the canonical order of their names (RFC 4034 §6.1). */
function orderOf(name: string): string {
  return labelsIn(name)
    .map((label) => wireOf(label).subarray(1, -1).toString("hex"))
    .toReversed()
    .join(" ");
}

function nsec3Of({ owner, data }: WireRecord): Denial | undefined {
  const saltEnd = 5 + (data[4] ?? 0);
  const next = data.subarray(saltEnd + 1, saltEnd + 21);
  if (next.length < 20) return undefined;
  const [iterations, salt] = [data.readUInt16BE(2), data.subarray(5, saltEnd)];
  if (iterations > mostIterations)
    return { name: undefined, matches: () => false, spans: () => true, has: () => false };
  const hashOf = (name: string): string => {
    let digest = wireOf(name);
    for (let i = 0; i <= iterations; i++)
      digest = hash("sha1", Buffer.concat([digest, salt]), "buffer");
    return base32(digest);
  };
  return denialOf(
    undefined,
    hashOf,
    [labelsIn(owner)[0] ?? "", base32(next)],
    data.subarray(saltEnd + 21),
  );
}

function base32(digest: Buffer): string {
  return BigInt(`0x${digest.toString("hex")}`)
    .toString(32)
    .padStart(32, "0");
}

function denialOf(
  name: string | undefined,
  placeOf: (name: string) => string,
  [start, end]: readonly [string, string],
  bitmap: Buffer,
): Denial {
  const bits = bitmap.subarray(2, bitmap[0] === 0 ? 2 + (bitmap[1] ?? 0) : 2);
  return {
    name,
    matches: (other) => placeOf(other) === start,
    spans(other) {
      const place = placeOf(other);
      // The last record points back at the first.
      return start < end ? start <= place && place < end : start <= place || place < end;
    },
    has: (type) => ((bits[type >> 3] ?? 0) & (0x80 >> (type & 7))) !== 0,
  };
}
