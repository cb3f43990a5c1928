/**
 * @module Decides whether a TLS certificate can replace another. Anyone with the CA's key could issue one that OpenSSL
 * or Go then rejects, and so lock out every member. So only the serial number and the dates may differ, byte for byte.
 */
import { X509Certificate } from "node:crypto";

/** The CA backdates by an hour. Without a margin, a peer whose clock is behind would reject the certificate. */
const clockMarginMs = 30 * 60_000;
/** A positive INTEGER of 16 bytes, in hex. */
const serialForm = /^02104[0-9a-f]{31}$/;

/** The certificate in `pem`, if it is valid now, and the CA of `current` has reissued it with the same content. */
export function acceptReissue(
  current: X509Certificate,
  pem: string,
  authorities: readonly X509Certificate[],
  nowMs: number,
): X509Certificate | undefined {
  try {
    const next = new X509Certificate(pem);
    const [[signed, algorithm], [nextSigned, , signature]] = [
      splitElement(current.raw),
      splitElement(next.raw),
    ];
    if (!signed || !algorithm || !nextSigned || !signature) return undefined;
    const [, serial] = splitElement(nextSigned);
    if (!serial || !serialForm.test(serial.toString("hex"))) return undefined;
    const from = new Date(next.validFrom);
    const to = new Date(next.validTo);
    // Version, *serial number*, signature algorithm, issuer, *validity*, subject, public key, extensions.
    const fields = splitElement(signed)
      .with(1, serial)
      .with(4, encodeElement(0x30, encodeTime(from), encodeTime(to)));
    const bits = encodeElement(0x03, Buffer.of(0), signature.subarray(3));
    const isSame = encodeElement(0x30, encodeElement(0x30, ...fields), algorithm, bits).equals(
      next.raw,
    );
    const isValid = from.getTime() + clockMarginMs <= nowMs && nowMs < to.getTime();
    const isIssued = authorities.some(
      ({ publicKey }) => current.verify(publicKey) && next.verify(publicKey),
    );
    return isSame && isValid && isIssued ? next : undefined;
  } catch {
    return undefined;
  }
}

/** RFC 5280, section 4.1.2.5. */
function encodeTime(date: Date): Buffer {
  const text = date.toISOString().replaceAll(/[-:T]|\.\d+/g, "");
  return date.getUTCFullYear() < 2050
    ? encodeElement(0x17, Buffer.from(text.slice(2)))
    : encodeElement(0x18, Buffer.from(text));
}

function encodeElement(tag: number, ...parts: readonly Buffer[]): Buffer {
  const content = Buffer.concat(parts);
  const { length } = content;
  const size =
    length < 0x80 ? [length] : length < 0x100 ? [0x81, length] : [0x82, length >> 8, length & 0xff];
  return Buffer.concat([Buffer.of(tag, ...size), content]);
}

/** The encoded elements of a DER sequence. */
function splitElement(der: Buffer): Buffer[] {
  const boundsAt = (at: number): { start: number; end: number } => {
    const first = der.readUInt8(at + 1);
    const extra = first < 0x80 ? 0 : first - 0x80;
    const start = at + 2 + extra;
    return { start, end: start + (extra === 0 ? first : der.readUIntBE(at + 2, extra)) };
  };
  const parts = [];
  for (let at = boundsAt(0).start; at < der.length; at = boundsAt(at).end)
    parts.push(der.subarray(at, boundsAt(at).end));
  return parts;
}
