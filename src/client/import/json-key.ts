/**
 * @module Private keys in JSON: a JWK (RFC 7517), or a key file in a string, as the API of PowerDNS returns it. Runs only
 * in the dealer process.
 */
import { createPrivateKey, type webcrypto, type KeyObject } from "node:crypto";
import { isBindKey } from "./bind-key.js";
import { damaged, onlyPublic, refusal, severalKeys, unsupported } from "./key-refusals.js";
import { keyOfObject, requireKey, type KeyInFile } from "./private-key.js";

/** The only key at any depth: a JWK's key, or the text of a key file. Undefined if `text` is not JSON. @throws HsmError */
export function keyInJson(text: string): KeyInFile | string | undefined {
  let pending: unknown[];
  try {
    pending = [JSON.parse(text)];
  } catch {
    if (text.includes('"kty"')) throw damaged("the JWK is truncated, or has text after its end");
    return undefined;
  }
  const found: (webcrypto.JsonWebKey | string)[] = [];
  let hasPublicJwk = false;
  while (pending.length > 0) {
    const value = pending.pop();
    if (typeof value === "string" && (isBindKey(value) || value.includes("PRIVATE KEY-----"))) {
      found.push(value);
    }
    if (typeof value !== "object" || value === null) continue;
    if (!isJwk(value)) for (const member of Object.values(value)) pending.push(member);
    else if (value.kty === "oct") throw unsupported("of JWK type oct (symmetric keys)");
    else if (value.d === undefined) hasPublicJwk = true;
    else found.push(value);
  }
  const [key, another] = found;
  if (another !== undefined) throw severalKeys(found.length);
  if (key !== undefined) return typeof key === "string" ? key : jwkKey(key);
  if (hasPublicJwk) throw onlyPublic("a public JWK");
  throw refusal("the file is JSON without a private key in JWK, PEM or BIND format");
}

function isJwk(value: object): value is webcrypto.JsonWebKey {
  return "kty" in value && typeof value.kty === "string";
}

function jwkKey(jwk: webcrypto.JsonWebKey): KeyInFile {
  let object: KeyObject;
  try {
    object = createPrivateKey({ key: jwk, format: "jwk" });
  } catch {
    throw refusal(
      "the JWK is not a complete RSA, EC or OKP private key. An RSA key needs n, e, d, p, q, dp, dq and qi",
    );
  }
  const key = keyOfObject(object);
  // Node.js ignores the public half of an Ed25519 JWK.
  const isMatch =
    key.kind !== "ed25519" || Buffer.from(jwk.x ?? "", "base64url").equals(key.publicKey);
  return requireKey(isMatch ? key : undefined);
}
