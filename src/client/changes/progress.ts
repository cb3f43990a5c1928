/** @module Turns the states of a change into progress reports. */
import type { DealingRecord } from "../../keys/dealing.js";

/** Passes on a report only if it differs from the previous one for its step. */
export function withoutRepeats<T extends { readonly step: string }>(
  onProgress: ((progress: T) => void) | undefined,
): (progress: T) => void {
  const reported = new Map<string, string>();
  return (progress) => {
    const text = JSON.stringify(progress);
    if (reported.get(progress.step) === text) return;
    reported.set(progress.step, text);
    onProgress?.(progress);
  };
}

/** The names of these parties, in the order of the dealing. */
export function namesOf({ parties }: DealingRecord, numbers: Iterable<number>): string[] {
  const wanted = new Set(numbers);
  return parties.filter((_, i) => wanted.has(i + 1));
}
