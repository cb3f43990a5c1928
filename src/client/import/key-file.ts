/**
 * @module A private key out of a file, as BIND, OpenSSL, Knot and PowerDNS write it, and as people save it. Runs in the
 * dealing process alone: what is left of its strings ends with that.
 */
import { createPrivateKey, type KeyObject, type PrivateKeyInput } from "node:crypto";
import { algorithmName, algorithmNumber } from "../../dns/names.js";
import { rsaAlgorithms } from "../../dns/master-file.js";
import { HsmError } from "../../errors.js";
import type { RsaPrivateKey } from "../../scheme/index.js";
import { ellipticKeyIn, ellipticKeyOf, ellipticKindOf, type EllipticKey } from "./elliptic-key.js";

/** Secret. */
export type KeyInFile = (({ readonly kind: "rsa" } & RsaPrivateKey) | EllipticKey) & {
  /** DNSSEC's number, where the file has one. */
  readonly algorithm?: number;
};

/** The numbers that the key is known by, and those that they are checked by. */
interface WrittenKey extends RsaPrivateKey {
  readonly modulus: bigint;
  readonly privateExponent: bigint;
}

/**
 * Undefined: it is encrypted, and there is no passphrase.
 * @throws HsmError `ERR_INVALID_ARGUMENT` for what is no private key, `ERR_UNSUPPORTED_MECHANISM` for one of a kind that
 * the token has not, `ERR_WRONG_PIN` for a wrong passphrase
 */
export function parseKeyFile(bytes: Uint8Array, passphrase?: Uint8Array): KeyInFile | undefined {
  if (bytes.length === 0) throw refusal("the file is empty");
  if (bytes[0] === derSequence) return derKey(bytes, passphrase);
  const text = textOf(bytes);
  if (/^\W*Private-key-format\s*:/im.test(text)) return bindKey(text);
  // As it stands in JSON and environment variables.
  return pemKey(text.replaceAll(String.raw`\n`, "\n"), passphrase);
}

const derSequence = 0x30;

/** Text of any encoding that its first bytes tell. */
export function textOf(bytes: Uint8Array): string {
  const [first, second] = bytes;
  const isLittle = (first === 0xff && second === 0xfe) || (second === 0 && first !== 0);
  const isBig = (first === 0xfe && second === 0xff) || (first === 0 && second !== 0);
  const encoding = isLittle ? "utf-16le" : isBig ? "utf-16be" : "utf-8";
  return new TextDecoder(encoding).decode(bytes);
}

/** BIND's K*.private, v1.x: a field a line, in any order. */
function bindKey(text: string): KeyInFile {
  const fields = new Map<string, string>();
  let last = "";
  for (const line of text.split(/\r\n|\r|\n/)) {
    const [, name, value = ""] = /^\s*([A-Za-z][\w-]*)\s*:(.*)$/.exec(line) ?? [];
    if (name === undefined) {
      // A number that was broken over lines.
      if (fields.has(last)) fields.set(last, `${fields.get(last)}${line.trim()}`);
      continue;
    }
    last = name.toLowerCase();
    if (fields.has(last)) throw damaged(`the field ${name} appears twice`);
    fields.set(last, value.trim());
  }
  const format = fields.get("private-key-format") ?? "";
  if (!/^v1\./i.test(format)) throw damaged(`its format is ${format}, not v1.2 or v1.3`);
  const algorithm = algorithmNumber(/^[\w-]+/.exec(fields.get("algorithm") ?? "")?.[0] ?? "");
  if (algorithm === undefined) throw damaged("the field Algorithm is missing or invalid");
  const kind = ellipticKinds.get(algorithm);
  if (kind === undefined && !rsaAlgorithms.has(algorithm)) {
    throw notOurs(`of algorithm ${algorithmName(algorithm)}`);
  }
  if (fields.has("label") || fields.has("engine")) {
    throw refusal(
      "the file contains only a reference to a key in a PKCS#11 token: export the key from that token first",
    );
  }
  const base64 = (name: string): string => {
    const value = fields.get(name.toLowerCase())?.replaceAll(/\s/g, "") ?? "";
    if (value === "") throw damaged(`the field ${name} is missing`);
    if (!/^[A-Za-z0-9+/]+={0,2}$/.test(value))
      throw damaged(`the field ${name} is not valid base64`);
    return value;
  };
  if (kind !== undefined) {
    return { ...whole(ellipticKeyIn(kind, base64("PrivateKey"))), algorithm };
  }
  const number = (name: string): bigint => numberOf(base64(name));
  const key = consistent({
    modulus: number("Modulus"),
    publicExponent: number("PublicExponent"),
    privateExponent: number("PrivateExponent"),
    p: number("Prime1"),
    q: number("Prime2"),
  });
  return { ...key, algorithm };
}

const ellipticKinds: ReadonlyMap<number, EllipticKey["kind"]> = new Map([
  [13, "p256"],
  [15, "ed25519"],
]);

