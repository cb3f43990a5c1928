/**
 * @module What a node tells V8 while it runs, beside the first line of main.ts: it makes much garbage and keeps little.
 * A V8 that no longer knows one of these flags says so, and goes on.
 */
import { setFlagsFromString } from "node:v8";

/** The first line's size for what is young would hold for every signing thread too, in place of its own: 4 MiB more each. */
export function leaveThreadsTheirLimits(): void {
  setFlagsFromString("--max-semi-space-size=0");
}

/**
 * V8 lets 8 MiB of old garbage gather at least, about as much as a node keeps. Only after the start, when most of what is made
 * stays: a thousand keys would be read a twelfth slower.
 */
export function collectSooner(): void {
  setFlagsFromString("--incremental-marking-hard-trigger=25");
}
