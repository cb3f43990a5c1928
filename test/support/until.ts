/** @module Waiting for a whole cluster, on a machine that may be busy with other things. */
import { eventually } from "./eventually.js";

/** `eventually`, with two minutes to come true. */
export async function until(
  what: string,
  condition: () => Promise<boolean> | boolean,
  timeoutMs = 120_000,
): Promise<void> {
  await eventually(what, condition, timeoutMs);
}
