/**
 * @module The node's share files, one for each dealing. `load` is the only source of a stored share, and `erase` the only
 * place that removes one.
 */
import { stat } from "node:fs/promises";
import { join } from "node:path";
import { HsmError, reasonOf } from "../../base/errors.js";
import {
  eraseFile,
  isMissing,
  listIfPresent,
  readIfPresent,
  readSecretFile,
  requireSafeDirectory,
  requireSecretFiles,
  syncDirectory,
  writeSecretFile,
} from "../../identity/secret-file.js";
import { mkdir, rename } from "../../base/process/files.js";
import { stampOf } from "../../base/util/file-stamp.js";
import { settleConversion } from "./conversion.js";
import { hashOf, newSecret, SecretFile, secretLost, secretName } from "./node-secret.js";
import { canFetch } from "./sealing-key.js";
import {
  isShareFile,
  openShareFile,
  encryptShareFile,
  type ShareBinding,
  shareFileName,
} from "./share-file.js";

/** A file in the store. That of a first dealing has no hash in its name. */
export interface StoredShare {
  readonly key: string;
  readonly proposal: string | undefined;
}

export type DealingId = Pick<ShareBinding, "key" | "epoch" | "proposal">;
/** The hashes in the names of each key's files, by key id. */
type Files = Map<string, readonly StoredShare["proposal"][]>;

/** Which shares the node has. It gives no access to them. */
export type ShareIndex = Pick<KeyStore, "keys" | "shares" | "sharesOf" | "hasShareOf" | "has">;

type Unlock = (file: SecretFile) => Promise<Uint8Array> | Uint8Array | undefined;

const ifPossible: Unlock = (file) =>
  file.seal === undefined || canFetch(file.seal) ? file.unseal() : undefined;
export const withoutUnsealing: Unlock = (file) =>
  file.seal === undefined ? file.unseal() : undefined;

export class KeyStore {
  readonly #directory: string;
  readonly #secret: Uint8Array;
  /** The hash of the secret's file. */
  readonly #hash: string | undefined;
  /** The file as it was at the start, if the secret is sealed. */
  readonly #sealed: SecretFile | undefined;
  readonly #present: Files;

  private constructor(
    directory: string,
    secret: Uint8Array,
    file: SecretFile | undefined,
    present: Files,
  ) {
    this.#directory = directory;
    this.#secret = secret;
    this.#hash = file?.hash;
    this.#sealed = file?.seal === undefined ? undefined : file;
    this.#present = present;
  }

  /**
   * Opens the shares in `dataDir`, and generates the node's secret if there is neither a secret nor a share.
   * @throws HsmError `ERR_UNTRUSTED_FILE`; `ERR_INVALID_CONFIG` if the secret is missing or cannot be unsealed
   */
  static async open(dataDir: string): Promise<KeyStore> {
    const directory = join(dataDir, "keys");
    await mkdir(directory, { recursive: true, mode: 0o700 });
    let file = await SecretFile.read(dataDir);
    if (file === undefined && (await listShares(directory)).size === 0) {
      const made = newSecret();
      made.secret.fill(0);
      await writeSecretFile(join(dataDir, secretName), made.file).finally(() => made.file.fill(0));
      file = await SecretFile.read(dataDir);
    }
    // Nothing is erased before the secret is known to be usable.
    const store = await KeyStore.#with(dataDir, file, await file?.unseal());
    file?.erase();
    await settleConversion(dataDir, file);
    return store;
  }

