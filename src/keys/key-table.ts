/**
 * @module Holds the records of all keys. Only those that were used recently are objects. The others are compressed, which
 * takes a tenth of the memory, and lets a snapshot load without parsing them.
 */
import { deserialize, serialize } from "node:v8";
import { deflateRawSync, inflateRawSync } from "node:zlib";
import type { KeyRecord } from "./key-record.js";
import {
  buildOutline,
  digestPublicKey,
  extractShape,
  summarizeKey,
  type KeySummary,
} from "./key-summary.js";
import { isErasedKey } from "./pruning.js";

/** The keys that have one shape. */
export interface KeyGroup {
  readonly shape: string;
  readonly outline: KeyRecord;
  /** For compression: the serialised outline, which has the names of all fields. */
  readonly dictionary: Uint8Array;
  readonly keyIds: Set<string>;
}

export type TableState = (readonly [
  KeySummary,
  KeyGroup,
  packed: Uint8Array,
  isTombstone: boolean,
  wasTombstone: boolean,
])[];

export interface StoredKey {
  readonly summary: KeySummary;
  readonly group: KeyGroup;
  /** The current record. An unchanged one may be another object on the next access. */
  readonly record: KeyRecord;
  /** Its group's outline, with its own id and label. */
  readonly outline: KeyRecord;
  /** The key is erased for good, so later releases take its row instead of replaying its events. */
  readonly isTombstone: boolean;
}

const chunkSize = 8192;

class Row implements StoredKey {
  summary: KeySummary;
  group: KeyGroup;
  /** At least one of these two is set. */
  packed: Uint8Array | undefined;
  unpacked: KeyRecord | undefined;
  isTombstone = false;
  /** It has changed since it became a tombstone, so the snapshot does not list its earlier messages. */
  wasTombstone = false;
  readonly #load: (row: Row) => KeyRecord;

  constructor(summary: KeySummary, group: KeyGroup, load: (row: Row) => KeyRecord) {
    this.summary = summary;
    this.group = group;
    this.#load = load;
  }

  get record(): KeyRecord {
    return this.unpacked ?? this.#load(this);
  }

  get outline(): KeyRecord {
    return { ...this.group.outline, keyId: this.summary.keyId, label: this.summary.label };
  }

  pack(): Uint8Array {
    const options = { level: 1, chunkSize, dictionary: this.group.dictionary };
    // zlib returns a part of a larger buffer.
    return (this.packed ??= new Uint8Array(deflateRawSync(serialize(this.unpacked), options)));
  }
}

export class KeyTable {
  /** In order of proposal. `restore` reserves the places of the keys that are replayed. */
  readonly #rows = new Map<string, Row | undefined>();
  readonly #groups = new Map<string, KeyGroup>();
  /** The rows with an unpacked record, the oldest first. */
  readonly #recent = new Set<Row>();
  /** The keys with an open change or a scheduled end. */
  readonly #pending = new Set<Row>();
  /** By `keyDigest`, in order of proposal. Few members need it, so the first search builds it. */
  #byPublicKey: Map<string, Set<Row>> | undefined;
  readonly #listeners = new Set<(summary: KeySummary) => void>();
  readonly #capacity: number;

  constructor(capacity: number = 2048) {
    this.#capacity = capacity;
  }

