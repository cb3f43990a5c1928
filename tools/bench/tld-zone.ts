/**
 * @module Generates a registry's zone deterministically: delegations with two or three name servers, a few with
 * glue, and some with a DS record.
 */
import { createHash } from "node:crypto";
import { createWriteStream } from "node:fs";
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";

/** Every how many-th delegation is signed, and has its name servers below itself. */
export const secureEvery = 5;
const inBailiwickEvery = 20;
const registrars = 400;
const perChunk = 1000;

export async function writeTldZone(file: string, origin: string, count: number): Promise<void> {
  await pipeline(Readable.from(chunks(origin, count)), createWriteStream(file));
}

function* chunks(origin: string, count: number): Generator<string> {
  yield `$ORIGIN ${origin}.
$TTL 86400
@ SOA a.nic hostmaster.nic 1 1800 900 604800 900
@ NS a.nic
@ NS b.nic
a.nic A 192.0.2.1
a.nic AAAA 2001:db8::1
b.nic A 192.0.2.2
`;
  for (let from = 0; from < count; from += perChunk) {
    const length = Math.min(perChunk, count - from);
    yield Array.from({ length }, (_, i) => delegation(from + i)).join("");
  }
}

/** Names in no order, as people choose them, and no two the same. */
function delegation(index: number): string {
  const digest = createHash("sha256").update(`${index}`).digest();
  const letters = [...digest.subarray(0, 3 + (digest.readUInt8(31) % 8))];
  const word = letters.map((byte) => String.fromCodePoint(97 + (byte % 26))).join("");
  const name = `${word}${index.toString(36)}`;
  const registrar = digest.readUInt16BE(20) % registrars;
  const lines =
    index % inBailiwickEvery === 0
      ? [`${name} NS ns1.${name}`, `${name} NS ns2.${name}`, ...["ns1", "ns2"].map(addressOf)]
      : [1, 2, 3]
          .slice(0, 2 + (index % 2))
          .map((server) => `${name} NS ns${server}.registrar-${registrar}.net.`);
  if (index % secureEvery === 0) {
    lines.push(`${name} DS ${digest.readUInt16BE(22)} 13 2 ${digest.toString("hex")}`);
  }
  return `${lines.join("\n")}\n`;

  function addressOf(server: string): string {
    return `${server}.${name} A 198.51.100.${digest.readUInt8(24)}`;
  }
}