  /**
   * As `open`, but changes nothing. The directory of a node that has never run gives an empty store. The store is locked
   * if `unlock` gives no secret, or if a conversion is unfinished.
   */
  static async inspect(dataDir: string, unlock: Unlock = ifPossible): Promise<KeyStore> {
    const file = await SecretFile.read(dataDir);
    return await KeyStore.#with(
      dataDir,
      file,
      file?.isNext === false ? await unlock(file) : undefined,
    );
  }

  static async #with(
    dataDir: string,
    file: SecretFile | undefined,
    secret: Uint8Array = new Uint8Array(),
  ): Promise<KeyStore> {
    const directory = join(dataDir, "keys");
    const path = join(dataDir, secretName);
    const store = new KeyStore(directory, secret, file, await listShares(directory));
    if (file === undefined && store.#present.size > 0) throw secretLost(path, `${path} is missing`);
    // No other user may be able to read or replace a share.
    if (!(await stat(directory).then(() => false, isMissing)))
      await requireSafeDirectory(directory);
    await requireSecretFiles(store.shares.map((share) => store.#pathOf(share)));
    return store;
  }

  /** Whether this process lacks the secret that the directory has, so that it can decrypt no share. */
  get isLocked(): boolean {
    return this.#hash !== undefined && this.#secret.length === 0;
  }

  get isSealed(): boolean {
    return this.#sealed !== undefined;
  }

  /**
   * Fetches the sealing key again, as a restart would. It never runs a command that was put on the disk after the start.
   * @throws as `SecretFile.unseal`
   */
  async tryUnsealing(): Promise<void> {
    (await this.#sealed?.unseal())?.fill(0);
  }

  /** Why the secret on disk would not open the shares after a restart. Undefined if it would. */
  async secretFault(): Promise<string | undefined> {
    const path = join(this.#directory, "..", secretName);
    const advice =
      "until you repair this file, the node accepts no new share, and a restart loses all its shares";
    try {
      const onDisk = await readSecretFile(path);
      const isSame = hashOf(onDisk) === this.#hash;
      onDisk.fill(0);
      return isSame ? undefined : `${path} has changed; ${advice}`;
    } catch (error) {
      return `${reasonOf(error)}; ${advice}`;
    }
  }

  /** Changes whenever the share's file is written, replaced, removed, or gets another owner or mode. */
  stampOf(share: DealingId): Promise<string> {
    return Promise.resolve(stampOf(this.#path(share)));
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
    const bytes = this.encrypt(binding, share);
    await writeSecretFile(this.#path(binding), bytes).finally(() => bytes.fill(0));
    if (!this.has(binding)) addFile(this.#present, binding.key, hashInName(binding));
  }

  /** The content of a share's file, which the caller erases. */
  encrypt(binding: ShareBinding, share: Uint8Array): Uint8Array {
    return encryptShareFile(this.#secret, binding, share);
  }

  /**
   * Returns the plaintext share, which the caller erases.
   * @throws HsmError `ERR_INVALID_KEY_SHARE` when the file is damaged or belongs to another dealing,
   * `ERR_INVALID_CONFIG`, `ERR_UNTRUSTED_FILE`
   */
  async load(binding: ShareBinding): Promise<Uint8Array> {
    const path = this.#path(binding);
    const bytes = await readShareFile(path);
    try {
      return openShareFile(this.#secret, binding, bytes);
    } catch (cause) {
      throw new HsmError(
        "ERR_INVALID_KEY_SHARE",
        `cannot decrypt ${path}: the file is damaged, or belongs to another key, dealing or node`,
        {
          cause,
        },
      );
    } finally {
      bytes.fill(0);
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
}

function hashInName({ epoch, proposal }: DealingId): string | undefined {
  return epoch === 0 ? undefined : proposal;
}

function addFile(files: Files, key: string, hash: string | undefined): void {
  files.set(key, files.get(key)?.concat(hash) ?? [hash]);
}

async function readShareFile(path: string): Promise<Buffer> {
  const bytes = await readSecretFile(path);
  if (!isShareFile(bytes)) {
    throw new HsmError("ERR_INVALID_KEY_SHARE", `${path} is not a key share file`);
  }
  return bytes;
}

async function listShares(directory: string): Promise<Files> {
  const files: Files = new Map();
  const names = await listIfPresent(directory);
  for (const name of names) {
    const [, key, hash] = shareFileName.exec(name) ?? [];
    if (key !== undefined) addFile(files, key, hash);
  }
  return files;
}
