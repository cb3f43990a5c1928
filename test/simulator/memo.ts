/**
 * @module Remembers, for one run, the results of the product's pure functions that encode and decode messages. Every
 * member reads every event, and again at each start, so these functions would take a quarter of a run. No rule is among them.
 */

interface Hashed {
  readonly hash: string;
}

type Key = (...args: never[]) => unknown;

/** Module → function → what its result depends on. Without a roster, all clusters of a run have the same identities. */
export const pureFunctions: Readonly<Record<string, Readonly<Record<string, Key>>>> = {
  "base/validation/validate.js": { parseJson: (bytes: Uint8Array) => bytes },
  "identity/approvals.js": { identityFingerprint: (identity: string) => identity },
  "identity/names.js": { nkeyBytes: (nkey: string) => nkey },
  "base/process/users.js": { readUsers: () => "" },
  "node/keys/key-log.js": { nameMessage: ({ hash }: Hashed) => hash },
  "keys/ceremony/statement-text.js": { parseStatement: (text: string) => text },
  "keys/ceremony/ssh-signature.js": {
    sshSigner: (...texts: string[]) => texts.join("\0"),
    sshKeyMaterial: (key: string) => key,
  },
  "keys/guard-terms.js": { kskOf: (...all: unknown[]) => JSON.stringify(all) },
  "streams/wire/subjects.js": { parseSubject: (text: string) => text },
  "streams/wire/open.js": { readKeyEvent: ({ hash }: Hashed) => hash },
  "streams/files/entry-line.js": {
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

/** The source of a file below dist/src/, with its pure functions replaced. `memo` is the path of this module. */
export function withMemos(file: string, source: string, memo: string): string {
  const lines = Object.entries(pureFunctions[file] ?? {}).map(
    ([name, keyOf]) => `${name} = memoized(${name}, ${keyOf.toString()});`,
  );
  if (lines.length === 0) return source;
  return [source, `import { memoized } from ${JSON.stringify(memo)};`, ...lines].join("\n");
}
