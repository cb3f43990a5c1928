/** @module The addon's exponentiation (`addon/montgomery.c`). Nothing needs it; where a processor has AVX-512 IFMA it is faster. */
import { loadAddon, type Addon } from "./kernel.js";

export type Ifma = Pick<Addon, "montgomeryBits" | "power">;

/** Undefined where it was not built, and for whoever wants no arithmetic but OpenSSL's, however he spells that. */
export function loadIfma(): Ifma | undefined {
  if (!["", "auto"].includes(process.env["THSM_ARITHMETIC"] ?? "")) return undefined;
  try {
    return loadAddon();
  } catch {
    return undefined;
  }
}
