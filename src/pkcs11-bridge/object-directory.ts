/** @module Answers searches from an index that follows the client's keys. Until the client has read them, searches get the saved ones. */
import { randomBytes } from "node:crypto";
import { setImmediate } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import type {
  CallOptions,
  HsmClient,
  KeyCatalog,
  KeyInfo,
  KeySummary,
  TokenObject,
} from "../client/index.js";
import { waitAtMost } from "../base/util/waiting.js";
import { isTransient } from "./errors-to-ckr.js";
import {
  compact,
  entryIdOf,
  keyEntry,
  objectEntry,
  ObjectIndex,
  type Entry,
  type Selector,
} from "./object-index.js";
import { privateObject, publicObject, storedObject } from "./objects.js";
import { Writer } from "./rpc/codec.js";
import type { ListRequest } from "./rpc/ops.js";
import type { SavedObjects } from "./saved-objects.js";

/** A page of a KEYS reply stays far below the frame limit. */
const pageBytes = 256 * 1024;
/** Starts the revision of a saved list, and the known revision of a module that accepts one. */
const savedPrefix = Buffer.alloc(8, 0xff);
/** For this long after the start, searches wait for the cluster instead of getting a saved list. */
const startMs = 3000;
/** The longest wait for a slow disk, and for the cluster in a call that the module repeats until its own deadline. */
const briefMs = 1000;
/** Searches must also work while NATS is silent. */
const catchUpMs = 500;
/** Work on many keys lets other calls run after this long. */
const turnMs = 5;
/** For this many of an application's latest pages, the list is kept from which the next page is cut. */
const keptLists = 4;
const contents = { unchanged: 0, whole: 1, excerpt: 2 } as const;

/** The target of a handle: one half of a key pair, or another object. */
export type ListedObject =
  | { readonly half: "public" | "private"; readonly key: KeyInfo }
  | { readonly half: "neither"; readonly object: TokenObject };

/** What a KEYS reply is cut from. */
interface List {
  /** The revision as the module sees it. */
  readonly current: Buffer;
  readonly objects: readonly Buffer[];
}

interface ListingContext {
  readonly client: HsmClient;
  /** A session key is visible only to its owner. */
  readonly application: { readonly tag: string };
  readonly options: CallOptions;
}

export class ObjectDirectory {
  // Revisions restart with each process. This prefix makes them unique.
  readonly #boot: Buffer = randomBytes(8);
  /** Increases when an application would see a change. Most key events change nothing for it. */
  #revision = 0;
  readonly #index = new ObjectIndex();
  #catalog: KeyCatalog | undefined;
  /** Certificates and data by their entries' ids, as of the client's revision `#storedAt`. */
  #stored = new Map<string, TokenObject>();
  #storedAt = -1;
  /** Entries whose objects must be encoded again before the next reply. */
  readonly #changed = new Set<Entry>();
  /** Lists that an application is reading. Without them, it would start again after every change. */
  readonly #reading = new WeakMap<object, readonly (readonly [next: string, list: List])[]>();
  readonly #file: SavedObjects | undefined;
  readonly #startedAt = performance.now();
  /** Built when the first search needs it, and dropped when the client has read the keys. */
  #savedIndex: ObjectIndex | undefined;

  constructor(file?: SavedObjects) {
    this.#file = file;
  }

