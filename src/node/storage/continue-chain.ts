/**
 * @module Decides at the start how a node continues its hash chain if the journal lacks the chain's end. If only the
 * journal is damaged, the node continues from the streams. If the other files may be outdated too, the node may have
 * forgotten a guard or a veto, or it may be a copy of a running node. It then publishes nothing until its administrator agrees.
 */
import { stat } from "node:fs/promises";
import { chainStart } from "../../streams/wire/envelope.js";
import { streamNames } from "../../streams/wire/subjects.js";
import { readMarker } from "./backlog.js";
import { contradictionOf, headsOf, type ChainSources } from "./reconcile.js";

/** A node rewrites its marker within a second of each message. */
const markerLagMs = 60_000;

interface ContinueOptions extends ChainSources {
  readonly markerPath: string;
  /** Must throw unless the administrator has confirmed the node's state. `newest` is the chain's end in the streams. */
  readonly onRollback: (newest: number, evidence: string) => Promise<void>;
}

/**
 * Sets the journal's `damage` if the node continues without its administrator.
 * @throws what reading and `onRollback` throw
 */
export async function continueChain(options: ContinueOptions): Promise<void> {
  const { journal } = options;
  const heads = await headsOf(options);
  const marked = (await readMarker(options.markerPath)) ?? 0;
  const { end } = journal;
  const isGone = end.n === 0 && (marked > 0 || journal.damage !== undefined);
  const contradiction = await contradictionOf(journal, heads);
  if (contradiction === undefined && !isGone) return;
  const newest = Math.max(0, ...heads.map(({ n }) => n));
  // A marker beyond the journal's end shows that the other files are newer than the journal. They are too old if a key
  // event follows, because the node publishes one whenever it stores a share, a guard or a veto. They are a backup or
  // a copy if the node went on publishing long after the marker was written.
  const { mtimeMs } = await stat(options.markerPath).catch(() => ({ mtimeMs: 0 }));
  const isOnlyJournal =
    (isGone || (marked > end.n && newest > end.n)) &&
    heads.every(
      ({ stream, n, timeMs }) =>
        n <= marked || (stream !== streamNames.keys && timeMs < mtimeMs + markerLagMs),
    );
  const evidence = journal.damage ?? contradiction ?? "the journal is empty";
  if (!isOnlyJournal) await options.onRollback(newest, evidence);
  // A number that was used before would fork the chain. The hash is unknown if the streams have lost that message too.
  const n = Math.max(newest, end.n, marked);
  await journal.restartAt([...heads, end].find((one) => one.n === n) ?? { n, hash: chainStart });
  journal.damage = isOnlyJournal ? evidence : undefined;
}
