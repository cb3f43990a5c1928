/** @module What signers hand over to be signed, in bytes: RRSIG's own data and a record set (RFC 4034 §3.1.8.1). */

export interface RecordSet {
  readonly owner: string;
  readonly signer: string;
  readonly type?: number;
  readonly algorithm?: number;
  readonly labels?: number;
  readonly expiration?: number;
  /** Data of the records. */
  readonly records: readonly Uint8Array[];
}

function nameOf(name: string): Buffer {
  const labels = name.split(".").filter((label) => label !== "");
  const parts = labels.flatMap((label) => [Buffer.of(label.length), Buffer.from(label)]);
  return Buffer.concat([...parts, Buffer.of(0)]);
}

function fields(bytes: number, ...numbers: number[]): Buffer {
  const all = numbers.map((number) => {
    const one = Buffer.alloc(bytes);
    one.writeUIntBE(number, 0, bytes);
    return one;
  });
  return Buffer.concat(all);
}

const ttl = 300;

export function signedData({
  owner,
  signer,
  type = 1,
  algorithm = 15,
  records,
  ...more
}: RecordSet): Buffer {
  const count = owner.split(".").filter((label) => label !== "" && label !== "*").length;
  const { labels = count, expiration = 1.9e9 } = more;
  const head = [
    fields(2, type),
    Buffer.of(algorithm, labels),
    fields(4, ttl, expiration, 1.8e9),
    fields(2, 4711),
  ];
  const set = records.map((data) =>
    Buffer.concat([
      nameOf(owner),
      fields(2, type, 1),
      fields(4, ttl),
      fields(2, data.length),
      data,
    ]),
  );
  return Buffer.concat([...head, nameOf(signer), ...set]);
}
