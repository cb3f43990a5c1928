/** @module Signs records with a P-256 key, without the product's DNS code, and says which digest each RRSIG needs. */
import { generateKeyPairSync, hash, sign, type KeyObject } from "node:crypto";

export const day = 86_400;
const types = { A: 1, SOA: 6, DNSKEY: 48, CDS: 59, CDNSKEY: 60 } as const;

export interface Rrset {
  readonly owner: string;
  readonly type: keyof typeof types;
  readonly ttl?: number;
  readonly rdatas: readonly Buffer[];
}

export const wire = (name: string): Buffer =>
  Buffer.concat(name.split(".").map((label) => Buffer.from([label.length, ...Buffer.from(label)])));

export const numbers = (length: 2 | 4, ...values: number[]): Buffer =>
  Buffer.from(values.map((one) => one.toString(16).padStart(2 * length, "0")).join(""), "hex");

export function tagOf(dnskey: Buffer): number {
  const sum = dnskey.reduce((all, byte, i) => all + (i % 2 === 1 ? byte : byte << 8), 0);
  return (sum + (sum >> 16)) & 0xffff;
}

/** An RRSIG's RDATA without the signature. */
export function headOf(
  dnskey: Buffer,
  { owner, type, ttl = 3600 }: Rrset,
  inception: number,
  lifetime: number = 14 * day,
): Buffer {
  const fields = [numbers(2, types[type]), Buffer.of(dnskey[3]!, owner.split(".").length - 1)];
  const period = numbers(4, ttl, inception + lifetime, inception);
  return Buffer.concat([...fields, period, numbers(2, tagOf(dnskey)), wire("example.")]);
}

export function recordsOf(
  { owner, type, ttl = 3600, rdatas }: Rrset,
  number: number = types[type],
): Buffer {
  const prefix = Buffer.concat([wire(owner), numbers(2, number, 1), numbers(4, ttl)]);
  const sorted = rdatas.toSorted((a, b) => a.compare(b));
  return Buffer.concat(sorted.flatMap((one) => [prefix, numbers(2, one.length), one]));
}

export function digestOf(
  dnskey: Buffer,
  rrset: Rrset,
  inception: number,
  lifetime?: number,
): string {
  return hash(
    "sha256",
    Buffer.concat([headOf(dnskey, rrset, inception, lifetime), recordsOf(rrset)]),
  );
}

export const address = (name: string, last: number = 1): Rrset => ({
  owner: `${name}.example.`,
  type: "A",
  rdatas: [Buffer.of(192, 0, 2, last)],
});

export const soa = (serial: number): Rrset => ({
  owner: "example.",
  type: "SOA",
  rdatas: [Buffer.concat([wire("ns."), wire("admin."), numbers(4, serial, 1, 1, 1, 1)])],
});

export class ZoneSigner {
  readonly dnskey: Buffer;
  readonly #key: KeyObject;

  constructor(flags: number = 256) {
    const { privateKey, publicKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
    const point = publicKey.export({ format: "der", type: "spki" }).subarray(-64);
    [this.#key, this.dnskey] = [privateKey, Buffer.concat([numbers(2, flags, 0x03_0d), point])];
  }

  get keySet(): Rrset {
    return { owner: "example.", type: "DNSKEY", rdatas: [this.dnskey] };
  }

  /** The RRset and its RRSIG, as lines of a master file. */
  signed(rrset: Rrset, inception: number): string {
    const { owner, type, rdatas } = rrset;
    const head = headOf(this.dnskey, rrset, inception);
    const key = { key: this.#key, dsaEncoding: "ieee-p1363" } as const;
    const signature = sign("sha256", Buffer.concat([head, recordsOf(rrset)]), key).toString(
      "base64",
    );
    const fields = [type, 13, head[3], 3600, inception + 14 * day, inception, tagOf(this.dnskey)];
    const text = (one: Buffer): string =>
      type === "A" ? one.join(".") : `\\# ${one.length} ${one.toString("hex")}`;
    const lines = rdatas.map((one) => `${owner} 3600 ${type} ${text(one)}\n`);
    return `${lines.join("")}${owner} 3600 RRSIG ${fields.join(" ")} example. ${signature}\n`;
  }
}
