/**
 * @module Follows the live streams. Every message is read by direct get and verified; subscriptions only
 * trigger a read.
 */
import type { NatsConnection } from "nats";
import { hasCode, type HsmError } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { isDealing } from "../../keys/dealing.js";
import { KeyTracker } from "../../keys/key-tracker.js";
import { StreamReader, type Entry } from "../../streams/access/read.js";
import { formatSubject, type KeptStream } from "../../streams/wire/subjects.js";
import { admit, open, type Admitted } from "../checks/admit.js";
import type { FindingFacts } from "../checks/findings.js";
import { hadNoEffect } from "../checks/key-effect.js";
import type { StreamEntry } from "../history/merge.js";
import { filters, type HistorySource } from "../history/sources.js";
import { DealingIndex, type DealingId } from "./dealing-index.js";
import { TailEntries, type TailStep } from "./tail-entries.js";
import {
  junkLine,
  tailLine,
  type MessageTopic,
  type TailContext,
  type TailLine,
} from "./tail-line.js";
import type { TailPosition } from "./tail-position.js";

export interface TailFilter {
  readonly client?: string;
  readonly session?: string;
  readonly key?: string;
  /** A node that sent the message, is its topic, was asked or took part. */
  readonly node?: string;
  /** Only what went wrong. */
  readonly failures?: boolean;
}

export interface TailOptions extends TailFilter {
  /** Start with this many already stored messages. */
  readonly last: number;
  readonly signal: AbortSignal;
  /** Called once when the server stops answering, and not again until it has answered. */
  readonly onSilence?: (error: HsmError) => void;
  /** Continue after this position, and ignore `last`. */
  readonly from?: TailPosition | undefined;
  /**
   * Called before the first line, at most once a second, and at the end. A position includes a line only after the caller
   * has asked for the next one. With this option, a replaced stream is read again from its start.
   */
  readonly onPosition?: ((position: TailPosition) => Promise<void>) | undefined;
  /** Opens the archive, for entries that the streams no longer have. */
  readonly archive?: (() => Promise<HistorySource>) | undefined;
}

/** A subscriber sees a message before it is stored. The poll finds one that took longer than `storeMs`. */
const storeMs = 100;
const pollMs = 1000;
const positionMs = 1000;
/** A name cache is cleared when it reaches this size. */
const maxNames = 4096;
/** How many entries a lookup reads at most: `maxJunk` for a session, `maxEvents` for a key. */
const maxJunk = 8;
const maxEvents = 1000;

/**
 * Yields each message in stream order until `signal` aborts, without gaps across reconnects. Invalid entries
 * bypass the filter, because their fields cannot be trusted. So do the lines about lost entries and replaced streams.
 * @throws HsmError when the login may not read
 */
export async function* tailHistory(
  connection: NatsConnection,
  cluster: Cluster,
  options: TailOptions,
): AsyncGenerator<TailLine> {
  const { signal, archive, onPosition } = options;
  const reader = new StreamReader(connection);
  const tail = new Tail(reader, cluster);
  const entries = new TailEntries(reader, { archive, isComplete: onPosition !== undefined });
  const wakeup = new Wakeup(connection, signal);
  let position = options.from;
  let [reported, reportedMs]: [TailPosition | undefined, number] = [undefined, -Infinity];
  const report = async (afterMs: number): Promise<void> => {
    if (position === undefined || position === reported) return;
    if (performance.now() - reportedMs < afterMs) return;
    await onPosition?.(position);
    [reported, reportedMs] = [position, performance.now()];
  };
  let [isSilent, isInDoubt] = [false, true];
  try {
    while (!signal.aborted) {
      try {
        position ??= await entries.before(options.last);
        await report(positionMs);
        for await (const step of entries.after(position, isInDoubt)) {
          for (const line of await tail.linesOf(step)) {
            if (signal.aborted) return await report(0);
            if (isWanted(line, options)) yield line;
          }
          position = { ...position, [step.stream]: step.place };
          await report(positionMs);
        }
        [isSilent, isInDoubt] = [false, false];
      } catch (error) {
        if (!hasCode(error, "ERR_BROKER_UNREACHABLE")) throw error;
        if (!isSilent && !signal.aborted) options.onSilence?.(error);
        [isSilent, isInDoubt] = [true, true];
      }
      await wakeup.wait();
    }
    await report(0);
  } finally {
    wakeup.close();
  }
}

