/** @module Estimates how long an unfinished run takes in all. */

export interface Progress {
  readonly atMs: number;
  readonly signatures: number;
}

/**
 * Returns milliseconds from the first sample, or Infinity if the run has stalled. It continues the rate of the later
 * half of the samples, because a cluster is slower until Node.js has compiled its code.
 */
export function extrapolate(samples: readonly Progress[], expected: number): number {
  const [first, middle, last] = [samples[0], samples[(samples.length - 1) >> 1], samples.at(-1)];
  if (!first || !middle || !last || last.signatures <= middle.signatures) return Infinity;
  const msEach = (last.atMs - middle.atMs) / (last.signatures - middle.signatures);
  const missing = Math.max(0, expected - (last.signatures - first.signatures));
  return last.atMs - first.atMs + missing * msEach;
}