  /** Never uses a saved list, so no call acts on one. */
  async find(
    context: ListingContext,
    token: string,
    handle: bigint,
  ): Promise<ListedObject | undefined> {
    const { client, options } = context;
    // Knot answers no query until it has tried to sign each zone.
    const brief = { ...options, timeoutMs: Math.min(options.timeoutMs ?? briefMs, briefMs) };
    const catalog = this.#catalog ?? (await this.#follow(client, brief));
    const isPrivate = (handle & 1n) === 1n;
    if (!isPrivate) await this.#followStored(client, brief);
    for (const { id } of visible(this.#index, context, token, ["pair", handle >> 1n])) {
      const [object, key] = [this.#stored.get(id), catalog.get(id)];
      if (isPrivate && key !== undefined) return { half: "private", key };
      if (!isPrivate && object !== undefined) return { half: "neither", object };
      if (key !== undefined && key.isPublicRemoved !== true) return { half: "public", key };
    }
    return undefined;
  }

  /** The selected keys that the application sees, and that pass the test. */
  async keys(
    context: ListingContext,
    token: string,
    selector: Selector | undefined,
    test: (key: KeyInfo) => boolean = () => true,
  ): Promise<KeyInfo[]> {
    const catalog = await this.#catalogFor(context, token, selector);
    const keys: KeyInfo[] = [];
    await inTurns(visible(this.#index, context, token, selector), ({ id }) => {
      const key = catalog.get(id);
      if (key !== undefined && test(key)) keys.push(key);
    });
    return keys;
  }

  /** Brings the file up to date, without session keys. @throws HsmError if the client has not read the keys yet */
  async save(client: HsmClient): Promise<void> {
    await this.#update(client, {});
    await this.#file?.isUsable;
    const entries = client.tokens.flatMap((token) => this.#index.select(token));
    const unsaved = entries.filter(({ id }) => this.#file?.entries.has(id) === false);
    await inTurns(unsaved, (entry) => this.#encode(entry));
    await this.#file?.write();
  }

  /** The body of a KEYS reply: one page of objects from index `first`, or "unchanged". */
  async page(context: ListingContext, request: ListRequest): Promise<Buffer> {
    const { token, known, first, selector } = request;
    const nameOf = (index: number): string => [token, index, selector].join(" ");
    const reading = this.#reading.get(context.application) ?? [];
    const { current, objects } =
      reading.findLast(([next]) => next === nameOf(first))?.[1] ??
      (await this.#savedList(context, request)) ??
      (await this.#liveList(context, request));
    const head = new Writer().fixed(current);
    if (!selector && current.equals(known)) return head.u8(contents.unchanged).finish();

    const page = new Writer();
    let end = first;
    for (let object; page.size < pageBytes && (object = objects[end]); end++) page.fixed(object);
    if (end < objects.length) {
      const others = (this.#reading.get(context.application) ?? []).slice(1 - keptLists);
      this.#reading.set(context.application, [...others, [nameOf(end), { current, objects }]]);
    }
    head.u8(selector ? contents.excerpt : contents.whole).u32(objects.length);
    return head
      .u16(end - first)
      .fixed(page.finish())
      .finish();
  }

  async #liveList(context: ListingContext, { token, known, selector }: ListRequest): Promise<List> {
    await this.#catalogFor(context, token, selector);
    await this.#update(context.client, context.options);
    // Read the revision first: a concurrent change then marks this list as stale, never as current.
    const current = new Writer().fixed(this.#boot).u64(BigInt(this.#revision)).finish();
    if (!selector && current.equals(known)) return { current, objects: [] };
    const entries = visible(this.#index, context, token, selector);
    await inTurns(entries, (entry) => this.#encode(entry));
    // An application can use only keys that it was sent. So its keys are on disk, whenever the power fails.
    if (this.#file?.isBehind === true) await waitAtMost(this.#file.maxWaitMs, this.#file.write());
    return { current, objects: entries.flatMap(({ objects = [] }) => objects) };
  }

  /** Undefined if the module accepts none, if there is none, or if the client has read the keys. */
  async #savedList(
    context: ListingContext,
    { token, known, selector }: ListRequest,
  ): Promise<List | undefined> {
    if (this.#catalog !== undefined || !savedPrefix.equals(known.subarray(0, 8))) return undefined;
    if (this.#file === undefined) return undefined;
    const { client, options } = context;
    const leftMs = this.#startedAt + startMs - performance.now();
    const timeoutMs = Math.min(options.timeoutMs ?? startMs, Math.max(1, leftMs));
    try {
      await this.#follow(client, { ...options, timeoutMs });
      return undefined;
    } catch (error) {
      if (!isTransient(error)) throw error;
    }
    if (!(await this.#file.isUsable)) return undefined;
    this.#savedIndex ??= new ObjectIndex(this.#file.entries.values());
    const objects = this.#savedIndex.select(token, selector).flatMap((one) => one.objects ?? []);
    return { current: Buffer.concat([savedPrefix, this.#boot]), objects };
  }

  /** A caller takes a missing key as final, although another process may just have made it. */
  async #catalogFor(
    context: ListingContext,
    token: string,
    selector: Selector | undefined,
  ): Promise<KeyCatalog> {
    const catalog = await this.#follow(context.client, context.options);
    const named = selector ? visible(this.#index, context, token, selector) : [];
    if (context.client.connected && named.every(({ id }) => this.#stored.has(id)))
      await waitAtMost(catchUpMs, catalog.catchUp()).catch(() => undefined);
    return catalog;
  }

  async #update(client: HsmClient, options: CallOptions): Promise<void> {
    await this.#follow(client, options);
    await this.#followStored(client, options);
    await inTurns([...this.#changed], (entry) => this.#encode(entry));
  }

  /** Builds the index, once the client has read the keys. */
  async #follow(client: HsmClient, options: CallOptions): Promise<KeyCatalog> {
    if (this.#catalog !== undefined) return this.#catalog;
    const catalog = await client.keyCatalog(options);
    const stored = await storedOf(client, options);
    // oxlint-disable-next-line typescript/no-unsafe-never -- another call may have built it meanwhile
    if (this.#catalog !== undefined) return this.#catalog;
    const entryOf = (key: KeySummary): Entry | undefined =>
      key.state === "active" && !key.letGo.includes(client.name) ? keyEntry(key) : undefined;
    for (const key of catalog.summaries()) this.#index.set(key.keyId, entryOf(key));
    // Signing must not wait for the disk.
    void this.#pruneFile(stored);
    catalog.onChange((key) => this.#set(key.keyId, entryOf(key), client));
    this.#savedIndex = undefined;
    return (this.#catalog = catalog);
  }

  /** Removes the entries that were destroyed or renamed while the daemon was down. */
  async #pruneFile(stored: ReadonlyMap<string, TokenObject>): Promise<void> {
    await this.#file?.isUsable;
    for (const { id, names } of this.#file?.entries.values() ?? []) {
      const isSame = stored.has(id) || isDeepStrictEqual(this.#index.get(id)?.names, names);
      if (!isSame) this.#file?.set(id, undefined);
    }
  }

  /** The client reports no changes of these objects, but a token has at most 1,000. */
  async #followStored(client: HsmClient, options: CallOptions): Promise<void> {
    const revision = client.keysRevision;
    if (revision === this.#storedAt) return;
    const stored = await storedOf(client, options);
    const before = this.#stored;
    [this.#stored, this.#storedAt] = [stored, revision];
    for (const id of before.keys()) if (!stored.has(id)) this.#set(id, undefined, client);
    for (const [id, object] of stored) {
      if (before.get(id) !== object) this.#set(id, objectEntry(object), client);
    }
  }

  #set(id: string, entry: Entry | undefined, { tokens }: HsmClient): void {
    const before = this.#index.get(id);
    if (!isDeepStrictEqual(before?.names, entry?.names)) {
      this.#index.set(id, entry);
      if (entry === undefined) this.#file?.set(id, undefined);
      this.#revision++;
    }
    const present = this.#index.get(id);
    if (present !== undefined && tokens.includes(present.token)) this.#changed.add(present);
  }

  #encode(entry: Entry): void {
    const { id, owner, objects: before } = entry;
    if (!this.#changed.delete(entry) && before !== undefined) return;
    const [object, key] = [this.#stored.get(id), this.#catalog?.get(id)];
    const publicHalf = key && key.isPublicRemoved !== true ? [publicObject(key)] : [];
    const stored = object ? [storedObject(object)] : [];
    entry.objects = compact(key ? [...publicHalf, privateObject(key)] : stored);
    if (before !== undefined && !isDeepStrictEqual(before, entry.objects)) this.#revision++;
    if (owner === undefined && this.#index.get(id) === entry) this.#file?.set(id, { ...entry });
  }
}

function visible(
  index: ObjectIndex,
  { application }: ListingContext,
  token: string,
  selector: Selector | undefined,
): Entry[] {
  return index
    .select(token, selector)
    .filter(({ owner = application.tag }) => owner === application.tag);
}

async function storedOf(
  client: HsmClient,
  options: CallOptions,
): Promise<Map<string, TokenObject>> {
  const lists = await Promise.all(client.tokens.map((token) => client.objects(token, options)));
  return new Map(lists.flat().map((object) => [entryIdOf(object), object]));
}

async function inTurns(entries: readonly Entry[], work: (entry: Entry) => void): Promise<void> {
  let untilMs = performance.now() + turnMs;
  for (const entry of entries) {
    work(entry);
    if (performance.now() < untilMs) continue;
    await setImmediate();
    untilMs = performance.now() + turnMs;
  }
}
