/**
 * @module Stores key shares in one file per dealing, encrypted with AES-256-GCM under a key derived from the
 * node's secret. The files are useless without the secret, and a file swapped for that of another key or
 * dealing fails to decrypt. The secret outlives the shares, so the ciphertexts are erased from memory too.
 */
import { hkdfSync, randomBytes, timingSafeEqual } from "node:crypto";
import { mkdir, readdir, rename, stat } from "node:fs/promises";
import { join } from "node:path";
import { HsmError, reasonOf, withDetail } from "../../errors.js";
import {
  eraseDrafts,
  eraseFile,
  isMissing,
  readIfPresent,
  readSecretFile,
  requireSafeDirectory,
  requireSecretFiles,
  syncDirectory,
  writeSecretFile,
} from "../../identity/secret-file.js";
import { decrypt, encrypt, tagLength } from "../../native/symmetric.js";
import { joinSecrets } from "../../native/secrets.js";

const secretLength = 32;
const saltLength = 16;
const nonceLength = 12;
/** File format 1: magic ‖ salt ‖ nonce ‖ ciphertext ‖ tag. */
const magic = Buffer.from("THSMKS\0\x01", "latin1");
const headerLength = magic.length + saltLength + nonceLength;
/** The file of a key's first dealing is named by the key id alone. Later ones add the proposal's hash. */
const shareFile = /^([0-9a-f]{32})(?:-([0-9a-f]{64}))?\.share$/;

/** What a stored share belongs to. All of it is authenticated. */
export interface ShareBinding {
  readonly key: string;
  readonly epoch: number;
  readonly party: number;
  /** Hash of the `proposed` event. */
  readonly proposal: string;
}

/** A file in the store. That of a first dealing has no hash in its name. */
export interface StoredShare {
  readonly key: string;
  readonly proposal: string | undefined;
}

type DealingId = Pick<ShareBinding, "key" | "epoch" | "proposal">;
/** By key id, the hashes in the names of its files. */
type Files = Map<string, readonly StoredShare["proposal"][]>;

export class KeyStore {
  readonly #directory: string;
  readonly #secret: Buffer;
  readonly #present: Files;

  private constructor(directory: string, secret: Buffer, present: Files) {
    this.#directory = directory;
    this.#secret = secret;
    this.#present = present;
  }

  /**
   * Opens the shares in `dataDir`, and generates the node's secret if there is none yet.
   * @throws HsmError `ERR_UNTRUSTED_FILE`; `ERR_INVALID_CONFIG` if there are shares but the secret is missing
   */
  static async open(dataDir: string): Promise<KeyStore> {
    const directory = join(dataDir, "keys");
    await mkdir(directory, { recursive: true, mode: 0o700 });
    await eraseDrafts(directory);
    // A killed process may have renamed or removed a share without syncing, and this one will report on what it finds.
    await syncDirectory(directory);
    const path = join(dataDir, "secret");
    if ((await sharesIn(directory)).size === 0 && (await readIfPresent(path)) === undefined) {
      await writeSecretFile(path, randomBytes(secretLength));
    }
    return await KeyStore.inspect(dataDir);
  }

