/**
 * @module Replays an audit log to a scratch server, for analysis with NATS tools. Subjects, payloads,
 * signatures, order and sequence numbers are preserved; the server's timestamps are new.
 */
import {
  jetstream,
  jetstreamManager,
  StorageType,
  type JetStreamManager,
} from "@nats-io/jetstream";
import type { NatsConnection } from "nats";
import { describeError, HsmError, wrapError } from "../../base/errors.js";
import type { Entry } from "../../streams/access/read.js";
import type { VerifyProgress } from "../checks/audit-items.js";
import { messageHeaders } from "../../streams/connection/headers.js";
import { merge } from "./merge.js";
import { totalEntries, byStream, filters, type HistorySource } from "./sources.js";
import { keptStreams, type KeptStream } from "../../streams/wire/subjects.js";

export interface PublishOptions {
  /** Delete the server's existing streams, with their messages. */
  readonly force?: boolean;
  readonly onProgress?: (progress: VerifyProgress) => void;
}

/** The maximum number of messages in flight. */
const window = 64;
/** The limit on missing entries. Skipping one takes a publish and a delete. */
const maxMissing = 10_000;

/**
 * Creates the streams on a server, without the production limits, and fills them.
 * @throws HsmError `ERR_CONFLICT` if the server already has messages in these streams, `ERR_BROKER`
 */
export async function publishHistory(
  source: HistorySource,
  connection: NatsConnection,
  { force = false, onProgress }: PublishOptions = {},
): Promise<void> {
  const manager = await jetstreamManager(connection, { timeout: 5000 });
  // Check all streams first, so that a conflict deletes nothing.
  for (const stream of keptStreams) {
    const last = (await lastOf(manager, stream)) ?? 0;
    if (force || last === 0) continue;
    const text = `the server already has ${stream} with messages up to ${last}: use an empty server, or --force to delete them`;
    throw new HsmError("ERR_CONFLICT", text);
  }
  for (const stream of keptStreams) await makeEmpty(manager, stream);
  const bounds = await source.bounds();
  const total = totalEntries(bounds);
  const filler = new Filler(connection, manager);
  let done = 0;
  for await (const { stream, entry } of merge(source, keptStreams)) {
    await filler.put(stream, entry);
    if (++done % 500 === 0) onProgress?.({ done, total });
  }
  for (const stream of keptStreams) await filler.skipTo(stream, bounds[stream].last + 1);
  await filler.settle();
  onProgress?.({ done, total });
}

/** The stream's last sequence number. Undefined if the stream does not exist. */
async function lastOf(manager: JetStreamManager, stream: KeptStream): Promise<number | undefined> {
  try {
    return (await manager.streams.info(stream)).state.last_seq;
  } catch (error) {
    if (describeError(error).includes("stream not found")) return undefined;
    throw failed(`read the state of ${stream}`, error);
  }
}

function makeEmpty(manager: JetStreamManager, stream: KeptStream): Promise<void> {
  return attempt(`create ${stream}`, async () => {
    if ((await lastOf(manager, stream)) !== undefined) await manager.streams.delete(stream);
    const settings = { storage: StorageType.File, allow_direct: true };
    await manager.streams.add({ name: stream, subjects: [filters[stream]], ...settings });
  });
}

/** Publishes entries at their original sequence numbers. */
class Filler {
  readonly #connection: NatsConnection;
  readonly #manager: JetStreamManager;
  readonly #next = byStream(() => 1);
  readonly #published = new Set<string>();
  readonly #inFlight: Promise<void>[] = [];
  #missing = 0;

  constructor(connection: NatsConnection, manager: JetStreamManager) {
    this.#connection = connection;
    this.#manager = manager;
  }

  async put(stream: KeptStream, entry: Entry): Promise<void> {
    await this.skipTo(stream, entry.seq);
    this.#publish(stream, entry);
    while (this.#inFlight.length >= window) await this.#inFlight.shift();
  }

  /** Leaves out the numbers that are missing. */
  async skipTo(stream: KeptStream, seq: number): Promise<void> {
    const next = this.#next[stream];
    if (seq < next) {
      const text = `entry ${seq} of ${stream} comes after entry ${next - 1}: entries that are out of order cannot be replayed`;
      throw new HsmError("ERR_INVALID_ARGUMENT", text);
    }
    if (seq === next) return;
    await this.settle();
    if (next === 1) {
      // Purging an empty stream sets its first sequence number.
      await attempt(`start ${stream} at entry ${seq}`, () =>
        this.#manager.streams.purge(stream, { seq }),
      );
      this.#next[stream] = seq;
      return;
    }
    this.#missing += seq - next;
    if (this.#missing > maxMissing) {
      const text = `${stream} lacks entries ${next} to ${seq - 1}, and a replay can skip at most ${maxMissing} missing entries; if other exports have them, join the exports first: thsm audit export --offline EXPORT --with OTHER... JOINED`;
      throw new HsmError("ERR_INVALID_ARGUMENT", text);
    }
    while (this.#next[stream] < seq) {
      const gone = this.#next[stream];
      this.#publish(stream, { seq: gone, junk: new HsmError("ERR_INVALID_MESSAGE", "missing") });
      await this.settle();
      await attempt(`skip entry ${gone} of ${stream}`, () =>
        this.#manager.streams.deleteMessage(stream, gone),
      );
    }
  }

  async settle(): Promise<void> {
    while (this.#inFlight.length > 0) await this.#inFlight.shift();
  }

  #publish(stream: KeptStream, entry: Entry): void {
    const { seq } = entry;
    this.#next[stream] = seq + 1;
    const pending = attempt(`publish entry ${seq} of ${stream}`, async () => {
      const ack = await this.#send(stream, entry);
      if (ack.seq === seq && !ack.duplicate) return;
      throw new HsmError(
        "ERR_CONFLICT",
        `entry ${seq} of ${stream} was stored as entry ${ack.seq}`,
      );
    });
    // The promise is awaited later. Until then, its rejection must not count as unhandled.
    pending.catch(() => undefined);
    this.#inFlight.push(pending);
  }

  #send(stream: KeptStream, entry: Entry): Promise<{ seq: number; duplicate: boolean }> {
    const js = jetstream(this.#connection, { timeout: 10_000 });
    // The bytes of a malformed entry were not kept, so publish a placeholder.
    if (!("message" in entry)) return js.publish(filters[stream].replace(">", "no.message"));
    const { subject, payload, hash } = entry.message;
    const headers = messageHeaders(entry.message);
    // The server would drop a repeated message as a duplicate.
    if (this.#published.has(hash)) headers.delete("Nats-Msg-Id");
    this.#published.add(hash);
    return js.publish(subject, payload, { headers });
  }
}

async function attempt(what: string, action: () => Promise<unknown>): Promise<void> {
  try {
    await action();
  } catch (error) {
    throw failed(what, error);
  }
}

function failed(what: string, cause: unknown): HsmError {
  if (cause instanceof HsmError) return cause;
  return wrapError("ERR_BROKER", `cannot ${what}`, cause);
}
