/** @module Derives the objects on each token from their events, by the same rules for clients and auditors. */
import { HsmError } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { ObjectStored, type ObjectDescribed, type TokenObjectEvent } from "./objects.js";

/** An object with all of its events applied. */
export interface KeptObject extends ObjectStored {
  readonly description?: ObjectDescribed;
}

/** Maximum number of objects per token. */
export const maxObjects = 1000;

export type ObjectsState = readonly [objects: Map<string, KeptObject>, gone: Set<string>];

export class TokenObjects {
  readonly #cluster: Pick<Cluster, "mayUse">;
  #objects = new Map<string, KeptObject>();
  /** Ids of removed objects, which cannot be reused. */
  #gone = new Set<string>();

  constructor(cluster: Pick<Cluster, "mayUse">) {
    this.#cluster = cluster;
  }

  snapshot(): ObjectsState {
    return [this.#objects, this.#gone];
  }

  restore(state: ObjectsState): void {
    [this.#objects, this.#gone] = state;
  }

  get(object: string): KeptObject | undefined {
    return this.#objects.get(object);
  }

  /** A token's objects, in the order in which they were stored. */
  of(token: string): KeptObject[] {
    return [...this.#objects.values()].filter((one) => one.token === token);
  }

  /** @throws HsmError `ERR_UNKNOWN_SENDER`, `ERR_CONFLICT` for an event that changes nothing */
  take(event: TokenObjectEvent): void {
    const { object, token, client } = event;
    if (!this.#cluster.mayUse(client, token)) {
      throw new HsmError("ERR_UNKNOWN_SENDER", `${client} may not use token ${token}`);
    }
    const before = this.#objects.get(object);
    if (event.type === "object-stored") {
      if (before !== undefined || this.#gone.has(object))
        throw conflict(event, "the id has already been used");
      if (this.of(token).length >= maxObjects)
        throw conflict(event, `the token already has the maximum of ${maxObjects} objects`);
      this.#objects.set(object, event);
      return;
    }
    if (before?.token !== token) throw conflict(event, "there is no such object");
    if (event.type === "object-removed") {
      this.#objects.delete(object);
      this.#gone.add(object);
      return;
    }
    const { label = before.label, id = before.id } = event.type === "object-described" ? {} : event;
    const more = event.type === "object-described" ? { description: event } : {};
    this.#objects.set(object, Object.assign(new ObjectStored(), before, { label, id }, more));
  }
}

function conflict({ type, object }: TokenObjectEvent, reason: string): HsmError {
  return new HsmError("ERR_CONFLICT", `${type} of ${object}: ${reason}`);
}
