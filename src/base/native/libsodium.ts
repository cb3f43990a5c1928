/** @module Loads the optional, faster native libsodium, which `bin/bundle.js` copies beside the programs. */

type NativeFunction = (...parameters: readonly unknown[]) => unknown;

let loaded: Readonly<Record<string, NativeFunction>> | undefined;

/** Looks a function up by its C name. Undefined on an unsupported platform, such as one without glibc. */
export function sodiumFunction(name: string): NativeFunction | undefined {
  loaded ??= load();
  return loaded[name];
}

/** Memory outside the heap, which libsodium erases when V8 collects the array. Undefined without libsodium. */
export function lockedBytes(length: number): Uint8Array | undefined {
  const buffer = sodiumFunction("sodium_malloc")?.(length);
  return buffer instanceof ArrayBuffer ? new Uint8Array(buffer) : undefined;
}

function load(): Readonly<Record<string, NativeFunction>> {
  const module = { exports: {} };
  try {
    process.dlopen(
      module,
      `${import.meta.dirname}/sodium-${process.platform}-${process.arch}.node`,
    );
    return module.exports;
  } catch {
    return {};
  }
}
