/**
 * @module Decides how far a stream is trimmed. Receipts only set an upper bound. What is kept below that bound is the
 * agent's decision, so no auditor can remove entries that signing still needs.
 */

/** From this fraction of its capacity on, a stream is trimmed to `relieved`, regardless of the retention period. */
export const filling = 0.7;
const relieved = 0.5;
/** From here on, only the receipts limit trimming, because a full stream stops signing. */
export const critical = 0.9;
const minimumEntries = 1000;

interface TrimFacts {
  readonly first: number;
  readonly last: number;
  /** The fraction of the capacity that is in use. */
  readonly used: number;
  /** The last entry that all archiving auditors have. */
  readonly archived: number;
  /** The last entry that is older than the retention period. */
  readonly expired: number;
  /** Members still read the entries after this one: open reports of misbehaviour, or requests after the checkpoint. */
  readonly unneeded: number;
}

/** The last entry to remove. It is below `first` if there is none. */
export function planTrim({ first, last, used, archived, expired, unneeded }: TrimFacts): number {
  const entries = last - first + 1;
  const capacity = entries / used;
  // In a stream that denies purging, the lowered limit drops one more entry for each that arrives, and these too must be in the archives.
  const margin = Math.max(entries / 10, Math.min(minimumEntries, capacity / 10));
  const wanted = used < filling ? expired : Math.max(expired, last - capacity * relieved);
  const upTo = Math.floor(Math.min(wanted, archived - margin, used < critical ? unneeded : last));
  // A few entries are not worth two changes of the stream.
  return upTo - first + 1 >= entries / 100 ? upTo : 0;
}
