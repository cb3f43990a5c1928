/**
 * @module The file in which the daemon keeps its tokens' object lists, so that a name server finds its keys after a
 * boot without the cluster. It is a cache of public data. Unlike a snapshot of THSM_KEY, it is never the basis of later
 * state, so it stays usable after upgrades, roster changes and any downtime. Changes are appended.
 */
import { hash } from "node:crypto";
import { constants, type Stats } from "node:fs";
import { lstat } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { deserialize, serialize } from "node:v8";
import {
  eraseDrafts,
  IdentityLock,
  readClientConfig,
  readSecretFile,
  writeFileDurably,
} from "../client/index.js";
import { describeError } from "../base/errors.js";
import type { Logger } from "../base/log.js";
import { writeFile } from "../base/process/files.js";
import { compact, type Entry } from "./object-index.js";
import { Writer } from "./rpc/codec.js";

const maxBytes = 512 << 20;
const digestBytes = 32;
const headBytes = 4 + digestBytes;
const appendDurably = constants.O_WRONLY | constants.O_APPEND | constants.O_DSYNC;
/** The file is rewritten when it has this many more replaced entries than current ones. */
const slackEntries = 1000;

/** By id. Undefined removes an entry. */
type Changes = Map<string, Entry | undefined>;

export class SavedObjects {
  /** How long a reply waits for a write. */
  readonly maxWaitMs: number = 1000;
  /** What the file has, or will have after the next write. */
  readonly entries: Map<string, Entry> = new Map();
  /** Resolves when `entries` has been read. False if the file is missing or damaged, is another client's, or another user can write it. */
  readonly isUsable: Promise<boolean>;
  readonly #path: string;
  /** The client's identity key, so that the list of another cluster is never used. */
  readonly #keyId: string;
  readonly #log: Logger;
  #pending: Changes = new Map();
  /** The number of entries in the file, including replaced ones. */
  #written = 0;
  /** Identifies the file as this process left it. Any other file is replaced. */
  #stamp: string | undefined;
  #writing: Promise<void>;
  #writers = 0;
  #isFailing = false;

  constructor(path: string, keyId: string, log: Logger) {
    this.#path = path;
    this.#keyId = keyId;
    this.#log = log;
    this.isUsable = this.#read().catch(() => false);
    this.#writing = this.isUsable.then(() => undefined);
  }

  /** @throws HsmError `ERR_INVALID_CONFIG`, `ERR_UNTRUSTED_FILE` */
  static async of(clientFile: string, log: Logger): Promise<SavedObjects> {
    const config = await readClientConfig(clientFile);
    const path = join(config.outboxDirectory, `objects.${config.name}.cache`);
    return new SavedObjects(path, (await IdentityLock.of(config)).keyId, log);
  }

  /** Whether the disk may lack a change. After a failure, only the periodic write tries again. */
  get isBehind(): boolean {
    return (
      !this.#isFailing && (this.#pending.size > 0 || this.#writers > 0 || this.#stamp === undefined)
    );
  }

  set(id: string, entry: Entry | undefined): void {
    if (!isDeepStrictEqual(this.entries.get(id), entry)) this.#pending.set(id, entry);
    this.#apply(id, entry);
  }

  /** Resolves when the file has all entries, or the failure is logged. */
  write(): Promise<void> {
    this.#writers++;
    this.#writing = this.#writing.then(() => this.#write()).finally(() => this.#writers--);
    return this.#writing;
  }

  #apply(id: string, entry: Entry | undefined): void {
    if (entry === undefined) this.entries.delete(id);
    else this.entries.set(id, entry);
  }

  async #read(): Promise<boolean> {
    const stamp = stampOf(await lstat(this.#path));
    const bytes = await readSecretFile(this.#path, maxBytes);
    this.entries.clear();
    let at = 0;
    // A power cut may have torn the last record. No application was shown its objects.
    while (at + headBytes < bytes.length) {
      const body = bytes.subarray(at + headBytes, at + headBytes + bytes.readUInt32BE(at));
      if (!this.#headOf(body).equals(bytes.subarray(at, at + headBytes))) break;
      const changes: Changes = deserialize(body);
      for (const [id, entry] of changes) {
        if (entry?.objects) entry.objects = compact(entry.objects);
        this.#apply(id, entry);
      }
      this.#written += changes.size;
      at += headBytes + body.length;
    }
    // Whatever was set during the read is newer, but the file may already have it.
    const newer = this.#pending;
    this.#pending = new Map();
    for (const [id, entry] of newer) this.set(id, entry);
    if (at > 0 && at === bytes.length) this.#stamp = stamp;
    return at > 0;
  }

  async #write(): Promise<void> {
    const path = this.#path;
    try {
      const present = await lstat(path).then(stampOf, () => "");
      const mayAppend =
        present === this.#stamp && this.#written < 2 * this.entries.size + slackEntries;
      const changes = mayAppend ? this.#pending : this.entries;
      if (mayAppend && changes.size === 0) return;
      const body = serialize(changes);
      const record = Buffer.concat([this.#headOf(body), body]);
      this.#written = (mayAppend ? this.#written : 0) + changes.size;
      [this.#pending, this.#stamp] = [new Map(), undefined];
      if (mayAppend) {
        await writeFile(path, record, { flag: appendDurably });
      } else {
        await eraseDrafts(dirname(path), basename(path));
        await writeFileDurably(path, record, 0o600);
      }
      this.#stamp = stampOf(await lstat(path));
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

  #headOf(body: Buffer): Buffer {
    const text = `thsm/v2 objects\0${this.#keyId}\0${hash("sha256", body)}`;
    return new Writer()
      .u32(body.length)
      .fixed(hash("sha256", text, "buffer"))
      .finish();
  }
}

function stampOf({ ino, size, mode, ctimeMs }: Stats): string {
  return [ino, size, mode, ctimeMs].join();
}
