/** @module The client's key lists, indexed by object handle. */
import { randomBytes } from "node:crypto";
import type { CallOptions, HsmClient, KeyInfo, TokenObject } from "../client/index.js";
import type { Application } from "./application.js";
import { handleOf, handlesOf, privateObject, publicObject, storedObject } from "./objects.js";
import { Writer } from "./rpc/codec.js";
import { isOwnedBy, ownerTagOf } from "./session-keys.js";

/** A page of a KEYS reply stays far below the frame limit. */
const pageBytes = 256 * 1024;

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

  async find(
    { client, application, options }: ListingContext,
    token: string,
    handle: bigint,
  ): Promise<ListedObject | undefined> {
    return (await this.#listing(client, token, application, options)).byHandle.get(handle);
  }

  /**
   * The body of a KEYS reply: one page of objects from index `first`, or "unchanged" if `known` is the current
   * revision.
   */
  async page(
    { client, application, options }: ListingContext,
    token: string,
    known: Uint8Array,
    first: number,
  ): Promise<Buffer> {
    const { revision, objects } = await this.#listing(client, token, application, options);
    const current = new Writer().fixed(this.#boot).u64(BigInt(revision)).finish();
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