  /** Turns the erased keys into tombstones, unless a node has yet to report its erasure, or `isDoubted` objects. */
  snapshot(isDoubted: (keyId: string) => boolean): TableState {
    return Array.from(this.#present, (row) => {
      const { keyId, state, awaits } = row.summary;
      row.isTombstone ||=
        state === "destroyed" &&
        awaits.length === 0 &&
        !isDoubted(keyId) &&
        isErasedKey(row.record);
      return [row.summary, row.group, row.pack(), row.isTombstone, row.wasTombstone];
    });
  }

  /**
   * If `isEarlier`, it takes only the tombstones. A release that changes their format must convert them here, or in `unpack`.
   * Returns false, and takes nothing, if a key needs a replay of the whole stream.
   */
  restore(state: TableState, isEarlier: boolean): boolean {
    if (
      isEarlier &&
      state.some(([, , , isTombstone, wasTombstone]) => wasTombstone && !isTombstone)
    )
      return false;
    for (const [summary, group, packed, isTombstone, wasTombstone] of state) {
      if (isEarlier && !isTombstone) {
        this.#rows.set(summary.keyId, undefined);
        group.keyIds.delete(summary.keyId);
        continue;
      }
      this.#groups.set(group.shape, group);
      this.#index(
        Object.assign(new Row(summary, group, this.#load), { packed, isTombstone, wasTombstone }),
      );
    }
    return true;
  }

  get(keyId: string): StoredKey | undefined {
    return this.#rows.get(keyId);
  }

  /** In order of proposal. */
  get keys(): Iterable<StoredKey> {
    return this.#present;
  }

  get #present(): IteratorObject<Row> {
    return this.#rows.values().filter((row) => row !== undefined);
  }

  /** The keys with an open change, and the active ones with a scheduled end. */
  get pending(): Iterable<StoredKey> {
    return this.#pending;
  }

  /**
   * The groups of keys that share an outline. Their number depends on the history of the cluster, and not on the number of
   * keys.
   */
  get groups(): Iterable<KeyGroup> {
    return this.#groups.values();
  }

  /** The present records of the keys that pass the test. Each is unpacked only when an iteration reaches it. */
  select(test: (summary: KeySummary) => boolean): Iterable<KeyRecord> {
    const rows = [...this.#present].filter(({ summary }) => test(summary));
    const held = rows.map(({ unpacked, packed, group }) => ({ unpacked, packed, group }));
    return {
      *[Symbol.iterator]() {
        for (const one of held) yield one.unpacked ?? unpack(one);
      },
    };
  }

  /** A token's proposed and active keys with this `dnskeyNameOf`, in order of proposal. It unpacks no other record. */
  withPublicKey(token: string, publicKey: string): KeyRecord[] {
    if (this.#byPublicKey === undefined) {
      this.#byPublicKey = new Map();
      for (const row of this.#present) this.#indexPublicKey(row);
    }
    const digest = digestPublicKey(publicKey);
    return [...(this.#byPublicKey.get(digest) ?? [])]
      .filter(({ summary }) => summary.keyDigest === digest && summary.token === token)
      .map(({ record }) => record);
  }

  /** For reports: every key as its outline, or else as its record if `needsRecord` says so. */
  outlines(needsRecord: (summary: KeySummary) => boolean = () => false): KeyRecord[] {
    return Array.from(this.keys, (key) => (needsRecord(key.summary) ? key.record : key.outline));
  }

  /** Calls the listener after each later change to a key, until the returned function is called. */
  onChange(listener: (summary: KeySummary) => void): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  set(record: KeyRecord): void {
    const summary = summarizeKey(record);
    const group = this.#join(record);
    const known = this.#rows.get(record.keyId);
    if (known !== undefined && known.group !== group) known.group.keyIds.delete(record.keyId);
    if (known?.group.keyIds.size === 0) this.#groups.delete(known.group.shape);
    const row = known ?? new Row(summary, group, this.#load);
    row.wasTombstone ||= row.isTombstone;
    this.#index(Object.assign(row, { summary, group, packed: undefined, isTombstone: false }));
    this.#keepUnpacked(row, record);
    for (const listener of this.#listeners) listener(summary);
  }

  #join(record: KeyRecord): KeyGroup {
    const facts = extractShape(record);
    const shape = JSON.stringify(facts);
    const group = this.#groups.getOrInsertComputed(shape, () =>
      newGroup(shape, buildOutline(facts)),
    );
    group.keyIds.add(record.keyId);
    return group;
  }

  #index(row: Row): void {
    const { keyId, hasOpenChange, state, ends } = row.summary;
    this.#rows.set(keyId, row);
    if (hasOpenChange || (state === "active" && ends !== undefined)) this.#pending.add(row);
    else this.#pending.delete(row);
    this.#indexPublicKey(row);
  }

  /** Rows are never removed, so a search compares each one's present digest. */
  #indexPublicKey(row: Row): void {
    const { keyDigest } = row.summary;
    if (keyDigest !== undefined) this.#byPublicKey?.getOrInsert(keyDigest, new Set()).add(row);
  }

  readonly #load = (row: Row): KeyRecord => this.#keepUnpacked(row, unpack(row));

  #keepUnpacked(row: Row, record: KeyRecord): KeyRecord {
    row.unpacked = record;
    this.#recent.add(row);
    if (this.#recent.size <= this.#capacity) return record;
    const [oldest = row] = this.#recent;
    oldest.pack();
    oldest.unpacked = undefined;
    this.#recent.delete(oldest);
    return record;
  }
}

export function countKeys(groups: readonly KeyGroup[]): number {
  return groups.reduce((sum, { keyIds }) => sum + keyIds.size, 0);
}

function newGroup(shape: string, outline: KeyRecord): KeyGroup {
  return { shape, outline, dictionary: serialize(outline), keyIds: new Set() };
}

function unpack({ packed = new Uint8Array(), group }: Pick<Row, "packed" | "group">): KeyRecord {
  return deserialize(inflateRawSync(packed, { chunkSize, dictionary: group.dictionary }));
}
