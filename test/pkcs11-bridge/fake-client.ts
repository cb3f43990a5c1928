/**
 * @module A whole HSM in one object, for the tests of the bridge: real RSA by node:crypto, a state
 * file that survives `kill -9`, and failures on demand. Not a threshold scheme at all.
 */
import {
  constants,
  createECDH,
  createHash,
  createPrivateKey,
  generateKeyPair,
  privateDecrypt,
  privateEncrypt,
  randomBytes,
  sign,
  type KeyObject,
} from "node:crypto";
import { appendFileSync, existsSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import { promisify } from "node:util";
import { ecdsaCurveOf, ecdsaCurves, p256 } from "../../src/scheme/ecdsa/curves.js";
import type {
  CallOptions,
  ClientFigures,
  DecryptInput,
  DestroyResult,
  GenerateKeyOptions,
  Hash,
  HsmClient,
  KeyAlgorithm,
  KeyBond,
  KeyCatalog,
  KeyInfo,
  KeySummary,
  Names,
  PinState,
  RelabelOptions,
  SigningSession,
  SignInput,
  StoreObjectOptions,
  TokenObject,
} from "../../src/client/api.js";
import { defaultPolicyOf } from "../../src/client/index.js";
import { unpad } from "../../src/client/padding.js";
import { HsmError, WrongPinError, type HsmErrorCode } from "../../src/base/errors.js";
import { IdentityKey } from "../../src/identity/identity-key.js";

interface StoredKey {
  readonly operationId: string;
  readonly pem: string;
  readonly info: KeyInfo;
}

export interface FakeOptions {
  readonly tokens: readonly string[];
  /** Keys and PIN live here when given, else in memory. */
  readonly stateFile?: string;
  readonly pin?: string;
  readonly signDelayMs?: number;
  readonly keygenDelayMs?: number;
  /** So many keys on the first token that are only for show. */
  readonly keyCount?: number;
  /** Each key generation that begins adds the line "key", and each signature the line "sign". */
  readonly traceFile?: string;
}

const digestInfoPrefixes: Readonly<Record<Hash, string>> = {
  sha1: "3021300906052b0e03021a05000414",
  sha224: "302d300d06096086480165030402040500041c",
  sha256: "3031300d060960864801650304020105000420",
  sha384: "3041300d060960864801650304020205000430",
  sha512: "3051300d060960864801650304020305000440",
};

const maxWrongPins = 3;

export class FakeClient implements HsmClient {
  readonly backupKeepers: readonly string[] = [];
  readonly name = "fake";
  readonly tokens: readonly string[];
  /** Of the same tokens. */
  otherClients: readonly string[] = [];
  connected = true;
  figures = (): Promise<ClientFigures> =>
    Promise.resolve({
      client: this.name,
      software: "0.0.0",
      isConnected: this.connected,
      certificateEnds: {},
      signing: undefined,
    });
  keysRevision = 1;
  unlocked = false;
  /** For each session that was closed, whether its end could be signed. */
  readonly closedUnlocked: boolean[] = [];
  /** How long the end of a session takes until it is signed. */
  closeDelayMs = 0;
  catchUp = (): Promise<void> => Promise.resolve();
  #held: Promise<void> | undefined;
  pin: string;
  /** Every call but lock() fails with this while it is set. */
  failure: HsmErrorCode | undefined;
  /** How many keys were read, in full or as summaries. */
  reads = 0;
  readonly #listeners = new Set<(summary: KeySummary) => void>();
  signs = 0;
  generations = 0;
  inFlight = 0;
  maxInFlight = 0;
  readonly openedFor: string[] = [];
  readonly prepared: number[] = [];
  readonly #options: FakeOptions;
  readonly #keys: StoredKey[] = [];
  readonly #objects: TokenObject[] = [];
  readonly #parsed = new Map<string, KeyObject>();
  readonly #identity = new IdentityKey(randomBytes(32));
  #wrongPins = 0;

  constructor(options: FakeOptions) {
    this.#options = options;
    this.tokens = options.tokens;
    this.pin = options.pin ?? "1234";
    if (options.stateFile !== undefined && existsSync(options.stateFile)) {
      const stored = JSON.parse(readFileSync(options.stateFile, "utf8"), revive) as StoredKey[];
      this.#keys.push(...stored);
      this.keysRevision += stored.length;
    }
    this.addKeysForShow(options.keyCount ?? 0);
  }

  addKeysForShow(count: number): void {
    for (let i = 0; i < count; i++) {
      const key = this.#forShow(this.#keys.length);
      this.#keys.push(key);
      for (const listener of this.#listeners) listener(summaryOf(key.info));
    }
  }

  async unlock(pin: string | Uint8Array, _signal?: AbortSignal): Promise<Uint8Array> {
    this.#maybeFail();
    this.#checkPin(Buffer.from(pin).toString());
    this.unlocked = true;
    return this.#ticket();
  }

  async pinState(): Promise<PinState> {
    this.#maybeFail();
    return { wrong: this.#wrongPins, left: maxWrongPins - this.#wrongPins };
  }

  async changePin(oldPin: string, newPin: string, _signal?: AbortSignal): Promise<Uint8Array> {
    this.#maybeFail();
    this.#checkPin(oldPin);
    this.pin = newPin;
    return this.#ticket();
  }

  async checkRecoveryCode(recoveryCode: string): Promise<void> {
    this.#maybeFail();
    if (recoveryCode !== "recovery")
      throw new HsmError("ERR_WRONG_PIN", "wrong recovery passphrase");
  }

  async resetPin(recoveryCode: string, newPin: string): Promise<Uint8Array> {
    await this.checkRecoveryCode(recoveryCode);
    if (newPin.length < 4) throw new HsmError("ERR_INVALID_ARGUMENT", "a PIN has 4 to 255 bytes");
    this.#wrongPins = 0;
    this.pin = newPin;
    return this.#ticket();
  }

  async unlockWithTicket(ticket: Uint8Array): Promise<void> {
    this.#maybeFail();
    if (!this.#ticket().equals(ticket)) throw new HsmError("ERR_WRONG_PIN", "stale ticket");
    this.unlocked = true;
  }

  lock(): void {
    this.unlocked = false;
  }

  async keys(token: string): Promise<readonly KeyInfo[]> {
    this.#maybeFail();
    this.reads += this.#keys.length;
    return this.#keys.filter(({ info }) => info.token === token).map(({ info }) => info);
  }

  keyOrigins(): never {
    throw new Error("the daemon does not ask for origins");
  }

  async keyCatalog(): Promise<KeyCatalog> {
    this.#maybeFail();
    return {
      get: (keyId) => this.key(keyId),
      summaries: () => {
        this.reads += this.#keys.length;
        return this.#keys.map(({ info }) => summaryOf(info));
      },
      onChange: (listener) => {
        this.#listeners.add(listener);
        return () => void this.#listeners.delete(listener);
      },
      catchUp: () => this.catchUp(),
    };
  }

  key(keyId: string): KeyInfo | undefined {
    this.reads++;
    return this.#keys.find(({ info }) => info.keyId === keyId)?.info;
  }

  /** Signatures stay in flight until the test calls the returned function. */
  holdSignatures(): () => void {
    let release = (): void => {};
    this.#held = new Promise((resolve) => (release = resolve));
    return release;
  }

  async generateKey(options: GenerateKeyOptions): Promise<KeyInfo> {
    this.#maybeFail();
    const operationId = Buffer.from(options.operationId ?? randomBytes(16)).toString("hex");
    const before = this.#keys.find((stored) => stored.operationId === operationId);
    if (before !== undefined) return before.info;
    this.generations++;
    if (this.#options.traceFile !== undefined) appendFileSync(this.#options.traceFile, "key\n");
    await delay(this.#options.keygenDelayMs ?? 0, undefined, { signal: options.signal });
    const { algorithm = "rsa" } = options;
    const modulusBits = algorithm === "rsa" ? (options.modulusBits ?? 2048) : 0;
    const privateKey = await newKey(algorithm, modulusBits);
    const { n = "", x = "", y = "" } = privateKey.export({ format: "jwk" });
    const half = (text: string): Buffer => Buffer.from(text, "base64url");
    const defaults = defaultPolicyOf(algorithm);
    const info: KeyInfo = {
      keyId: randomBytes(16).toString("hex"),
      token: options.token,
      label: options.label,
      id: options.id ?? randomBytes(20),
      algorithm,
      modulusBits,
      modulus: half(n),
      publicExponent: algorithm === "rsa" ? Uint8Array.of(1, 0, 1) : new Uint8Array(0),
      ...(algorithm === "ed25519" ? { point: half(x) } : {}),
      ...(ecdsaCurveOf(algorithm)
        ? { point: Buffer.concat([Buffer.of(4), half(x), half(y)]) }
        : {}),
      threshold: 2,
      mayBeStolen: 1,
      exposures: [],
      parties: ["a", "b", "c"],
      lacking: [],
      epoch: 0,
      dealtAt: "2026-01-01T00:00:00.000Z",
      older: [],
      policy: {
        encodings:
          options.policy?.encodings ??
          (algorithm === "rsa"
            ? ["pkcs1v15", "pkcs1v15-opaque", "pss", "raw"]
            : defaults.encodings),
        hashes: options.policy?.hashes ?? ["sha256", "sha384", "sha512"],
        maxInputs: 64,
        proofs: "on-failure",
      },
      state: "active",
      createdAt: new Date().toISOString(),
      ...(options.publicNames === undefined ? {} : { publicNames: options.publicNames }),
      ...(options.bond === undefined
        ? {}
        : { owner: options.bond.owner, ends: options.bond.ends.toISOString() }),
    };
    const pem = privateKey.export({ type: "pkcs8", format: "pem" });
    this.#keys.push({ operationId, pem, info });
    this.#changed(info);
    return info;
  }

  clientsOf(): readonly string[] {
    return ["fake", ...this.otherClients];
  }

  async removePublicHalf(keyId: string): Promise<void> {
    this.#change(keyId, { isPublicRemoved: true });
  }

  async letKeyGo(keyId: string, ends: Date): Promise<void> {
    this.#change(keyId, { letGo: ["fake"], ends: ends.toISOString() });
  }

  async keepKey(keyId: string): Promise<void> {
    this.#change(keyId, { letGo: [] });
  }

  async makeKeyPermanent(keyId: string, names: Names): Promise<void> {
    await this.relabelKey(keyId, names);
    const index = this.#keys.findIndex(({ info }) => info.keyId === keyId);
    const stored = this.#keys[index];
    if (stored === undefined) throw new HsmError("ERR_UNKNOWN_KEY", "no such key");
    const { owner: _owner, ends: _ends, ...info } = stored.info;
    this.#keys[index] = { ...stored, info };
    this.#changed(info);
  }

  async endSessionKey(keyId: string, owner: string): Promise<boolean> {
    const stored = this.#keys.find(({ info }) => info.keyId === keyId);
    if (stored !== undefined && stored.info.owner !== owner) return false;
    await this.destroyKey(keyId);
    return true;
  }

  async extendKey(keyId: string, { owner, ends }: KeyBond): Promise<void> {
    this.#change(keyId, { owner, ends: ends.toISOString() });
  }

  #change(keyId: string, change: Partial<KeyInfo>): void {
    this.#maybeFail();
    const index = this.#keys.findIndex(({ info }) => info.keyId === keyId);
    const stored = this.#keys[index];
    if (stored === undefined) throw new HsmError("ERR_UNKNOWN_KEY", "no such key");
    this.#keys[index] = { ...stored, info: { ...stored.info, ...change } };
    this.#changed(this.#keys[index].info);
  }

  importKey(): Promise<never> {
    return Promise.reject(new HsmError("ERR_UNSUPPORTED_MECHANISM", "there are no nodes"));
  }

  redealKeys(): Promise<never> {
    return Promise.reject(new HsmError("ERR_UNSUPPORTED_MECHANISM", "there are no nodes"));
  }

  refreshKeys(): Promise<never> {
    return this.redealKeys();
  }

  restoreKeys(): Promise<never> {
    return this.redealKeys();
  }

  draftGuard(): Promise<never> {
    return this.redealKeys();
  }

  draftMove(): Promise<never> {
    return this.redealKeys();
  }

  submitStatement(): Promise<never> {
    return this.redealKeys();
  }

  reportSkr(): Promise<never> {
    return this.redealKeys();
  }

  vetoStatement(): Promise<never> {
    return this.redealKeys();
  }

  statements(): Promise<never> {
    return this.redealKeys();
  }

  backups(): Promise<never[]> {
    return Promise.resolve([]);
  }

  async destroyKey(keyId: string): Promise<DestroyResult> {
    this.#maybeFail();
    const index = this.#keys.findIndex(({ info }) => info.keyId === keyId);
    if (index < 0) throw new HsmError("ERR_UNKNOWN_KEY", "no such key");
    for (const { info } of this.#keys.splice(index, 1))
      this.#changed({ ...info, state: "destroyed" });
    const erased = ["a", "b", "c"];
    const none = { pending: [], scheduled: [], lost: [], isRevivable: false };
    return { keyId, threshold: 2, mayBeStolen: 1, erased, ...none, beyondRecovery: true };
  }

  destroyedKeys(): Promise<never[]> {
    return Promise.resolve([]);
  }

  async relabelKey(keyId: string, names: Names, { half }: RelabelOptions = {}): Promise<void> {
    const info = this.#keys.find((one) => one.info.keyId === keyId)?.info;
    const { label = "", id = Buffer.of() } = info ?? {};
    const publicNames = { label, id, ...info?.publicNames };
    if (half === "private") this.#change(keyId, { ...names, publicNames });
    else if (half === "public") this.#change(keyId, { publicNames: { ...publicNames, ...names } });
    else this.#change(keyId, { ...names, publicNames: { ...publicNames, ...names } });
  }

  async objects(token: string): Promise<readonly TokenObject[]> {
    this.#maybeFail();
    return this.#objects.filter((one) => one.token === token);
  }

  async storeObject(options: StoreObjectOptions): Promise<TokenObject> {
    this.#maybeFail();
    const { token, kind, label, id, value, fields = {}, description = {} } = options;
    const objectId = Buffer.from(options.operationId ?? randomBytes(16)).toString("hex");
    const known = this.#objects.find((one) => one.objectId === objectId);
    if (known !== undefined) return known;
    const object = { objectId, token, kind, label, id, value, fields, description };
    this.#objects.push(object);
    this.#changed();
    return object;
  }

  async relabelObject(objectId: string, { label, id }: Names): Promise<void> {
    this.#maybeFail();
    const index = this.#objects.findIndex((one) => one.objectId === objectId);
    const known = this.#objects[index];
    if (known === undefined) throw new HsmError("ERR_UNKNOWN_KEY", "no such object");
    this.#objects[index] = { ...known, label: label ?? known.label, id: id ?? known.id };
    this.#changed();
  }

  async removeObject(objectId: string): Promise<void> {
    this.#maybeFail();
    const index = this.#objects.findIndex((one) => one.objectId === objectId);
    if (index < 0) throw new HsmError("ERR_UNKNOWN_KEY", "no such object");
    this.#objects.splice(index, 1);
    this.#changed();
  }

  async openSession(token: string, application: string): Promise<SigningSession> {
    this.#maybeFail();
    this.openedFor.push(application);
    return {
      id: randomBytes(16).toString("base64url"),
      token,
      sign: (input, options) => this.#sign(input, options),
      decrypt: (input) => this.#decrypt(input),
      close: async () => {
        if (this.closeDelayMs > 0) await delay(this.closeDelayMs);
        this.closedUnlocked.push(this.unlocked);
      },
    };
  }

  prepareKey(modulusBits: number): void {
    this.prepared.push(modulusBits);
  }

  async close(): Promise<void> {}

  async #sign(input: SignInput, options?: CallOptions): Promise<Uint8Array> {
    this.#maybeFail();
    if (!this.unlocked) throw new HsmError("ERR_NOT_LOGGED_IN", "locked");
    this.signs++;
    this.inFlight++;
    this.maxInFlight = Math.max(this.maxInFlight, this.inFlight);
    try {
      const { signDelayMs, traceFile } = this.#options;
      if (traceFile !== undefined) appendFileSync(traceFile, "sign\n");
      await this.#held;
      if (signDelayMs !== undefined) await delay(signDelayMs, undefined, options);
      const stored = this.#keys.find(({ info }) => info.keyId === input.keyId);
      if (stored === undefined) throw new HsmError("ERR_UNKNOWN_KEY", "no such key");
      const key = this.#parsed.get(input.keyId) ?? createPrivateKey(stored.pem);
      this.#parsed.set(input.keyId, key);
      if (input.encoding === "eddsa") return sign(null, input.data, key);
      if (input.encoding === "ecdsa") return signDigest(key, input.data);
      return privateEncrypt({ key, ...padding(input) }, block(input, stored.info));
    } finally {
      this.inFlight--;
    }
  }

  #checkPin(pin: string): void {
    if (this.#wrongPins >= maxWrongPins) throw new HsmError("ERR_PIN_LOCKED", "PIN locked");
    if (pin !== this.pin) {
      this.#wrongPins++;
      throw new WrongPinError(maxWrongPins - this.#wrongPins, "wrong PIN");
    }
    this.#wrongPins = 0;
  }

  async #decrypt(input: DecryptInput): Promise<Uint8Array> {
    this.#maybeFail();
    if (!this.unlocked) throw new HsmError("ERR_NOT_LOGGED_IN", "locked");
    const stored = this.#keys.find(({ info }) => info.keyId === input.keyId);
    if (stored === undefined) throw new HsmError("ERR_UNKNOWN_KEY", "no such key");
    const key = createPrivateKey(stored.pem);
    if (input.ciphertext.every((byte) => byte === 0)) {
      throw new HsmError("ERR_DECRYPT_FAILED", "cannot decrypt");
    }
    let opened;
    try {
      opened = privateDecrypt({ key, padding: constants.RSA_NO_PADDING }, input.ciphertext);
    } catch {
      throw new HsmError("ERR_DECRYPT_FAILED", "cannot decrypt");
    }
    return unpad(opened, input, this.#identity);
  }

  #forShow(number: number): StoredKey {
    const info: KeyInfo = {
      keyId: randomBytes(16).toString("hex"),
      token: this.tokens[0] ?? "",
      label: `key ${number}`,
      id: randomBytes(20),
      algorithm: "rsa",
      modulusBits: 2048,
      modulus: Buffer.concat([Buffer.of(0x80), randomBytes(255)]),
      publicExponent: Uint8Array.of(1, 0, 1),
      threshold: 2,
      mayBeStolen: 1,
      exposures: [],
      parties: ["a", "b", "c"],
      lacking: [],
      epoch: 0,
      dealtAt: "2026-01-01T00:00:00.000Z",
      older: [],
      policy: { encodings: ["pkcs1v15"], hashes: ["sha256"], maxInputs: 64, proofs: "on-failure" },
      state: "active",
      createdAt: new Date().toISOString(),
    };
    return { operationId: info.keyId, pem: "", info };
  }

  #ticket(): Buffer {
    return createHash("sha256").update(`ticket ${this.pin}`).digest();
  }

  #maybeFail(): void {
    if (this.failure !== undefined) throw new HsmError(this.failure, "failure on demand");
  }

  #changed(key?: KeyInfo): void {
    if (key !== undefined) for (const listener of this.#listeners) listener(summaryOf(key));
    this.keysRevision++;
    const file = this.#options.stateFile;
    if (file === undefined) return;
    writeFileSync(`${file}.new`, JSON.stringify(this.#keys));
    renameSync(`${file}.new`, file);
  }
}

/** The cast lets summaries gain fields that the daemon does not read. */
function summaryOf(key: KeyInfo): KeySummary {
  const { label, id } = key.publicNames ?? {};
  const publicNames = { label, id: id && Buffer.from(id).toString("hex") };
  const names = { id: Buffer.from(key.id).toString("hex"), publicNames };
  return { letGo: [], ...key, ...names } as unknown as KeySummary;
}

async function newKey(algorithm: KeyAlgorithm, modulusLength: number): Promise<KeyObject> {
  if (algorithm === "rsa") {
    return (await promisify(generateKeyPair)("rsa", { modulusLength })).privateKey;
  }
  return algorithm === "ed25519"
    ? (await promisify(generateKeyPair)("ed25519")).privateKey
    : (
        await promisify(generateKeyPair)("ec", {
          namedCurve: (ecdsaCurveOf(algorithm) ?? p256).name,
        })
      ).privateKey;
}

/** ECDSA of a digest as it is: OpenSSL signs messages only. */
function signDigest(key: KeyObject, digest: Uint8Array): Uint8Array {
  const { order, openssl, numberLength } =
    ecdsaCurves.find((curve) => curve.openssl === key.asymmetricKeyDetails?.namedCurve) ?? p256;
  const numberOf = (bytes: Uint8Array): bigint =>
    BigInt(`0x0${Buffer.from(bytes).toString("hex")}`);
  const secret = numberOf(Buffer.from(key.export({ format: "jwk" }).d ?? "", "base64url"));
  const ecdh = createECDH(openssl);
  const r = numberOf(ecdh.generateKeys().subarray(1, 1 + numberLength)) % order;
  const nonce = numberOf(ecdh.getPrivateKey());
  let inverse = 1n;
  for (let bit = BigInt(8 * numberLength - 1); bit >= 0n; bit--) {
    inverse = (inverse * inverse) % order;
    if (((order - 2n) >> bit) & 1n) inverse = (inverse * nonce) % order;
  }
  const s = (inverse * (numberOf(digest.subarray(0, numberLength)) + r * secret)) % order;
  return Buffer.from(
    [r, s].map((one) => one.toString(16).padStart(2 * numberLength, "0")).join(""),
    "hex",
  );
}

function padding({ encoding }: SignInput): { padding: number } {
  const isBlock = encoding === "raw" || encoding === "pss";
  return { padding: isBlock ? constants.RSA_NO_PADDING : constants.RSA_PKCS1_PADDING };
}

function block(input: SignInput, key: KeyInfo): Uint8Array {
  if (input.encoding === "pss") return emsaPss(input, key);
  if (input.hash === undefined) return input.data;
  return Buffer.concat([Buffer.from(digestInfoPrefixes[input.hash], "hex"), input.data]);
}

/** RFC 8017 section 9.1.1. */
function emsaPss({ hash, data, saltLength }: SignInput, { modulusBits }: KeyInfo): Buffer {
  if (hash === undefined) throw new HsmError("ERR_INVALID_ARGUMENT", "hash missing");
  const length = modulusBits / 8;
  const salt = randomBytes(saltLength ?? data.length);
  const digest = createHash(hash).update(Buffer.alloc(8)).update(data).update(salt).digest();
  const db = Buffer.alloc(length - digest.length - 1);
  if (db.length < salt.length + 1) throw new HsmError("ERR_INVALID_ARGUMENT", "salt too long");
  db[db.length - salt.length - 1] = 1;
  salt.copy(db, db.length - salt.length);
  for (let counter = 0, at = 0; at < db.length; counter++) {
    const number = Buffer.alloc(4);
    number.writeUInt32BE(counter);
    for (const byte of createHash(hash).update(digest).update(number).digest()) {
      if (at < db.length) db.writeUInt8(db.readUInt8(at) ^ byte, at);
      at++;
    }
  }
  db.writeUInt8(db.readUInt8(0) & 0x7f, 0);
  return Buffer.concat([db, digest, Buffer.of(0xbc)]);
}

/** Buffers come out of JSON as `{type: "Buffer", data}`; typed arrays as objects with indices. */
function revive(_key: string, value: unknown): unknown {
  if (typeof value !== "object" || value === null) return value;
  if ("type" in value && value.type === "Buffer" && "data" in value) {
    return Buffer.from(value.data as number[]);
  }
  return "0" in value && !Array.isArray(value) ? Uint8Array.from(Object.values(value)) : value;
}
