/** @module Keys as PKCS#11 objects: handles and attributes. */
import { createHash } from "node:crypto";
import { namedCurves } from "../dns/ecdsa-curves.js";
import type { KeyAlgorithm, KeyInfo, Names, TokenObject } from "../client/index.js";
import { cka, ckk, ckm, cko } from "./ckr.js";
import { hashingMechanismsOf, mechanismsOf } from "./key-policy.js";
import { Writer } from "./rpc/codec.js";
import { storedPublicKey, type PublicNumbers } from "./stored-public-key.js";

/** A key's two handles. They are the same in every process and after every restart. */
interface KeyHandles {
  readonly publicKey: bigint;
  readonly privateKey: bigint;
}

// The encodings of attribute values. The module converts numbers to the application's CK_ULONG.
const kinds = { bytes: 0, bool: 1, number: 2, sensitive: 3, numbers: 4 } as const;

const unavailable = 2n ** 64n - 1n;
const empty = new Uint8Array(0);

/** For each curve: the key type, the generation mechanism, and the DER of the curve's OID. */
const onCurve: Readonly<Partial<Record<KeyAlgorithm, readonly [number, number, Uint8Array]>>> = {
  ...Object.fromEntries(
    namedCurves.map(({ algorithm, oid }) => [algorithm, [ckk.EC, ckm.EC_KEY_PAIR_GEN, oid]]),
  ),
  ed25519: [ckk.EC_EDWARDS, ckm.EC_EDWARDS_KEY_PAIR_GEN, Buffer.from("06032b6570", "hex")],
};

function signs({ policy }: KeyInfo): boolean {
  return policy.encodings.some((encoding) => encoding !== "decrypt" && encoding !== "checkpoint");
}

function decrypts({ policy }: KeyInfo): boolean {
  return policy.encodings.includes("decrypt");
}

/** A handle has 62 bits of the key id, then one bit for private or public. Bit 63 is reserved for the module. */
export function handlesOf(keyId: string): KeyHandles {
  const bits = BigInt(`0x${keyId.slice(0, 16)}`) >> 2n;
  return { publicKey: bits << 1n, privateKey: (bits << 1n) | 1n };
}

class AttributeWriter {
  readonly #writer = new Writer();
  #count = 0;

  #add(type: number, kind: number, value: Uint8Array): this {
    this.#writer.u32(type).u8(kind).bytes(value);
    this.#count++;
    return this;
  }

  bytes(type: number, value: Uint8Array = empty): this {
    return this.#add(type, kinds.bytes, value);
  }

  text(type: number, value: string): this {
    return this.bytes(type, Buffer.from(value, "utf8"));
  }

  number(type: number, value: number | bigint): this {
    return this.#add(type, kinds.number, new Writer().u64(BigInt(value)).finish());
  }

  numbers(type: number, values: readonly number[]): this {
    const writer = new Writer();
    for (const value of values) writer.u64(BigInt(value));
    return this.#add(type, kinds.numbers, writer.finish());
  }

  bools(value: boolean, ...types: number[]): this {
    for (const type of types) this.#add(type, kinds.bool, Uint8Array.of(value ? 1 : 0));
    return this;
  }

  sensitive(...types: number[]): this {
    for (const type of types) this.#add(type, kinds.sensitive, empty);
    return this;
  }

  finish(handle: bigint): Buffer {
    return new Writer().u64(handle).u16(this.#count).fixed(this.#writer.finish()).finish();
  }
}

/** The object's one handle. */
export function handleOf({ objectId }: TokenObject): bigint {
  return handlesOf(objectId).publicKey;
}

/** A certificate, data or a stored public key, as one object of a KEYS reply. */
export function storedObject(object: TokenObject): Buffer {
  const publicKey = storedPublicKey(object);
  if (publicKey !== undefined) return storedPublicObject(object, publicKey);
  const { kind, label, value, id, fields, description = {} } = object;
  const { url = "", startDate = "", endDate = "" } = description;
  const writer = new AttributeWriter()
    .text(cka.LABEL, label)
    .bytes(cka.VALUE, value)
    .bools(true, cka.TOKEN, cka.MODIFIABLE, cka.COPYABLE, cka.DESTROYABLE)
    .bools(false, cka.PRIVATE);
  if (kind === "data") {
    writer
      .number(cka.CLASS, cko.DATA)
      .bytes(cka.APPLICATION, fields.application)
      .bytes(cka.OBJECT_ID, fields.objectId);
  } else {
    writer
      .number(cka.CLASS, cko.CERTIFICATE)
      .number(cka.CERTIFICATE_TYPE, 0)
      .number(cka.CERTIFICATE_CATEGORY, description.category ?? 0)
      .number(cka.JAVA_MIDP_SECURITY_DOMAIN, description.javaDomain ?? 0)
      .bytes(cka.CHECK_VALUE, createHash("sha1").update(value).digest().subarray(0, 3))
      .text(cka.URL, url)
      .bytes(cka.HASH_OF_SUBJECT_PUBLIC_KEY, description.subjectKeyHash)
      .bytes(cka.HASH_OF_ISSUER_PUBLIC_KEY, description.issuerKeyHash)
      .number(cka.NAME_HASH_ALGORITHM, description.keyHashMechanism ?? ckm.SHA_1)
      .bytes(cka.PUBLIC_KEY_INFO, description.publicKeyInfo)
      .bools(false, cka.TRUSTED)
      .bytes(cka.ID, id)
      .bytes(cka.SUBJECT, fields.subject)
      .bytes(cka.ISSUER, fields.issuer)
      .bytes(cka.SERIAL_NUMBER, fields.serialNumber)
      .text(cka.START_DATE, startDate)
      .text(cka.END_DATE, endDate);
  }
  return writer.finish(handleOf(object));
}