function pemKey(text: string, passphrase: Uint8Array | undefined): KeyInFile | undefined {
  const blocks = [
    ...text.matchAll(/-----\s*BEGIN ([A-Z0-9 ]+?)\s*-----([^]*?)-----\s*END \1\s*-----/g),
  ];
  const keys = blocks.filter(([, label = ""]) => label.endsWith("PRIVATE KEY"));
  const [key, another] = keys;
  if (key === undefined) throw noKey(text, blocks.length > 0);
  if (another !== undefined)
    throw refusal(`the file contains ${keys.length} private keys: put each in a file of its own`);
  const [, label = "", body = ""] = key;
  if (label === "OPENSSH PRIVATE KEY") {
    throw refusal(
      "the key is in OpenSSH format: convert a copy to PEM with ssh-keygen -p -m PEM -f COPY",
    );
  }
  const lines = body.split(/\r\n|\r|\n/).map((line) => line.trim());
  const headers = lines.filter((line) => line.includes(":"));
  const base64 = lines
    .filter((line) => !line.includes(":"))
    .join("")
    .replaceAll(/\s/g, "");
  const pem = [
    `-----BEGIN ${label}-----`,
    ...(headers.length === 0 ? [] : [...headers, ""]),
    ...(base64.match(/.{1,64}/g) ?? []),
    `-----END ${label}-----\n`,
  ].join("\n");
  const isEncrypted =
    label.startsWith("ENCRYPTED") || headers.some((one) => one.includes("ENCRYPTED"));
  if (isEncrypted && passphrase === undefined) return undefined;
  return keyOf(opened({ key: pem, format: "pem" }, isEncrypted ? passphrase : undefined));
}

/** PKCS #8, as tokens wrap keys, PKCS #1 or SEC 1. */
function derKey(bytes: Uint8Array, passphrase: Uint8Array | undefined): KeyInFile | undefined {
  const key = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  for (const type of ["pkcs8", "pkcs1", "sec1"] as const) {
    try {
      return keyOf(createPrivateKey({ key, format: "der", type }));
    } catch (error) {
      if (error instanceof HsmError) throw error;
      if (codeOf(error) !== "ERR_MISSING_PASSPHRASE") continue;
      if (passphrase === undefined) return undefined;
      return keyOf(opened({ key, format: "der", type }, passphrase));
    }
  }
  throw refusal("the file is neither a DER private key nor a text file");
}

function opened(input: PrivateKeyInput, passphrase: Uint8Array | undefined): KeyObject {
  try {
    const secret = passphrase === undefined ? {} : { passphrase: Buffer.from(passphrase) };
    return createPrivateKey({ ...input, ...secret });
  } catch (error) {
    if (passphrase === undefined) throw damaged("OpenSSL cannot parse it");
    if (codeOf(error).includes("UNSUPPORTED")) {
      throw refusal("the key is encrypted with a cipher that OpenSSL no longer supports");
    }
    throw new HsmError("ERR_WRONG_PIN", "wrong passphrase for the key file");
  }
}

function keyOf(key: KeyObject): KeyInFile {
  const kind = ellipticKindOf(key);
  if (kind !== undefined) return whole(ellipticKeyOf(kind, key));
  const { asymmetricKeyType: type, asymmetricKeyDetails: details } = key;
  if (type !== "rsa") throw notOurs(`of type ${[type, details?.namedCurve].join(" ").trim()}`);
  const { n, e, d, p, q } = key.export({ format: "jwk" });
  return consistent({
    modulus: numberOf(n),
    publicExponent: numberOf(e),
    privateExponent: numberOf(d),
    p: numberOf(p),
    q: numberOf(q),
  });
}

function consistent({ modulus, privateExponent: d, p, q, publicExponent }: WrittenKey): KeyInFile {
  const isInverse = [p, q].every(
    (prime) => prime > 2n && (publicExponent * d) % (prime - 1n) === 1n,
  );
  return whole(p * q === modulus && isInverse ? { kind: "rsa", p, q, publicExponent } : undefined);
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` when there is none */
function whole<T>(key: T | undefined): T {
  if (key !== undefined) return key;
  throw damaged("the key's parameters are inconsistent");
}

/** Of base64 or base64url. */
function numberOf(text = ""): bigint {
  const bytes = Buffer.from(text, "base64");
  const number = BigInt(`0x0${bytes.toString("hex")}`);
  bytes.fill(0);
  return number;
}

function noKey(text: string, isPem: boolean): HsmError {
  if (/\sDNSKEY\s/.test(text)) {
    return refusal("the file contains only the public key: specify the matching .private file");
  }
  return refusal(
    isPem
      ? "the file contains no private key, only public data"
      : "the file contains no private key: expected a BIND K*.private file or PEM",
  );
}

function notOurs(what: string): HsmError {
  return new HsmError(
    "ERR_UNSUPPORTED_MECHANISM",
    `keys ${what} are not supported: the token supports RSA, P-256 and Ed25519`,
  );
}

function damaged(how: string): HsmError {
  return refusal(`the file is not a valid private key: ${how}`);
}

/** Never with a cause: it could quote the file. */
function refusal(text: string): HsmError {
  return new HsmError("ERR_INVALID_ARGUMENT", text);
}

function codeOf(error: unknown): string {
  return error instanceof Error && "code" in error ? String(error.code) : "";
}
