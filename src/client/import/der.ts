/**
 * @module Reads the ASN.1 structure of key files, in DER or in BER with indefinite lengths (X.690). Elements are views of
 * the input, so erasing the input erases them.
 */

export const tags = { integer: 2, bits: 3, octets: 4, oid: 6, sequence: 0x30 } as const;

export interface Element {
  readonly tag: number;
  /** With its header. */
  readonly encoded: Buffer;
  readonly content: Buffer;
  /** Empty for a primitive element. */
  readonly children: readonly Element[];
}

const constructedBit = 0x20;
const indefiniteLength = 0x80;
/** A certificate in PKCS #12 needs about 10 levels. */
const maxDepth = 32;

/** The element that the bytes begin with, or undefined if there is none. Later bytes are ignored, as in OpenSSL. */
export function parseElement(bytes: Buffer, depth = 0): Element | undefined {
  const [tag, first] = bytes;
  if (tag === undefined || first === undefined || depth > maxDepth) return undefined;
  const isConstructed = (tag & constructedBit) !== 0;
  const isIndefinite = first === indefiniteLength;
  const lengthBytes = first > indefiniteLength ? first - indefiniteLength : 0;
  const start = 2 + lengthBytes;
  if (lengthBytes > 4 || start > bytes.length || (isIndefinite && !isConstructed)) return undefined;
  const length = lengthBytes === 0 ? first : bytes.readUIntBE(2, lengthBytes);
  const limit = isIndefinite ? bytes.length : start + length;
  if (limit > bytes.length) return undefined;

  const children: Element[] = [];
  let end = isConstructed ? start : limit;
  while (isIndefinite ? bytes[end] !== 0 || bytes[end + 1] !== 0 : end < limit) {
    const child = parseElement(bytes.subarray(end, limit), depth + 1);
    if (child === undefined) return undefined;
    children.push(child);
    end += child.encoded.length;
  }
  const encoded = bytes.subarray(0, isIndefinite ? end + 2 : end);
  return { tag, encoded, content: bytes.subarray(start, end), children };
}

/** The descendant with these child indices. */
export function childAt(element: Element | undefined, ...path: number[]): Element | undefined {
  return path.reduce((parent, index) => parent?.children[index], element);
}

/** The content in hex, if the element has this tag and is short enough to be an identifier or a counter. */
export function hexOf(element: Element | undefined, tag: number): string | undefined {
  if (element?.tag !== tag || element.content.length > 32) return undefined;
  return element.content.toString("hex");
}

/** A copy of an OCTET STRING's bytes, which BER may split into pieces. The caller erases it. */
export function octetsOf(element: Element | undefined): Buffer {
  const segmentsOf = ({ children, content }: Element): Buffer[] =>
    children.length === 0 ? [content] : children.flatMap(segmentsOf);
  return Buffer.concat(element === undefined ? [] : segmentsOf(element));
}
