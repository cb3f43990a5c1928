/** The package has no types. `_name` is the C function `name`: it takes addresses in `HEAPU8`. */
declare module "libsodium-sumo" {
  interface Sodium {
    readonly HEAPU8: Uint8Array;
    readonly [name: `_${string}`]: ((...places: readonly number[]) => number) | undefined;
  }
  export default function instantiate(): Promise<Sodium>;
}
