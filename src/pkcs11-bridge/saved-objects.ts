/**
 * @module The file in which the daemon keeps its tokens' object lists, so that a name server finds its keys after a
 * boot without the cluster. It is a cache of public data. Unlike a snapshot of THSM_KEY, it is never the basis of later
 * state, so it stays usable after upgrades, roster changes and any downtime.
 */
import { hash } from "node:crypto";
import { basename, dirname, join } from "node:path";
import { deserialize, serialize } from "node:v8";
import {
  eraseDrafts,
  IdentityLock,
  readClientConfig,
  readSecretFile,
  writeFileDurably,
} from "../client/index.js";
import { describeError } from "../errors.js";
import type { Logger } from "../log.js";

const maxBytes = 512 << 20;
const digestBytes = 32;

/** By token, the objects as encoded in a KEYS reply. */
export type ObjectLists = ReadonlyMap<string, readonly Buffer[]>;

export class SavedObjects {
  readonly #path: string;
  /** The client's identity key, so that the list of another cluster is never used. */
  readonly #keyId: string;
  readonly #log: Logger;
  #writing: Promise<void> = Promise.resolve();
  #isFailing = false;

  constructor(path: string, keyId: string, log: Logger) {
    this.#path = path;
    this.#keyId = keyId;
    this.#log = log;
  }

  /** @throws HsmError `ERR_INVALID_CONFIG`, `ERR_UNTRUSTED_FILE` */
  static async of(clientFile: string, log: Logger): Promise<SavedObjects> {
    const config = await readClientConfig(clientFile);
    const path = join(config.outboxDirectory, `objects.${config.name}.cache`);
    return new SavedObjects(path, (await IdentityLock.of(config)).keyId, log);
  }

  /** Undefined if the file is missing or damaged, is another client's, or another user can write it. */
  async read(): Promise<ObjectLists | undefined> {
    try {
      const bytes = await readSecretFile(this.#path, maxBytes);
      const body = bytes.subarray(digestBytes);
      return bytes.equals(this.#withDigest(body)) ? deserialize(body) : undefined;
    } catch {
      return undefined;
    }
  }

  /** Resolves when the file has these lists, or the failure is logged. */
  save(lists: ObjectLists): Promise<void> {
    this.#writing = this.#writing.then(() => this.#write(lists));
    return this.#writing;
  }

  async #write(lists: ObjectLists): Promise<void> {
    const path = this.#path;
    try {
      const bytes = this.#withDigest(serialize(lists));
      const present = await readSecretFile(path, maxBytes).catch(() => undefined);
      if (present?.equals(bytes) === true) return;
      await eraseDrafts(dirname(path), basename(path));
      await writeFileDurably(path, bytes, 0o600);
      this.#isFailing = false;
    } catch (error) {
      if (!this.#isFailing)
        this.#log.warn(
          { event: "cannot-save-the-objects", path, error: describeError(error) },
          "cannot save the list of objects, so after a restart applications may find no keys until the cluster is reachable",
        );
      this.#isFailing = true;
    }
  }

  #withDigest(body: Buffer): Buffer {
    const text = `thsm/v1 objects\0${this.#keyId}\0${hash("sha256", body)}`;
    return Buffer.concat([hash("sha256", text, "buffer"), body]);
  }
}
