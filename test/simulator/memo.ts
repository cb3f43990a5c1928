/**
 * @module Remembers, for one run, the results of the product's pure functions that encode and decode messages. Every
 * member reads every event, and again at each start, so these functions would take a quarter of a run. No rule is among them.
 * `load` is a hook of Node's module loader, because nothing else can replace a function of an ES module.
 */
import type { LoadHook } from "node:module";

interface Hashed {
  readonly hash: string;
}

type Key = (...args: never[]) => unknown;

/** Module → function → what its result depends on. Without a roster, all clusters of a run have the same identities. */
const pureFunctions: Readonly<Record<string, Readonly<Record<string, Key>>>> = {
  "validation/validate.js": { parseJson: (bytes: Uint8Array) => bytes },
  "identity/approvals.js": { identityFingerprint: (identity: string) => identity },
  "identity/names.js": { nkeyBytes: (nkey: string) => nkey },
  "process/users.js": { readUsers: () => "" },
  "node/keys/key-log.js": { nameOf: ({ hash }: Hashed) => hash },
  "ceremony/statement-text.js": { parseStatement: (text: string) => text },
  "ceremony/ssh-signature.js": {
    sshSigner: (...texts: string[]) => texts.join("\0"),
    sshKeyMaterial: (key: string) => key,
  },
  "keys/guard-terms.js": { kskOf: (...all: unknown[]) => JSON.stringify(all) },
  "streams/wire/subjects.js": { parseSubject: (text: string) => text },
  "streams/wire/open.js": { readKeyEvent: ({ hash }: Hashed) => hash },
  "streams/entry-line.js": {
    formatEntry: ({ message }: { message: object }) => message,
    parseEntry: (_stream: string, line: string) => line,
  },
  "streams/wire/envelope.js": {
    verifyMessage: ({ roster }: { roster?: Hashed }, { hash }: Hashed) =>
      hash + (roster?.hash ?? ""),
    claimedSender: ({ roster }: { roster?: Hashed }, { hash }: Hashed) =>
      hash + (roster?.hash ?? ""),
  },
};

const product = new URL("../../src/", import.meta.url).href;
const caches: Map<unknown, unknown>[] = [];

/** It does not remember exceptions. */
export function memoized<Args extends unknown[], Result>(
  compute: (...args: Args) => Result,
  keyOf: (...args: Args) => unknown,
): (...args: Args) => Result {
  const cache = new Map<unknown, Result>();
  caches.push(cache);
  return (...args) => {
    const key = keyOf(...args);
    let result = cache.get(key);
    if (result === undefined) cache.set(key, (result = compute(...args)));
    return result;
  };
}

export function forgetResults(): void {
  for (const cache of caches) cache.clear();
}

export const load: LoadHook = async (url, context, next) => {
  const loaded = await next(url, context);
  if (url === `${product}node/storage/history-guard.js` && loaded.source instanceof Uint8Array)
    return { ...loaded, source: withTwoWrites(Buffer.from(loaded.source).toString()) };
  const functions = url.startsWith(product) && pureFunctions[url.slice(product.length)];
  if (!functions || !(loaded.source instanceof Uint8Array)) return loaded;
  const lines = [
    Buffer.from(loaded.source).toString(),
    `import { memoized } from ${JSON.stringify(import.meta.url)};`,
    ...Object.entries(functions).map(
      ([name, keyOf]) => `${name} = memoized(${name}, ${keyOf.toString()});`,
    ),
  ];
  return { ...loaded, source: lines.join("\n") };
};

/**
 * Saves the file `seen` in two writes, and without a random name. Seeds count writes and random bytes, so those that
 * have found defects depend on this. It is harsher than the product: a power cut may bring back the earlier file.
 */
function withTwoWrites(source: string): string {
  const writes =
    'await files.writeFile(path + ".tmp", text); await files.rename(path + ".tmp", path);';
  const changed = source.replace("await writeFileDurably(path, text, 0o600);", writes);
  if (changed === source)
    throw new Error("history-guard.ts saves its file in another way: update memo.ts");
  return `${changed}\nimport files from "node:fs/promises";`;
}
