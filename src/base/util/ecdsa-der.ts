/**
 * @module The two forms of an ECDSA signature: r ‖ s, as DNSSEC and PKCS#11 have it, and
 * SEQUENCE { r INTEGER, s INTEGER }, as OpenSSL and certificates do.
 */

export function toDer(signature: Uint8Array): Uint8Array {
  const numberLength = signature.length / 2;
  const numbers = [signature.subarray(0, numberLength), signature.subarray(numberLength)];
  const both = Buffer.concat(numbers.map(integerOf));
  return Buffer.concat([Buffer.of(0x30, both.length), both]);
}

/** Undefined for malformed DER, or if r or s has more than `numberLength` bytes. */
export function fromDer(der: Uint8Array, numberLength: number): Uint8Array | undefined {
  const signature = Buffer.alloc(2 * numberLength);
  if (der[0] !== 0x30 || der[1] !== der.length - 2) return undefined;
  let at = 2;
  for (const end of [numberLength, 2 * numberLength]) {
    const length = der[at + 1] ?? 0;
    const number = der.subarray(at + 2, at + 2 + length);
    const digits = number[0] === 0 ? number.subarray(1) : number;
    if (der[at] !== 0x02 || number.length !== length || digits.length > numberLength) {
      return undefined;
    }
    signature.set(digits, end - digits.length);
    at += 2 + length;
  }
  return at === der.length ? signature : undefined;
}

function integerOf(number: Uint8Array): Buffer {
  const first = number.findIndex((byte) => byte !== 0);
  const digits = number.subarray(first === -1 ? number.length - 1 : first);
  // Without it the number would be negative.
  const sign = (digits[0] ?? 0) >= 0x80 ? [0] : [];
  return Buffer.from([0x02, sign.length + digits.length, ...sign, ...digits]);
}
