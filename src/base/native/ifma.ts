/**
 * @module Loads the addon's optional exponentiation (`base/addon/montgomery.c`), which is faster on processors with
 * AVX-512 IFMA.
 */
import { loadAddon, type Addon } from "./kernel.js";

type Ifma = Pick<Addon, "montgomeryBits" | "power">;

/** Undefined if the addon was not built, or if `THSM_ARITHMETIC` has any value other than "auto". */
export function loadIfma(): Ifma | undefined {
  if (!["", "auto"].includes(process.env["THSM_ARITHMETIC"] ?? "")) return undefined;
  try {
    return loadAddon();
  } catch {
    return undefined;
  }
}
