/**
 * @module The NKey login to NATS. The library's authenticator computes Ed25519 in JavaScript, which costs each process a
 * tenth of a second and does not run in constant time. This one uses OpenSSL's arithmetic.
 */
import { fromSeed } from "@nats-io/nkeys";
import { HsmError } from "../../base/errors.js";
import { IdentityKey } from "../../identity/identity-key.js";
import { encodeNkey } from "../../identity/names.js";
import { readSecretFile } from "../../identity/secret-file.js";
import { decodeText, encodingFault } from "../../base/util/small-file.js";

/** @throws as `readLoginKey` */
export async function readLogin(
  path: string,
): Promise<(nonce?: string) => { nkey: string; sig: string }> {
  const { key, nkey } = await readLoginKey(path);
  return (nonce) => ({
    nkey,
    // Only a text is signed, so a server cannot obtain the signature of a machine's report.
    sig: nonce ? Buffer.from(key.sign(new TextEncoder().encode(nonce))).toString("base64") : "",
  });
}

/** @throws HsmError `ERR_INVALID_CONFIG` for a file that holds no NKey seed, and what `readSecretFile` throws */
export async function readLoginKey(path: string): Promise<{ key: IdentityKey; nkey: string }> {
  const bytes = await readSecretFile(path);
  try {
    return loginKeyOf(Buffer.from(decodeText(bytes).trim()));
  } catch {
    const fault = encodingFault(decodeText(bytes));
    const text = `${path} does not contain an NKey seed${fault === undefined ? "" : `: ${fault}`}`;
    throw new HsmError("ERR_INVALID_CONFIG", text);
  } finally {
    bytes.fill(0);
  }
}

/** @throws the library's error unless `encoded` is an NKey seed */
export function loginKeyOf(encoded: Uint8Array): { key: IdentityKey; nkey: string } {
  const pair = fromSeed(encoded);
  // The library's interface omits this method.
  const seed: Uint8Array = Reflect.get(pair, "getRawSeed").call(pair);
  const key = new IdentityKey(seed);
  seed.fill(0);
  const publicKey = Buffer.from(key.publicKey.text, "base64url");
  return { key, nkey: encodeNkey(publicKey) };
}
