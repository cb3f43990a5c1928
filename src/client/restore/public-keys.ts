/** @module Finds keys by their public key, so that a restore reads each record once, and not once for each backup. */
import type { KeyRecord } from "../../keys/key-record.js";
import type { KeyRecords } from "../keys/key-records.js";

export class PublicKeys {
  readonly close: () => void;
  readonly #keys: KeyRecords;
  readonly #unread: Set<string>;
  readonly #ids = new Map<string | undefined, Set<string>>();

  constructor(keys: KeyRecords) {
    this.#keys = keys;
    this.#unread = new Set([...keys.summaries()].map(({ keyId }) => keyId));
    this.close = keys.onChange(({ keyId }) => this.#unread.add(keyId));
  }

  /** The keys in any state that have this public key, oldest first. */
  find(publicKey: string): KeyRecord[] {
    for (const record of this.#recordsOf(this.#unread)) {
      const name = this.#keys.publicKey(record);
      this.#ids.getOrInsert(name, new Set()).add(record.keyId);
    }
    this.#unread.clear();
    const found = [...this.#recordsOf(this.#ids.get(publicKey) ?? [])];
    return found.filter((record) => this.#keys.publicKey(record) === publicKey);
  }

  *#recordsOf(ids: Iterable<string>): Iterable<KeyRecord> {
    for (const keyId of ids) {
      const record = this.#keys.record(keyId);
      if (record !== undefined) yield record;
    }
  }
}
