/** @module Lets a test replace a key's record without the events that would lead to it. */
import type { KeyRecord } from "../../src/keys/key-record.js";
import { KeyTable } from "../../src/keys/key-table.js";
import type { KeyDirectory } from "../../src/node/keys/key-directory.js";
import { KeyEntry } from "../../src/node/keys/key-entry.js";

export function setRecord(directory: KeyDirectory, record: KeyRecord): void {
  (directory.table as KeyTable).set(record);
}

export function entryIn(record: KeyRecord, dealing: string, node: string): KeyEntry {
  const table = new KeyTable();
  table.set(record);
  const context = { node, requested: new Set<KeyEntry>(), hasPublished: () => false };
  return new KeyEntry(table.get(record.keyId)!, dealing, context);
}
