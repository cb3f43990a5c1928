/** @module Runs sign-load.c on a PKCS#11 token, and verifies its sample of the signatures with OpenSSL. */
import { createPublicKey, hash, verify, type webcrypto } from "node:crypto";
import { succeed } from "../../test/support/run.js";

export interface KeyType {
  readonly name: string;
  /** For `thsm key generate`. */
  readonly flags: readonly string[];
  /** For `pkcs11-tool --key-type`. */
  readonly toolName: string;
  readonly mechanism: number;
  /** Absent if the mechanism takes the whole message. */
  readonly digest?: string;
  /** What precedes the digest, in hex. */
  readonly prefix?: string;
  /** From CKA_MODULUS or CKA_EC_POINT. */
  jwk(value: Buffer): webcrypto.JsonWebKey;
}

const ckm = { RSA_PKCS: 0x1, ECDSA: 0x1041, EDDSA: 0x1057 };

export const keyTypes: Readonly<Record<string, KeyType>> = {
  p256: ecdsa(256),
  p384: ecdsa(384),
  ed25519: {
    name: "Ed25519",
    flags: ["--algorithm", "ed25519"],
    toolName: "EC:edwards25519",
    mechanism: ckm.EDDSA,
    jwk: (point) => ({ kty: "OKP", crv: "Ed25519", x: point.subarray(-32).toString("base64url") }),
  },
  1024: rsa(1024),
  2048: rsa(2048),
  4096: rsa(4096),
};

export function keyTypeOf(name: string): KeyType {
  const type = keyTypes[name];
  if (type === undefined) throw new RangeError(`there is no key type ${name}`);
  return type;
}

function ecdsa(bits: number): KeyType {
  return {
    name: `P-${bits}`,
    flags: ["--algorithm", `p${bits}`],
    toolName: `EC:secp${bits}r1`,
    mechanism: ckm.ECDSA,
    digest: `sha${bits}`,
    jwk: (point) => ({
      kty: "EC",
      crv: `P-${bits}`,
      x: point.subarray(-bits / 4, -bits / 8).toString("base64url"),
      y: point.subarray(-bits / 8).toString("base64url"),
    }),
  };
}

function rsa(bits: number): KeyType {
  return {
    name: `RSA-${bits}`,
    flags: ["--algorithm", "rsa", "--bits", String(bits)],
    toolName: `rsa:${bits}`,
    mechanism: ckm.RSA_PKCS,
    digest: "sha256",
    prefix: "3031300d060960864801650304020105000420",
    jwk: (modulus) => ({ kty: "RSA", n: modulus.toString("base64url"), e: "AQAB" }),
  };
}

export interface Token {
  readonly module: string;
  /** Has THSM_PIN, and names the module's configuration. */
  readonly env: NodeJS.ProcessEnv;
}

export interface LoadPlan {
  /** Its name is the key's label. */
  readonly type: KeyType;
  readonly threads: number;
  readonly seconds: number;
  /** Called after the login, when the first signature begins. */
  readonly onStart?: () => void;
}

export interface Pace {
  readonly signatures: number;
  readonly elapsedMs: number;
  readonly medianMs: number;
}

export function rateOf({ signatures, elapsedMs }: Pace): number {
  return (1000 * signatures) / elapsedMs;
}

export interface LoadResult extends Pace {
  /** Of the program, including the module. */
  readonly processorMs: number;
  readonly p99Ms: number;
  readonly maxMs: number;
  readonly publicValue: string;
  readonly samples: readonly (readonly [input: number, signature: string])[];
}

/** Far more than are in progress at a time, so that no request has the same input twice. */
const inputCount = 10_000;
/** About the signed data of a DS or NSEC3 RRset. */
const messageBytes = 100;

/** @throws if a call fails, or a sampled signature is invalid */
export async function signLoad(
  program: string,
  { module, env }: Token,
  { type, threads, seconds, onStart }: LoadPlan,
): Promise<LoadResult> {
  const input = Buffer.concat(Array.from({ length: inputCount }, (_, i) => inputOf(type, i)));
  const numbers = [type.mechanism, threads, seconds, input.length / inputCount];
  const { stdout } = await succeed(program, [module, type.name, ...numbers.map(String)], {
    env,
    input,
    timeoutMs: (seconds + 300) * 1000,
    onScreen: (text) => (text.includes("started\n") ? onStart?.() : undefined),
  });
  const result = JSON.parse(stdout.toString("utf8")) as LoadResult;
  const jwk = type.jwk(Buffer.from(result.publicValue, "hex"));
  const key = {
    key: createPublicKey({ key: jwk, format: "jwk" }),
    dsaEncoding: "ieee-p1363",
  } as const;
  for (const [index, signature] of result.samples) {
    if (!verify(type.digest, messageOf(index), key, Buffer.from(signature, "hex"))) {
      throw new Error(`${module} returned an invalid ${type.name} signature`);
    }
  }
  return result;
}

function messageOf(index: number): Buffer {
  return Buffer.from(String(index).padStart(messageBytes));
}

function inputOf({ digest, prefix = "" }: KeyType, index: number): Buffer {
  const message = messageOf(index);
  return digest === undefined ? message : Buffer.from(prefix + hash(digest, message), "hex");
}
