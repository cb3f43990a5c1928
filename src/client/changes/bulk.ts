/** @module Runs an operation on many keys: a few at once, and in batches that the nodes can keep open. */
import { describeError } from "../../base/errors.js";

export const bulkLimits: { lanes: number; keysPerBatch: number } = {
  /** More would slow signing down, because the changes share the nodes' processors and the login's budget with it. */
  lanes: 4,
  /** Every member looks at each open request again and again, and a console shows them all. */
  keysPerBatch: 1000,
};

/** The work on one key never overlaps, and keys in different lanes may not share a dealer process. */
export function laneOf(keyId: string): number {
  return parseInt(keyId.slice(0, 2), 16) % bulkLimits.lanes;
}

/** Works on one item of each lane at a time. After an error it starts no more, and throws once all lanes are idle. */
export async function inLanes<T, R>(
  items: readonly T[],
  keyOf: (item: T) => string,
  work: (item: T) => Promise<R>,
): Promise<R[]> {
  const [results, errors]: [R[], unknown[]] = [[], []];
  const run = async (lane: number): Promise<void> => {
    for (const [index, item] of items.entries()) {
      if (errors.length === 0 && laneOf(keyOf(item)) === lane) results[index] = await work(item);
    }
  };
  const fail = (error: unknown): void => void errors.push(error);
  await Promise.all(Array.from({ length: bulkLimits.lanes }, (_, lane) => run(lane).catch(fail)));
  if (errors.length > 0) throw errors[0];
  return results;
}

/**
 * Skips the rest after a batch in which every key failed, because failed requests stay in THSM_KEY too.
 * An error after the first batch becomes the failure of the rest, so that the caller learns which keys have changed.
 */
export async function inBatches<T, R extends { readonly failure?: string }>(
  items: readonly T[],
  run: (batch: readonly T[]) => Promise<R[]>,
  skip: (item: T, failure: string) => R,
  signal?: AbortSignal,
): Promise<R[]> {
  const { keysPerBatch } = bulkLimits;
  const results: R[] = [];
  let failure = `it was not attempted, because the previous ${keysPerBatch} keys had failed`;
  try {
    while (results.length < items.length) {
      const batch = await run(items.slice(results.length, results.length + keysPerBatch));
      results.push(...batch);
      if (batch.every((one) => one.failure !== undefined)) break;
    }
  } catch (error) {
    if (results.length === 0 || signal?.aborted === true) throw error;
    failure = describeError(error);
  }
  return [...results, ...items.slice(results.length).map((item) => skip(item, failure))];
}
