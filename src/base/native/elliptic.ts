/** @module Loads the addon for locked memory and constant-time elliptic arithmetic (`base/addon/elliptic/`). */
import { fileURLToPath } from "node:url";

/** A positive status is the number of a party whose round message is invalid. */
export const Status = { done: 0, rejected: -1, faulty: -2, erased: -3, failed: -4 } as const;

/** `base/addon/elliptic/operations.c` lists the operations. An input that is a number is a handle. */
export type NativeCall = readonly [
  operation: string,
  curve: string,
  out: Uint8Array,
  ...inputs: readonly (Uint8Array | number)[],
];

export interface EllipticAddon {
  /** Returns a status. */
  run(...call: NativeCall): number;
  /** Runs on another thread. The buffers must not change until the promise resolves. */
  runInBackground(...call: NativeCall): Promise<number>;
  /** Copies a secret into locked memory, and returns its handle. Returns 0 if there is no memory. */
  hold(secret: Uint8Array): number;
  /** A copy of the secret. Undefined if it is erased. */
  reveal(handle: number): ArrayBuffer | undefined;
  /** Also overwrites this thread's unused stack. */
  erase(handle: number): void;
  /** False if the kernel has refused to lock some of the memory. */
  isLocked(): boolean;
}

export const ellipticFile: string = fileURLToPath(new URL("./elliptic.node", import.meta.url));

let loaded: { readonly addon: EllipticAddon | undefined } | undefined;

/** Undefined if the addon was not built for this platform, or if Node.js does not export OpenSSL. */
export function loadElliptic(): EllipticAddon | undefined {
  loaded ??= { addon: load() };
  return loaded.addon;
}

function load(): EllipticAddon | undefined {
  const module = { exports: {} };
  try {
    process.dlopen(module, ellipticFile);
  } catch {
    return undefined;
  }
  return isAddon(module.exports) ? module.exports : undefined;
}

function isAddon(exports: object): exports is EllipticAddon {
  const names = ["run", "runInBackground", "hold", "reveal", "erase", "isLocked"];
  return names.every((name) => name in exports);
}