/** The events of one key that have been read so far. */
interface KeyReading {
  readonly tracker: KeyTracker;
  readonly dealings: DealingIndex;
  nextSeq: number;
  /** No later event is known to change the label. */
  isCurrent: boolean;
}

/** Turns entries into lines. */
class Tail {
  readonly #reader: StreamReader;
  readonly #cluster: Cluster;
  readonly #keys = new Map<string, KeyReading>();
  readonly #applications = new Map<string, string>();
  /** By request id. */
  readonly #decryptions = new Map<string, true>();

  constructor(reader: StreamReader, cluster: Cluster) {
    this.#reader = reader;
    this.#cluster = cluster;
  }

  async linesOf(step: TailStep): Promise<TailLine[]> {
    if ("entry" in step) return await this.#lines(step);
    const [{ stream, place }, now] = [step, new Date().toISOString()];
    if ("replaced" in step) {
      const text = step.replaced;
      return [junkLine({ code: "AUDIT_ROLLED_BACK", stream, seq: [place.seq], text }, now)];
    }
    const { lost } = step;
    const text = `entries ${lost.first} to ${lost.last} of ${stream} were trimmed, evicted or deleted, and this auditor has not archived them`;
    return [
      { ...junkLine({ code: "AUDIT_SEQUENCE_GAP", stream, seq: [lost.first], text }, now), lost },
    ];
  }

  /** A request for several keys, and an answer to it, have a line for each key. */
  async #lines({ stream, entry }: StreamEntry): Promise<TailLine[]> {
    let junk: FindingFacts | undefined;
    const lines: TailLine[] = [];
    for (const part of this.#verified(stream, entry, (facts) => (junk = facts))) {
      const topic = topicOf(part);
      const isRelabelled = part.kind === "key" && part.body.type === "relabelled";
      const reading = isRelabelled ? this.#keys.get(part.body.key) : undefined;
      if (reading !== undefined && entry.seq >= reading.nextSeq) reading.isCurrent = false;
      if (part.kind === "request" && part.body.encoding === "decrypt")
        remember(this.#decryptions, part.body.rid, true);
      lines.push(tailLine(stream, part, topic, await this.#names(topic, dealingIn(part))));
    }
    if (lines.length > 0) return lines;
    const time = "message" in entry ? entry.message.time : new Date().toISOString();
    const facts = junk ?? { code: "AUDIT_BAD_MESSAGE", seq: [entry.seq], text: "unreadable" };
    return [junkLine({ ...facts, stream }, time)];
  }

  #verified(
    stream: KeptStream,
    entry: Entry,
    report: (facts: FindingFacts) => void = () => undefined,
  ): readonly Admitted[] {
    const opened = open(this.#cluster, stream, entry);
    const { claim } = opened;
    const isSigned = claim?.member.identity.verify(claim.signed, claim.signature) === true;
    return admit(opened, isSigned, report) ?? [];
  }

  async #names(
    { client, session, key, rid = "" }: MessageTopic,
    dealing: Omit<DealingId, "key">,
  ): Promise<TailContext> {
    const named = key === undefined ? undefined : await this.#key({ key, ...dealing });
    const application =
      client === undefined || session === undefined
        ? undefined
        : await this.#application(client, session);
    const isDecryption = this.#decryptions.has(rid);
    return { label: named?.label, parties: named?.parties ?? [], application, isDecryption };
  }

  /** Continues to read the key's events until it has the present label, and the life-cycle rules have accepted the dealing. */
  async #key(id: DealingId): Promise<Omit<TailContext, "application">> {
    const reading =
      this.#keys.get(id.key) ??
      remember(this.#keys, id.key, {
        tracker: new KeyTracker(this.#cluster, { isExcerpt: true }),
        dealings: new DealingIndex(),
        nextSeq: 1,
        isCurrent: false,
      });
    const { tracker, dealings } = reading;
    const subject = formatSubject({ kind: "key", key: id.key });
    let left = maxEvents;
    while ((!reading.isCurrent || dealings.find(id)?.isAccepted !== true) && left-- > 0) {
      const entry = await this.#reader.nextEntry("THSM_KEY", subject, reading.nextSeq);
      reading.isCurrent ||= entry === undefined;
      if (entry === undefined) break;
      reading.nextSeq = entry.seq + 1;
      const [admitted] = this.#verified("THSM_KEY", entry);
      if (admitted?.kind !== "key") continue;
      const { body, message } = admitted;
      tracker.judge(body, message.hash);
      if (!isDealing(body)) continue;
      dealings.add(body, message.hash, !hadNoEffect(body, message.hash, tracker.get(id.key)));
    }
    return { label: tracker.get(id.key)?.label, parties: dealings.find(id)?.parties ?? [] };
  }