  /** As `open`, but changes nothing. The directory of a node that has never run gives an empty store. */
  static async inspect(dataDir: string): Promise<KeyStore> {
    const directory = join(dataDir, "keys");
    const present = await sharesIn(directory);
    const path = join(dataDir, "secret");
    const lost = (fault: string): HsmError => {
      const text = `${fault}: restore it. If it is lost, run rm -rf ${path} ${directory}, start the node, and let thsm status guide the repair of its shares`;
      return withDetail(new HsmError("ERR_INVALID_CONFIG", text), { kind: "secret-lost", fault });
    };
    if (await stat(path).then(() => false, isMissing)) {
      if (present.size === 0) return new KeyStore(directory, Buffer.alloc(0), present);
      throw lost(`${path} is missing`);
    }
    const secret = await readSecretFile(path);
    if (secret.length !== secretLength) throw lost(`${path}: expected ${secretLength} bytes`);
    const store = new KeyStore(directory, secret, present);
    // No other user may be able to read or replace a share.
    if (!(await stat(directory).then(() => false, isMissing)))
      await requireSafeDirectory(directory);
    await requireSecretFiles(store.shares.map((share) => store.#pathOf(share)));
    return store;
  }

  /** Why the secret on disk would not open the shares after a restart. Undefined if it would. */
  async secretFault(): Promise<string | undefined> {
    const path = join(this.#directory, "..", "secret");
    const advice =
      "until you repair this file, the node accepts no new share, and a restart loses all its shares";
    try {
      const onDisk = await readSecretFile(path);
      const isSame = onDisk.length === secretLength && timingSafeEqual(onDisk, this.#secret);
      onDisk.fill(0);
      return isSame ? undefined : `${path} has changed; ${advice}`;
    } catch (error) {
      return `${reasonOf(error)}; ${advice}`;
    }
  }

  /** Changes whenever the share's file is written, replaced, removed, or gets another owner or mode. */
  async stampOf(share: DealingId): Promise<string> {
    return await stat(this.#path(share)).then(
      ({ ino, size, ctimeMs, mode, uid }) => [ino, size, ctimeMs, mode, uid].join(" "),
      () => "",
    );
  }

  /** Checks what can be checked without the share's binding. @throws as `load` */
  async requireWellFormed(share: StoredShare): Promise<void> {
    (await readShareFile(this.#pathOf(share))).fill(0);
  }

  /** The key id of each stored share. */
  get keys(): readonly string[] {
    return this.shares.map(({ key }) => key);
  }

  get shares(): readonly StoredShare[] {
    return [...this.#present.keys()].flatMap((key) => this.sharesOf(key));
  }

  sharesOf(key: string): StoredShare[] {
    return this.#present.get(key)?.map((proposal) => ({ key, proposal })) ?? [];
  }

  hasShareOf(key: string): boolean {
    return this.#present.has(key);
  }

  /** Whether a file has this dealing's name. All proposals of one key id share the name of the first dealing. */
  has(share: DealingId): boolean {
    return this.#present.get(share.key)?.includes(hashInName(share)) === true;
  }

  /** As `has`, but the file of a first dealing must also open under this binding. */
  async holds(binding: ShareBinding): Promise<boolean> {
    if (binding.epoch > 0 || !this.has(binding)) return this.has(binding);
    try {
      (await this.load(binding)).fill(0);
      return true;
    } catch (error) {
      if (!(error instanceof HsmError)) throw error;
      const bytes = await readIfPresent(this.#path(binding));
      // Zeros remain when a release up to 0.2.0 is killed between overwriting and removing a file.
      const isGone = bytes === undefined || bytes.every((byte) => byte === 0);
      bytes?.fill(0);
      if (isGone) await this.erase(binding);
      else if (error.code !== "ERR_INVALID_KEY_SHARE") throw error;
      return false;
    }
  }

  /** Stores a share durably and atomically. `share` is secret; the caller erases it. */
  async save(binding: ShareBinding, share: Uint8Array): Promise<void> {
    const bytes = this.seal(binding, share);
    await writeSecretFile(this.#path(binding), bytes).finally(() => bytes.fill(0));
    if (!this.has(binding)) addFile(this.#present, binding.key, hashInName(binding));
  }

  /** The content of a share's file, which the caller erases. */
  seal(binding: ShareBinding, share: Uint8Array): Uint8Array {
    const salt = randomBytes(saltLength);
    const nonce = randomBytes(nonceLength);
    const key = this.#deriveKey(salt, binding.key);
    const sealed = encrypt({ key, nonce, associated: associatedData(binding) }, share);
    const bytes = joinSecrets([magic, salt, nonce, sealed]);
    for (const used of [key, sealed]) used.fill(0);
    return bytes;
  }

  /**
   * Returns the plaintext share, which the caller erases.
   * @throws HsmError `ERR_INVALID_KEY_SHARE` when the file is damaged or belongs to another dealing,
   * `ERR_INVALID_CONFIG`, `ERR_UNTRUSTED_FILE`
   */
  async load(binding: ShareBinding): Promise<Uint8Array> {
    const path = this.#path(binding);
    const bytes = await readShareFile(path);
    const salt = bytes.subarray(magic.length, magic.length + saltLength);
    const key = this.#deriveKey(salt, binding.key);
    const nonce = bytes.subarray(magic.length + saltLength, headerLength);
    try {
      return decrypt(
        { key, nonce, associated: associatedData(binding) },
        bytes.subarray(headerLength),
      );
    } catch (cause) {
      throw new HsmError(
        "ERR_INVALID_KEY_SHARE",
        `cannot decrypt ${path}: the file is damaged, or belongs to another key, dealing or node`,
        {
          cause,
        },
      );
    } finally {
      for (const used of [key, bytes]) used.fill(0);
    }
  }

  /** Overwrites and removes the share of a dealing. Does nothing when there is none. */
  async erase(share: DealingId): Promise<void> {
    const path = this.#path(share);
    // After a crash, zeros under the share's name would pass for a share. The next start erases a draft.
    const draft = `${path}.0.tmp`;
    try {
      await rename(path, draft);
      await syncDirectory(this.#directory);
    } catch (error) {
      if (!isMissing(error)) throw error;
    }
    await eraseFile(draft);
    const left = this.#present.get(share.key)?.filter((hash) => hash !== hashInName(share)) ?? [];
    if (left.length > 0) this.#present.set(share.key, left);
    else this.#present.delete(share.key);
  }

  #path(share: DealingId): string {
    return this.#pathOf({ key: share.key, proposal: hashInName(share) });
  }

  #pathOf({ key, proposal }: StoredShare): string {
    return join(this.#directory, `${proposal === undefined ? key : `${key}-${proposal}`}.share`);
  }

  #deriveKey(salt: Uint8Array, key: string): Buffer {
    return Buffer.from(hkdfSync("sha256", this.#secret, salt, `thsm/v1 key share\0${key}`, 32));
  }
}

function hashInName({ epoch, proposal }: DealingId): string | undefined {
  return epoch === 0 ? undefined : proposal;
}

function addFile(files: Files, key: string, hash: string | undefined): void {
  files.set(key, files.get(key)?.concat(hash) ?? [hash]);
}

async function readShareFile(path: string): Promise<Buffer> {
  const bytes = await readSecretFile(path);
  if (bytes.length < headerLength + tagLength || !bytes.subarray(0, magic.length).equals(magic)) {
    throw new HsmError("ERR_INVALID_KEY_SHARE", `${path} is not a key share file`);
  }
  return bytes;
}

async function sharesIn(directory: string): Promise<Files> {
  const files: Files = new Map();
  const names = await readdir(directory).catch((error: unknown) => {
    if (isMissing(error)) return [];
    throw error;
  });
  for (const name of names) {
    const [, key, hash] = shareFile.exec(name) ?? [];
    if (key !== undefined) addFile(files, key, hash);
  }
  return files;
}

function associatedData({ key, epoch, party, proposal }: ShareBinding): Buffer {
  return Buffer.from(["thsm/v1 key share", key, epoch, party, proposal].join("\0"), "utf8");
}
