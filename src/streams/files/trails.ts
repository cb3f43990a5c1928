/**
 * @module Lists the messages of THSM_KEY for which a snapshot has no tombstone, so that a later release reads only those again.
 * They must be the ones that the snapshot's writer has read, because its comparisons and its key log cover no others.
 */
import { hash } from "node:crypto";
import { HsmError } from "../../base/errors.js";
import type { StreamReader } from "../access/read.js";
import type { StoredMessage } from "../wire/envelope.js";
import { streamNames } from "../wire/subjects.js";

/** By subject: the sequence numbers, and a hash chain over the messages. The empty subject has the numbers without a message. */
export type Trails = Map<string, { readonly seqs: number[]; digest: string }>;

/**
 * Passes on the messages in stream order.
 * @throws HsmError `ERR_BROKER_UNREACHABLE`, after which a further call continues; `ERR_BROKER` if the stream stays changed
 */
export type Replay = (apply: (message: StoredMessage) => void) => Promise<void>;

const batchSize = 256;
/** After this many differing readings of a batch, the cause is no longer taken for a lagging replica. */
const mostMisses = 3;

export function chained(digest: string, message: StoredMessage): string {
  return hash("sha256", `${digest} ${message.seq} ${message.hash} ${message.signature}`);
}

/** `before` is the number of the previous message. */
export function extendTrail(trails: Trails, message: StoredMessage, before: number): void {
  const trailOf = (subject: string) => trails.getOrInsert(subject, { seqs: [], digest: "" });
  // A later release may be able to read what is junk to this one.
  for (let seq = before + 1; seq < message.seq; seq++) trailOf("").seqs.push(seq);
  const trail = trailOf(message.subject);
  trail.seqs.push(message.seq);
  trail.digest = chained(trail.digest, message);
}

/**
 * Undefined if the stream has other messages now, or if replaying all of them up to `last` is about as fast.
 * The messages may exceed the memory, so the replay reads them a second time.
 * @throws HsmError `ERR_BROKER_UNREACHABLE`
 */
export async function planReplay(
  trails: Trails,
  last: number,
  readMessages: (seqs: readonly number[]) => Promise<StoredMessage[]>,
): Promise<Replay | undefined> {
  const all = [...trails.values()].flatMap(({ seqs }) => seqs).toSorted((a, b) => a - b);
  if (all.length > last / 2) return undefined;
  const batches: { seqs: number[]; digest: string; misses: number }[] = [];
  const found = new Map<string, string>();
  for (let at = 0; at < all.length; at += batchSize) {
    const seqs = all.slice(at, at + batchSize);
    const messages = await readMessages(seqs);
    for (const one of messages) found.set(one.subject, chained(found.get(one.subject) ?? "", one));
    batches.push({ seqs, digest: messages.reduce(chained, ""), misses: 0 });
  }
  for (const subject of [...trails.keys(), ...found.keys()])
    if ((found.get(subject) ?? "") !== trails.get(subject)?.digest) return undefined;
  return async (apply) => {
    for (let batch; (batch = batches[0]); batches.shift()) {
      const messages = await readMessages(batch.seqs);
      if (messages.reduce(chained, "") !== batch.digest)
        throw new HsmError(
          ++batch.misses < mostMisses ? "ERR_BROKER_UNREACHABLE" : "ERR_BROKER",
          "THSM_KEY has changed while it was read: if this error persists, restart this process",
        );
      for (const message of messages) apply(message);
    }
  };
}

/** One request reads each range of consecutive numbers. */
export async function readAt(
  seqs: readonly number[],
  reader: StreamReader,
): Promise<StoredMessage[]> {
  const ranges = Map.groupBy(seqs, (seq, index) => seq - index).values();
  const entries = ranges.map(([first = 0, ...rest]) =>
    Array.fromAsync(reader.replay(streamNames.keys, first, first + rest.length)),
  );
  return (await Promise.all(entries))
    .flat()
    .flatMap((one) => ("message" in one ? one.message : []));
}
