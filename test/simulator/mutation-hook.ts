/** @module A hook of Node's module loader that applies one mutation in memory, so that dist/ stays as it is. */
import type { InitializeHook, LoadHook } from "node:module";
import { mutated, mutationNamed, urlOf, type Edit } from "./mutations.js";

let edits: readonly Edit[] = [];

export const initialize: InitializeHook<string> = (name) => {
  ({ edits } = mutationNamed(name));
};

export const load: LoadHook = async (url, context, next) => {
  const loaded = await next(url, context);
  const own = edits.filter((edit) => urlOf(edit).href === url);
  if (own.length === 0) return loaded;
  const source = Buffer.from(loaded.source as Uint8Array).toString();
  return { ...loaded, source: Buffer.from(own.reduce(mutated, source)) };
};
