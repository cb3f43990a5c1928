/** @module The client's key lists, indexed by object handle. Until the client has read them, searches get the saved ones. */
import { randomBytes } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import type { CallOptions, HsmClient, KeyInfo, TokenObject } from "../client/index.js";
import type { Application } from "./application.js";
import { isTransient } from "./errors-to-ckr.js";
import { handleOf, handlesOf, privateObject, publicObject, storedObject } from "./objects.js";
import { Writer } from "./rpc/codec.js";
import type { ObjectLists, SavedObjects } from "./saved-objects.js";
import { isOwnedBy, ownerTagOf } from "./session-keys.js";

/** A page of a KEYS reply stays far below the frame limit. */
const pageBytes = 256 * 1024;
/** Starts the revision of a saved list, and the known revision of a module that accepts one. */
const savedPrefix = Buffer.alloc(8, 0xff);
/** For this long after the start, searches wait for the cluster instead of getting a saved list. */
const startMs = 3000;
/** The longest wait for a slow disk, and for the cluster in a call that the module repeats until its own deadline. */
const briefMs = 1000;

/** The target of a handle: one half of a key pair, or another object. */
export type ListedObject =
  | { readonly half: "public" | "private"; readonly key: KeyInfo }
  | { readonly half: "neither"; readonly object: TokenObject };

/** Listings depend on the application, because a session key is visible only to its owner. */
type Requester = Pick<Application, "tag">;

interface Listing {
  readonly revision: number;
  /** Every object, encoded for a KEYS reply. */
  readonly objects: readonly Buffer[];
  readonly byHandle: ReadonlyMap<bigint, ListedObject>;
  /** Whether the listing omits session keys of this application. */
  omitsKeysOf(tag: string): boolean;
}

/** What a KEYS reply is cut from. */
interface List {
  /** The revision as the module sees it. */
  readonly current: Buffer;
  readonly objects: readonly Buffer[];
}

export interface ListingContext {
  readonly client: HsmClient;
  readonly application: Requester;
  readonly options: CallOptions;
}

/** Caches the object list of each token until the client's key directory changes. */
export class ObjectDirectory {
  // The client's revisions restart with each process. This prefix makes them unique.
  readonly #boot: Buffer = randomBytes(8);
  /** By token, or by token and application if the application has session keys. */
  readonly #listings = new Map<string, Listing>();
  /** Caches the encoded objects of each key, because keys are numerous and rarely change. */
  readonly #written = new WeakMap<KeyInfo, readonly Buffer[]>();
  readonly #file: SavedObjects | undefined;
  readonly #startedAt = performance.now();
  /** The file's content at the start. It is dropped when the client has read the keys. */
  #saved: Promise<ObjectLists | undefined> | undefined;
  #saving = { revision: -1, done: Promise.resolve() };

  constructor(file?: SavedObjects) {
    this.#file = file;
    this.#saved = file?.read();
  }