function storedPublicObject(object: TokenObject, key: PublicNumbers): Buffer {
  const writer = numbersOf(key, cko.PUBLIC_KEY);
  if (key.algorithm === "rsa") writer.number(cka.MODULUS_BITS, key.modulusBits);
  return writer
    .text(cka.LABEL, object.label)
    .bytes(cka.ID, object.id)
    .bytes(cka.SUBJECT, object.fields.subject)
    .bytes(cka.START_DATE, empty)
    .bytes(cka.END_DATE, empty)
    .number(cka.KEY_GEN_MECHANISM, unavailable)
    .bools(true, cka.TOKEN, cka.MODIFIABLE, cka.COPYABLE, cka.DESTROYABLE, cka.VERIFY)
    .bools(key.algorithm === "rsa", cka.ENCRYPT)
    .bools(false, cka.PRIVATE, cka.LOCAL, cka.DERIVE, cka.TRUSTED, cka.WRAP, cka.VERIFY_RECOVER)
    .finish(handleOf(object));
}

function numbersOf(key: PublicNumbers, objectClass: number): AttributeWriter {
  const writer = new AttributeWriter().number(cka.CLASS, objectClass);
  const [type = ckk.RSA, , params] = onCurve[key.algorithm] ?? [];
  if (params === undefined) {
    writer.bytes(cka.MODULUS, key.modulus).bytes(cka.PUBLIC_EXPONENT, key.publicExponent);
  } else {
    // The private key also has the point, because some applications read it there.
    const point = octetString(key.point ?? empty);
    writer.bytes(cka.EC_PARAMS, params).bytes(cka.EC_POINT, point);
  }
  return writer.number(cka.KEY_TYPE, type);
}

function common(
  key: KeyInfo,
  objectClass: number,
  { label, id }: Required<Names> = key,
): AttributeWriter {
  const [, generationMechanism = ckm.RSA_PKCS_KEY_PAIR_GEN] = onCurve[key.algorithm] ?? [];
  const needsData = key.needsPreimage === true && objectClass === cko.PRIVATE_KEY;
  const mechanisms = needsData ? hashingMechanismsOf(key.policy) : mechanismsOf(key.policy);
  return numbersOf(key, objectClass)
    .text(cka.LABEL, label)
    .bytes(cka.ID, id)
    .number(cka.KEY_GEN_MECHANISM, key.isImported === true ? unavailable : generationMechanism)
    .numbers(cka.ALLOWED_MECHANISMS, mechanisms)
    .bytes(cka.SUBJECT, empty)
    .bytes(cka.START_DATE, empty)
    .bytes(cka.END_DATE, empty)
    .bools(key.owner === undefined, cka.TOKEN)
    .bools(key.isImported !== true, cka.LOCAL)
    .bools(true, cka.MODIFIABLE)
    .bools(key.isUndestroyable !== true, cka.DESTROYABLE)
    .bools(false, cka.DERIVE);
}

/** DER, of fewer than 128 bytes. */
function octetString(bytes: Uint8Array): Uint8Array {
  return Buffer.concat([Uint8Array.of(0x04, bytes.length), bytes]);
}

/** The label and id of the public key object. */
export function publicNames({ label, id, publicNames: own }: KeyInfo): Required<Names> {
  return { label: own?.label ?? label, id: own?.id ?? id };
}

/** The public key, as one object of a KEYS reply. */
export function publicObject(key: KeyInfo): Buffer {
  const writer = common(key, cko.PUBLIC_KEY, publicNames(key));
  if (key.algorithm === "rsa") writer.number(cka.MODULUS_BITS, key.modulusBits);
  return writer
    .bools(true, cka.COPYABLE)
    .bools(signs(key), cka.VERIFY)
    .bools(decrypts(key), cka.ENCRYPT)
    .bools(false, cka.PRIVATE, cka.TRUSTED, cka.WRAP, cka.VERIFY_RECOVER)
    .finish(handlesOf(key.keyId).publicKey);
}

/** The private key, as one object of a KEYS reply. Its secret attributes have no values. */
export function privateObject(key: KeyInfo): Buffer {
  const writer = common(key, cko.PRIVATE_KEY);
  if (key.algorithm === "rsa") {
    writer
      .sensitive(cka.PRIVATE_EXPONENT, cka.PRIME_1, cka.PRIME_2)
      .sensitive(cka.EXPONENT_1, cka.EXPONENT_2, cka.COEFFICIENT);
  } else {
    writer.sensitive(cka.VALUE);
  }
  return writer
    .bools(true, cka.PRIVATE, cka.SENSITIVE)
    .bools(key.isImported !== true, cka.ALWAYS_SENSITIVE, cka.NEVER_EXTRACTABLE)
    .bools(signs(key), cka.SIGN)
    .bools(decrypts(key), cka.DECRYPT)
    .bools(false, cka.EXTRACTABLE, cka.UNWRAP, cka.SIGN_RECOVER, cka.COPYABLE)
    .bools(false, cka.ALWAYS_AUTHENTICATE, cka.WRAP_WITH_TRUSTED)
    .finish(handlesOf(key.keyId).privateKey);
}
