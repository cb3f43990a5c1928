/** @module Reads a duration that a person has typed. */
import { printWarning } from "../base/process/terminal.js";
import { parseSeconds } from "../base/util/durations.js";

/** Nobody counts more than three years in months. */
const mostMonths = 36;

/** `parseSeconds`, with a warning if `m` may stand for months. Released scripts use it for minutes, so it stays valid. */
export function typedSeconds(text: string): number | undefined {
  const [seconds, count] = [parseSeconds(text), parseInt(text, 10)];
  if (seconds === 60 * count && text.trim().endsWith("m") && count > 0 && count <= mostMonths)
    printWarning(
      `in ${text.trim()}, m means minutes. For months, specify ${30 * count}d. To avoid this warning, specify ${seconds}s`,
    );
  return seconds;
}
