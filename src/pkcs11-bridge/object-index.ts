/** @module Finds key pairs and stored objects by id, label, handle or owner, in constant time. */
import type { KeySummary, TokenObject } from "../client/index.js";
import { toHex } from "../base/util/encoding.js";
import { handlesOf } from "./objects.js";

/** An id is in hex. A pair is a handle without its lowest bit. An owner is an application's tag. */
export type Selector = readonly [by: "id" | "label" | "pair" | "owner", value: string | bigint];

/** A key pair or a stored object. */
export interface Entry {
  /** The key's id, or the object's after a prefix. */
  readonly id: string;
  readonly token: string;
  /** The selectors that find it, as `nameOf` writes them. */
  readonly names: readonly string[];
  /** The tag of the only application that sees this session key. */
  readonly owner?: string | undefined;
  /** As in a KEYS reply. Encoded on demand, because that takes seconds for thousands of keys. */
  objects?: readonly Buffer[];
}

export function keyEntry({ keyId, token, label, id, publicNames, owner }: KeySummary): Entry {
  const tag = owner?.split(".")[0];
  const names = namesOf(keyId, [id, publicNames.id], [label, publicNames.label]);
  if (tag !== undefined) names.push(nameOf(["owner", tag]));
  return { id: keyId, token, names, owner: tag };
}

export function entryIdOf({ objectId }: TokenObject): string {
  return `object ${objectId}`;
}

export function objectEntry(object: TokenObject): Entry {
  const { objectId, token, label, id } = object;
  return { id: entryIdOf(object), token, names: namesOf(objectId, [toHex(id)], [label]) };
}

/** Copies that own their memory. A small Buffer otherwise keeps its whole pool or file alive. */
export function compact(objects: readonly Buffer[]): Buffer[] {
  return objects.map((object) => Buffer.alloc(object.length, object));
}

function namesOf(
  keyId: string,
  ids: (string | undefined)[],
  labels: (string | undefined)[],
): string[] {
  const names = new Set([nameOf(["pair", handlesOf(keyId).publicKey >> 1n])]);
  for (const id of ids) if (id !== undefined) names.add(nameOf(["id", id]));
  // Applications see a label in UTF-8, which replaces lone surrogates.
  for (const label of labels)
    if (label !== undefined) names.add(nameOf(["label", Buffer.from(label).toString()]));
  return [...names];
}

function nameOf(selector: Selector): string {
  return selector.join(" ");
}

export class ObjectIndex {
  readonly #byId = new Map<string, Entry>();
  readonly #byName = new Map<string, Entry[]>();

  constructor(entries: Iterable<Entry> = []) {
    for (const entry of entries) this.set(entry.id, entry);
  }

  get(id: string): Entry | undefined {
    return this.#byId.get(id);
  }

  /** Without a selector, all of the token's entries. */
  select(token: string, selector?: Selector): Entry[] {
    const entries = selector
      ? (this.#byName.get(nameOf(selector)) ?? [])
      : [...this.#byId.values()];
    return entries.filter((entry) => entry.token === token);
  }

  /** Adds, replaces or removes an entry. */
  set(id: string, entry: Entry | undefined): void {
    for (const name of this.#byId.get(id)?.names ?? []) {
      const others = (this.#byName.get(name) ?? []).filter((one) => one.id !== id);
      if (others.length > 0) this.#byName.set(name, others);
      else this.#byName.delete(name);
    }
    if (entry === undefined) return void this.#byId.delete(id);
    this.#byId.set(id, entry);
    for (const name of entry.names) this.#byName.getOrInsert(name, []).push(entry);
  }
}
