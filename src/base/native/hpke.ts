/**
 * @module HPKE (RFC 9180: base mode, X25519, HKDF-SHA256, AES-256-GCM) whose secrets can be erased. The library runs the
 * protocol. Its own primitives would leave every key in memory that only the garbage collector frees, so it gets those of
 * `symmetric.ts`, and each call erases what they have returned.
 */
import { randomBytes } from "node:crypto";
import { Dhkem, LABEL_DKP_PRK, LABEL_SK, XCryptoKey, type DhkemPrimitives } from "@hpke/common";
import { Aes256Gcm, CipherSuite, HkdfSha256, KemId, type AeadEncryptionContext } from "@hpke/core";
import {
  eraseSecret,
  eraseWhenCollected,
  holdSecret,
  joinSecrets,
  type Secret,
} from "./secrets.js";
import { decrypt, encrypt, hmac, x25519 } from "./symmetric.js";

type Bytes = ArrayBufferLike | ArrayBufferView;

const keyLength = 32;
const basePoint = Uint8Array.from({ length: keyLength }, (_, i) => (i === 0 ? 9 : 0));
const empty = new Uint8Array();

/** A key pair. The private half is in locked memory, and the library sees only the public one. */
export class HpkeKey extends XCryptoKey {
  #secret: Secret | undefined;

  /** Takes over the private key. */
  constructor(bytes: Uint8Array) {
    const secret = holdSecret(bytes);
    bytes.fill(0);
    super("X25519", x25519(secret, basePoint), "private");
    this.#secret = secret;
    eraseWhenCollected(this, secret);
  }

  /** Generates a key, or derives it from a secret `seed` of at least 32 bytes, which the caller erases. */
  static async create(seed?: Uint8Array): Promise<HpkeKey> {
    if (seed === undefined) return new HpkeKey(randomBytes(keyLength));
    return await withSuite(async (_suite, kdf) => {
      const pseudorandom = await kdf.labeledExtract(empty, LABEL_DKP_PRK, seed);
      return new HpkeKey(view(await kdf.labeledExpand(pseudorandom, LABEL_SK, empty, keyLength)));
    });
  }

  /** The caller erases the plaintext. @throws Error */
  async open(enc: Uint8Array, info: Uint8Array, ciphertext: Uint8Array): Promise<Uint8Array> {
    const recipientKey = { privateKey: this, publicKey: this };
    return view(await withSuite((suite) => suite.open({ recipientKey, enc, info }, ciphertext)));
  }

