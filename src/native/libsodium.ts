/** @module libsodium's machine code, which `bin/bundle.js` lays beside the programs. Nothing needs it; it is faster. */

export type MachineCode = (...parameters: readonly unknown[]) => unknown;

let loaded: Readonly<Record<string, MachineCode>> | undefined;

/** By its name in C. Undefined on a machine that it was not made for: another C library than glibc, say. */
export function sodiumFunction(name: string): MachineCode | undefined {
  loaded ??= load();
  return loaded[name];
}

function load(): Readonly<Record<string, MachineCode>> {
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
