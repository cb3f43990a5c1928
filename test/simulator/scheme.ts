/**
 * @module A scheme without arithmetic. A dealing's public numbers are the key's point and a tag of the dealing. A share is
 * those numbers and its party, so the simulator can tell what each file holds.
 */
import { hash as digestOf, randomBytes } from "node:crypto";
import { addScheme, type PublicRecord } from "../../src/scheme/index.js";
import { toy, ToyKey } from "../keys/toy-scheme.js";

/** Signing limits need a real algorithm's name. */
export const schemeName = { algorithm: "ed25519", scheme: "tags" } as const;
const pointLength = 32;
const tagLength = 16;

/** The numbers of a new dealing, base64url: of the key that has `numbers`, or else of a new key. */
export function dealNumbers(numbers?: string): string {
  const point = numbers === undefined ? randomBytes(pointLength) : pointIn(numbers);
  return Buffer.concat([point, randomBytes(tagLength)]).toString("base64url");
}

export function shareOf(numbers: string, party: number): Buffer {
  return Buffer.concat([Buffer.from(numbers, "base64url"), Buffer.of(party)]);
}

/** The numbers of the dealing that a share belongs to. */
export function numbersOf(share: Buffer): string {
  return share.subarray(0, -1).toString("base64url");
}

export function pointIn(numbers: string): Buffer {
  return Buffer.from(numbers, "base64url").subarray(0, pointLength);
}

export function bytesIn({ numbers }: PublicRecord): Buffer {
  const bytes = numbers["public"];
  return Buffer.from(bytes instanceof Uint8Array ? bytes : []);
}

export function refreshed(numbers: Uint8Array, pieces: readonly Uint8Array[]): Buffer {
  const tag = digestOf("sha256", Buffer.concat([numbers, ...pieces]), "buffer");
  return Buffer.concat([numbers.subarray(0, pointLength), tag.subarray(0, tagLength)]);
}

class TaggedKey extends ToyKey {
  override readonly scheme = schemeName.scheme;
  override readonly algorithm = schemeName.algorithm;
  override readonly record: PublicRecord;
  readonly point: Uint8Array;

  constructor(record: PublicRecord) {
    super({ ...record, numbers: { public: new Uint8Array(32 * record.parties) } });
    this.record = record;
    this.point = bytesIn(record).subarray(0, pointLength);
  }

  override isShareOf(party: number, secret: Uint8Array): boolean {
    return Buffer.concat([bytesIn(this.record), Buffer.of(party)]).equals(secret);
  }
}

/** The planning of a redeal only asks whether a scheme has this function. */
function recover(): never {
  throw new TypeError("the simulator's dealers reconstruct no key");
}

addScheme({ ...toy, recover, ...schemeName, open: (record) => new TaggedKey(record) });
