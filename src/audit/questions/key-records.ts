/** @module The state of each key at the end of an audit log, for a question that needs it before the replay. */
import { unlessRefused } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import type { KeyRecord } from "../../keys/key-record.js";
import { KeyTracker } from "../../keys/key-tracker.js";
import type { HistorySource } from "../history/sources.js";

/** Reads only THSM_KEY, and skips the events that do not count. The audit reports those. */
export async function readKeyRecords(
  source: HistorySource,
  cluster: Cluster,
): Promise<Iterable<KeyRecord>> {
  const tracker = new KeyTracker(cluster);
  for await (const entry of source.entries("THSM_KEY"))
    if ("message" in entry) unlessRefused(() => tracker.apply(entry.message));
  return tracker.all();
}

/** The present label of each key, by its id. */
export async function readLabels(
  source: HistorySource,
  cluster: Cluster,
): Promise<Map<string, { readonly label: string }>> {
  const records = Iterator.from(await readKeyRecords(source, cluster));
  return new Map(records.map(({ keyId, label }) => [keyId, { label }]));
}
