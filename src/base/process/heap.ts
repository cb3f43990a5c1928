/**
 * @module V8's heap settings for our programs. Node.js uses the precompiled code of its own modules only
 * while every V8 flag has its default, so the programs change flags after they have loaded. That saves a tenth of a start.
 * A V8 that no longer knows one of these flags prints a warning and continues.
 */
import { setFlagsFromString } from "node:v8";

/**
 * V8 has already sized the main heap by the program's first line. If the flag stayed set, it would also override the limit
 * of each thread, at a cost of 4 MiB per thread.
 */
export function resetSemiSpaceFlag(): void {
  setFlagsFromString("--max-semi-space-size=0");
}

/** By default V8 lets the heap grow to four times its live data before it collects. */
export function limitHeapGrowth(percent: number = 50): void {
  setFlagsFromString(`--heap-growing-percent=${percent}`);
}

/**
 * V8 lets at least 8 MiB of old garbage accumulate, about as much as a node's live data. Call this after the start, which
 * allocates mostly live data: otherwise reading a thousand keys takes a twelfth longer.
 */
export function collectSooner(): void {
  setFlagsFromString("--incremental-marking-hard-trigger=25");
}
