/** @module A text as editors, mail programs and Windows save it, and damaged copies of a file. */
import { createHash } from "node:crypto";

/** Each has the same content for a person. */
export function savedVariants(text: string): Record<string, Buffer> {
  const utf16 = (): Buffer => Buffer.from(`\uFEFF${text.replaceAll("\n", "\r\n")}`, "utf16le");
  return {
    "a byte order mark": Buffer.from(`\uFEFF${text}`),
    "CR LF": Buffer.from(text.replaceAll("\n", "\r\n")),
    "CR alone": Buffer.from(text.replaceAll("\n", "\r")),
    "UTF-16LE": utf16(),
    "UTF-16BE": utf16().swap16(),
    "trailing blanks": Buffer.from(text.replaceAll("\n", " \t\n")),
    "an extra empty line": Buffer.from(`${text}\n`),
    "no final line feed": Buffer.from(text.trimEnd()),
    "ten times the size": Buffer.from(text + " \n".repeat(5 * text.length)),
  };
}

export function withExtraLine(text: string): Buffer {
  return Buffer.from(`${text}Sent from my phone\n`);
}

/** The same copies in every run, each with one changed, removed or repeated part. */
export function* mutations(file: Buffer, count: number): Generator<Buffer> {
  for (let seed = 0; seed < count; seed++) {
    const random = createHash("sha256").update(`${seed} ${file.length}`).digest();
    const at = random.readUInt32BE(0) % file.length;
    const [head, tail] = [file.subarray(0, at), file.subarray(at)];
    const length = 1 + (random.readUInt8(4) % 40);
    const kinds = [
      [head, random.subarray(5, 6), tail.subarray(1)],
      [head, Buffer.of((tail[0] ?? 0) ^ (1 << (length % 8))), tail.subarray(1)],
      [head, tail.subarray(length)],
      [head, tail.subarray(0, length), tail],
      [head],
    ];
    yield Buffer.concat(kinds[seed % kinds.length] ?? []);
  }
}
