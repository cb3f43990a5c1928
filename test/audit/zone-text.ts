/** @module Zone files for the key of a `HistoryBuilder`. */
import { keyTagOfData } from "../../src/dns/dnskey.js";
import type { HistoryBuilder } from "./history.js";

/** As RFC 3110 has it. */
function publicKeyOf(history: HistoryBuilder): Buffer {
  const [proposed] = history.streams.THSM_KEY;
  const { modulus, publicExponent } = JSON.parse(
    Buffer.from(proposed?.payload ?? "").toString("utf8"),
  ) as { modulus: string; publicExponent: string };
  const exponent = Buffer.from(publicExponent, "base64url");
  return Buffer.concat([Buffer.of(exponent.length), exponent, Buffer.from(modulus, "base64url")]);
}

export function dnskey(history: HistoryBuilder): string {
  return `z. 300 IN DNSKEY 256 3 8 ${publicKeyOf(history).toString("base64")}\n`;
}

/** The key's DNSKEY, and for each inception an RRSIG that names the key, but that the cluster has not made. */
export function zoneWithUnrecorded(history: HistoryBuilder, ...inceptions: string[]): string {
  const tag = keyTagOfData(Buffer.concat([Buffer.of(1, 0, 3, 8), publicKeyOf(history)]));
  const rrsigs = inceptions.map((inception, i) => {
    const signature = Buffer.alloc(128, i + 1).toString("base64");
    return `n${i}.z. 300 IN RRSIG A 8 2 300 2026040${i + 1}000000 ${inception} ${tag} z. ${signature}\n`;
  });
  return dnskey(history) + rrsigs.join("");
}