  /** @internal */
  exchange(peer: Uint8Array): Uint8Array {
    if (this.#secret === undefined) throw new Error("the one-time key is erased");
    return x25519(this.#secret, peer);
  }

  erase(): void {
    if (this.#secret !== undefined) eraseSecret(this.#secret);
    this.#secret = undefined;
  }
}

/** The caller erases `secret`. @throws Error for an invalid public key */
export async function hpkeEncrypt(
  publicKey: Uint8Array,
  info: Uint8Array,
  secret: Uint8Array,
): Promise<{ enc: Uint8Array; ciphertext: Uint8Array }> {
  const recipientPublicKey = new XCryptoKey("X25519", publicKey, "public");
  const { enc, ct } = await withSuite((suite, _kdf, keep) =>
    // The library would copy a view, and not erase the copy.
    suite.seal({ recipientPublicKey, info }, keep(joinSecrets([secret])).buffer),
  );
  return { enc: view(enc), ciphertext: view(ct) };
}

/** Registers a secret for erasure, and returns it. */
type Keep = <T extends Uint8Array | HpkeKey>(secret: T) => T;

/** `kdf` is that of the KEM. */
async function withSuite<T>(
  use: (suite: CipherSuite, kdf: Hkdf, keep: Keep) => Promise<T>,
): Promise<T> {
  const secrets: (Uint8Array | HpkeKey)[] = [];
  const keep: Keep = (secret) => (secrets.push(secret), secret);
  const kdf = new Hkdf(keep);
  const kem = Object.assign(new Dhkem(KemId.DhkemX25519HkdfSha256, curveOf(keep), kdf), {
    secretSize: keyLength,
  });
  try {
    return await use(new CipherSuite({ kem, kdf: new Hkdf(keep), aead: new Gcm() }), kdf, keep);
  } finally {
    for (const secret of secrets) {
      if (secret instanceof HpkeKey) secret.erase();
      else secret.fill(0);
    }
  }
}

function curveOf(keep: Keep): DhkemPrimitives {
  return {
    serializePublicKey: (key) => Promise.resolve(bufferOf(joinSecrets([publicBytesOf(key)]))),
    deserializePublicKey: (key) => Promise.resolve(new XCryptoKey("X25519", view(key), "public")),
    generateKeyPair() {
      const key = keep(new HpkeKey(randomBytes(keyLength)));
      return Promise.resolve({ privateKey: key, publicKey: key });
    },
    dh: (own, peer) =>
      own instanceof HpkeKey
        ? Promise.resolve(bufferOf(keep(own.exchange(publicBytesOf(peer)))))
        : unused(),
    serializePrivateKey: unused,
    deserializePrivateKey: unused,
    importKey: unused,
    deriveKeyPair: unused,
    derivePublicKey: unused,
  };
}

/** RFC 5869, for at most one block of output. */
class Hkdf extends HkdfSha256 {
  readonly #keep: Keep;

  constructor(keep: Keep) {
    super();
    this.#keep = keep;
  }

  override buildLabeledIkm(label: Uint8Array, ikm: Uint8Array): Uint8Array {
    return this.#keep(joinSecrets([super.buildLabeledIkm(label, empty), ikm]));
  }

  override extract(salt: Bytes, ikm: Bytes): Promise<ArrayBuffer> {
    const key = salt.byteLength === 0 ? new Uint8Array(this.hashSize) : view(salt);
    return Promise.resolve(bufferOf(this.#keep(hmac(key, view(ikm)))));
  }

  override expand(prk: Bytes, info: Bytes, length: number): Promise<ArrayBuffer> {
    if (length > this.hashSize) return unused();
    const block = this.#keep(hmac(view(prk), Buffer.concat([view(info), Uint8Array.of(1)])));
    return Promise.resolve(bufferOf(this.#keep(joinSecrets([block.subarray(0, length)]))));
  }

  override async extractAndExpand(
    salt: Bytes,
    ikm: Bytes,
    info: Bytes,
    length: number,
  ): Promise<ArrayBuffer> {
    return await this.expand(await this.extract(salt, ikm), info, length);
  }
}

class Gcm extends Aes256Gcm {
  override createEncryptionContext(key: Bytes): AeadEncryptionContext {
    const using =
      (transform: typeof encrypt): AeadEncryptionContext["seal"] =>
      (nonce, data, associated) => {
        const parameters = { key: view(key), nonce: view(nonce), associated: view(associated) };
        return Promise.resolve(bufferOf(transform(parameters, view(data))));
      };
    return { seal: using(encrypt), open: using(decrypt) };
  }
}

function unused(): Promise<never> {
  return Promise.reject(new Error("HPKE needs no such operation here"));
}

function publicBytesOf(key: object): Uint8Array {
  return key instanceof XCryptoKey ? key.key : empty;
}

/** The same memory, not a copy. */
function view(bytes: Bytes): Uint8Array {
  return ArrayBuffer.isView(bytes)
    ? new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.byteLength)
    : new Uint8Array(bytes);
}

/** The memory of a result of `secretBytes`, not a copy. */
function bufferOf({ buffer, byteLength }: Uint8Array): ArrayBuffer {
  if (buffer instanceof ArrayBuffer && buffer.byteLength === byteLength) return buffer;
  throw new TypeError("expected a whole buffer");
}