  /** Never uses a saved list, so no call acts on one. */
  async find(
    { client, application, options }: ListingContext,
    token: string,
    handle: bigint,
  ): Promise<ListedObject | undefined> {
    // Knot answers no query until it has tried to sign each zone.
    const brief = { ...options, timeoutMs: Math.min(options.timeoutMs ?? briefMs, briefMs) };
    return (await this.#listing(client, token, application, brief)).byHandle.get(handle);
  }

  /** Brings the file up to date, without session keys. @throws HsmError if the client has not read the keys yet */
  async save(client: HsmClient): Promise<void> {
    if (this.#file === undefined) return;
    const revision = client.keysRevision;
    const lists = new Map<string, readonly Buffer[]>();
    for (const token of client.tokens)
      lists.set(token, (await this.#listing(client, token, { tag: "" }, {})).objects);
    this.#saved = undefined;
    if (revision >= this.#saving.revision)
      this.#saving = { revision, done: this.#file.save(lists) };
    await this.#saving.done;
  }

  /**
   * The body of a KEYS reply: one page of objects from index `first`, or "unchanged" if `known` is the current
   * revision.
   */
  async page(
    context: ListingContext,
    token: string,
    known: Uint8Array,
    first: number,
  ): Promise<Buffer> {
    const acceptsSaved = savedPrefix.equals(known.subarray(0, savedPrefix.length));
    const saved = acceptsSaved ? await this.#savedList(context, token) : undefined;
    const { current, objects } = saved ?? (await this.#liveList(context, token));
    if (current.equals(known)) return new Writer().fixed(current).u8(0).finish();

    const page = new Writer();
    let count = 0;
    for (const object of objects.slice(first)) {
      if (page.size >= pageBytes) break;
      page.fixed(object);
      count++;
    }
    const head = new Writer().fixed(current).u8(1).u32(objects.length).u16(count);
    return head.fixed(page.finish()).finish();
  }

  async #liveList({ client, application, options }: ListingContext, token: string): Promise<List> {
    const { revision, objects } = await this.#listing(client, token, application, options);
    // An application can use only keys that it was sent. So its keys are on disk, whenever the power fails.
    const done = this.#saving.revision < revision ? this.save(client) : this.#saving.done;
    await Promise.race([done, delay(briefMs, undefined, { ref: false })]);
    return { current: new Writer().fixed(this.#boot).u64(BigInt(revision)).finish(), objects };
  }

  /** Undefined if there is none, or if the client has read the keys. */
  async #savedList({ client, options }: ListingContext, token: string): Promise<List | undefined> {
    const objects = (await this.#saved)?.get(token);
    if (objects === undefined) return undefined;
    const leftMs = this.#startedAt + startMs - performance.now();
    const timeoutMs = Math.min(options.timeoutMs ?? startMs, Math.max(1, leftMs));
    try {
      await client.keys(token, { ...options, timeoutMs });
      return undefined;
    } catch (error) {
      if (!isTransient(error)) throw error;
      return { current: Buffer.concat([savedPrefix, this.#boot]), objects };
    }
  }

  #write(key: KeyInfo): readonly Buffer[] {
    const known = this.#written.get(key);
    if (known !== undefined) return known;
    const written = [
      ...(key.isPublicRemoved === true ? [] : [publicObject(key)]),
      privateObject(key),
    ];
    this.#written.set(key, written);
    return written;
  }

  async #listing(
    client: HsmClient,
    token: string,
    { tag }: Requester,
    options: CallOptions,
  ): Promise<Listing> {
    const own = `${token}/${tag}`;
    for (const name of [own, token]) {
      const cached = this.#listings.get(name);
      if (cached?.revision === client.keysRevision && !cached.omitsKeysOf(tag)) return cached;
    }
    // Read the revision first: a concurrent change then marks this listing as stale, never as current.
    const revision = client.keysRevision;
    const all = await client.keys(token, options);
    const others = await client.objects(token, options);
    const hasOwn = all.some((key) => isOwnedBy(key, tag));
    const programs = new Set(all.map(ownerTagOf));
    const omitsKeysOf = (requester: string): boolean =>
      requester !== tag && programs.has(requester);
    const keys = all.filter(
      (key) =>
        (key.owner === undefined || isOwnedBy(key, tag)) &&
        key.letGo?.includes(client.name) !== true,
    );
    const byHandle = new Map<bigint, ListedObject>();
    for (const key of keys) {
      const { publicKey, privateKey } = handlesOf(key.keyId);
      if (key.isPublicRemoved !== true) byHandle.set(publicKey, { key, half: "public" });
      byHandle.set(privateKey, { key, half: "private" });
    }
    for (const object of others) byHandle.set(handleOf(object), { object, half: "neither" });
    const objects = [...keys.flatMap((key) => this.#write(key)), ...others.map(storedObject)];
    const listing = { revision, objects, byHandle, omitsKeysOf };
    for (const [name, { revision: old }] of this.#listings) {
      if (old !== revision) this.#listings.delete(name);
    }
    this.#listings.set(hasOwn ? own : token, listing);
    return listing;
  }
}
