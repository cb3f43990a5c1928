/** @module Writes a reconstructed key as BIND's K*.private file, format v1.3. Runs only in the dealer process. */
import { readPublicKey } from "../../keys/custodians/backup.js";
import { curveWith } from "../../dns/ecdsa-curves.js";
import { algorithmName } from "../../dns/names.js";
import { HsmError } from "../../base/errors.js";
import { writeSecretFile } from "../../identity/secret-file.js";
import { bitLength, numberToBytes } from "../../scheme/math/bytes.js";
import { inverse } from "../../scheme/math/inverse.js";
import { greatestCommonDivisor } from "../../scheme/math/polynomial.js";
import { ellipticKeyFrom } from "../import/elliptic-key.js";
import { numberIn } from "../import/private-key.js";
import type { WholeKey } from "./gathered-key.js";
import type { PrivateFile } from "./protocol.js";

/** Erases `whole`. @throws HsmError `ERR_INVALID_KEY_SHARE` unless it belongs to the backup's public key; as `writeSecretFile` */
export async function writePrivateFiles(
  key: WholeKey,
  files: readonly PrivateFile[],
): Promise<void> {
  try {
    const fields = Object.entries(fieldsOf(key)).map(([name, value]) => `${name}: ${value}\n`);
    for (const { path, algorithm, since } of files) {
      const head = `Private-key-format: v1.3\nAlgorithm: ${algorithm} (${algorithmName(algorithm)})\n`;
      const times = ["Created", "Publish", "Activate"].map((name) => `${name}: ${since}\n`);
      await writeSecretFile(path, [head, ...fields, ...times].join(""));
    }
  } finally {
    key.whole.fill(0);
  }
}

function fieldsOf({ scheme, whole, publicKey = "" }: WholeKey): Record<string, string> {
  const { n, e, x, y } = readPublicKey({ publicKey }).export({ format: "jwk" });
  const curve = curveWith("algorithm", scheme.algorithm);
  if (curve !== undefined) {
    const point = Buffer.concat([x, y].map((text = "") => Buffer.from(text, "base64url")));
    const key = ellipticKeyFrom(curve.algorithm, whole);
    if (key === undefined || !point.equals(key.publicKey)) throw mismatch();
    return { PrivateKey: Buffer.from(key.secret).toString("base64") };
  }
  const { p = 0n, q = 0n } = scheme.primesOf?.(whole) ?? {};
  const [modulus, exponent] = [numberIn(n), numberIn(e)];
  if (p < 3n || q < 3n || p * q !== modulus) throw mismatch();
  const d = inverse(exponent, ((p - 1n) * (q - 1n)) / greatestCommonDivisor(p - 1n, q - 1n));
  const coefficient = inverse(q % p, p);
  if (d === undefined || coefficient === undefined) throw mismatch();
  return {
    Modulus: base64Of(modulus),
    PublicExponent: base64Of(exponent),
    PrivateExponent: base64Of(d),
    Prime1: base64Of(p),
    Prime2: base64Of(q),
    Exponent1: base64Of(d % (p - 1n)),
    Exponent2: base64Of(d % (q - 1n)),
    Coefficient: base64Of(coefficient),
  };
}

function base64Of(number: bigint): string {
  return Buffer.from(numberToBytes(number, Math.ceil(bitLength(number) / 8))).toString("base64");
}

export function mismatch(): HsmError {
  const text = "the private key in the backup does not match the backup's public key";
  return new HsmError("ERR_INVALID_KEY_SHARE", text);
}
