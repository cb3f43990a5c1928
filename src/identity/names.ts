/**
 * @module Syntax of names, NKeys and loopback hosts. A name must be valid as a subject token, a file name and
 * a TOML key.
 */

/** Members, tokens, sessions and request ids. */
export const memberName: RegExp = /^[A-Za-z0-9_-]{1,64}$/;

/** NATS user NKeys (the key that logs in, not the identity key). */
export const userNKey: RegExp = /^U[A-Z2-7]{55}$/;

const base32 = "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";

/** The 32 bytes of the Ed25519 key in a public NKey: between its type byte and its checksum. */
export function nkeyBytes(nkey: string): Uint8Array {
  const bits = nkey.replace(/./g, (one) => base32.indexOf(one).toString(2).padStart(5, "0"));
  return Uint8Array.from({ length: 32 }, (_, i) =>
    Number.parseInt(bits.slice(8 * i + 8, 8 * i + 16), 2),
  );
}

/** A user's public NKey: the type byte, the Ed25519 key and a CRC-16/XMODEM, in Base32. */
export function encodeNkey(publicKey: Uint8Array): string {
  const bytes = [base32.indexOf("U") << 3, ...publicKey];
  let crc = 0;
  for (const byte of bytes) {
    crc ^= byte << 8;
    for (let i = 0; i < 8; i++) crc = (crc << 1) ^ (crc & 0x8000 ? 0x1_1021 : 0);
  }
  const bits = [...bytes, crc & 0xff, crc >> 8].map((one) => one.toString(2).padStart(8, "0"));
  return bits.join("").replaceAll(/.{5}/g, (five) => base32.charAt(Number.parseInt(five, 2)));
}

export function isLoopback(host: string): boolean {
  return ["localhost", "::1", "[::1]"].includes(host) || /^127(\.\d{1,3}){3}$/.test(host);
}