  /** The application in the session's first event. */
  async #application(client: string, session: string): Promise<string | undefined> {
    const id = `${client}.${session}`;
    const known = this.#applications.get(id);
    if (known !== undefined) return known;
    const subject = formatSubject({ kind: "client-audit", client, session });
    let from = 1;
    for (let tries = 0; tries < maxJunk; tries++) {
      const entry = await this.#reader.nextEntry("THSM_AUDIT", subject, from);
      if (entry === undefined) break;
      const [admitted] = this.#verified("THSM_AUDIT", entry);
      if (admitted?.kind === "audit" && admitted.body.type === "session-opened") {
        return remember(this.#applications, id, admitted.body.application);
      }
      from = entry.seq + 1;
    }
    return undefined;
  }
}

/** Wakes the reader soon after a message is published, at each poll interval, and on abort. */
class Wakeup {
  readonly close: () => void;
  #isPending = false;
  #wake: (() => void) | undefined;

  constructor(connection: NatsConnection, signal: AbortSignal) {
    const notify = (): void => {
      this.#isPending = true;
      this.#wake?.();
    };
    let soon: NodeJS.Timeout | undefined;
    const callback = (): void => {
      soon ??= setTimeout(() => {
        soon = undefined;
        notify();
      }, storeMs);
    };
    const subscriptions = Object.values(filters).map((one) =>
      connection.subscribe(one, { callback }),
    );
    const timer = setInterval(notify, pollMs);
    signal.addEventListener("abort", notify);
    this.close = () => {
      clearInterval(timer);
      clearTimeout(soon);
      signal.removeEventListener("abort", notify);
      for (const subscription of subscriptions) subscription.unsubscribe();
    };
  }

  async wait(): Promise<void> {
    if (!this.#isPending) await new Promise<void>((resolve) => (this.#wake = resolve));
    this.#isPending = false;
  }
}

function remember<T>(names: Map<string, T>, id: string, name: T): T {
  if (names.size >= maxNames) names.clear();
  names.set(id, name);
  return name;
}

/** Epoch 0 for a message that names none. */
function dealingIn({ body }: Admitted): Omit<DealingId, "key"> {
  if (body === undefined || !("epoch" in body)) return { epoch: 0 };
  return { epoch: body.epoch, dealing: "inputs" in body ? body.dealing : undefined };
}

function topicOf({ body }: Admitted): MessageTopic {
  const names = ["client", "session", "rid", "key", "node"];
  const texts = Object.entries(body ?? {}).filter(([, value]) => typeof value === "string");
  return Object.fromEntries(texts.filter(([name]) => names.includes(name)));
}

function isWanted(line: TailLine, { client, session, key, node, failures }: TailFilter): boolean {
  if (line.type === "junk") return true;
  return (
    (client ?? line.client) === line.client &&
    (session ?? line.session) === line.session &&
    (key ?? line.key) === line.key &&
    (node === undefined || node === line.node || line.nodes?.includes(node) === true) &&
    (failures !== true || line.isFailure)
  );
}
