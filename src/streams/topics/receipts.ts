/** @module Reads and checks the receipts of archiving auditors, for agents, nodes, auditors and `thsm status`. */
import { realpath } from "node:fs/promises";
import { dirname } from "node:path";
import { hash as digestOf } from "node:crypto";
import { checkpointIn, signedBy } from "../checkpoint/checkpoint-note.js";
import { parseNote } from "../checkpoint/note.js";
import { RequestTree } from "../checkpoint/request-tree.js";
import { unlessRefused } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { dayMs } from "../../base/util/durations.js";
import { majorityOf } from "../../base/util/threshold.js";
import { chainStart, type StoredMessage } from "../wire/envelope.js";
import type { Entry, StreamReader } from "../access/read.js";
import type { Archived } from "../wire/receipt-event.js";
import { rotatedStreams } from "../layout/eviction.js";
import { keptStreams, keySubject, type KeptStream } from "../wire/subjects.js";
import { SnapshotFile, snapshotPath } from "../files/snapshot-file.js";
import { openClusterEvent, type ClusterEvent } from "../wire/cluster-events.js";
import { takes } from "./entry-sizes.js";
import { TopicReader } from "./topic-reader.js";

/** An auditor signs a receipt every day. An older one than this does not show that its archive still exists. */
export const receiptMs: number = 2 * dayMs;

/** THSM_KEY is never trimmed, so it takes only this many receipts of an auditor per day, unless the streams grow fast. */
const receiptsPerDay = 4;
/** A receipt that newly covers this fraction of a stream's capacity is always stored. */
const notableGrowth = 0.05;
/** A snapshot is written once it saves this many round trips. */
const receiptsPerSnapshot = 8;

/** Where an auditor hands its receipts to the agents, in the account AUDITORS. */
export function handOverSubject(auditor: string): string {
  return `thsm.v1.receipt.${auditor}`;
}

interface ArchivedRange {
  readonly first: number;
  readonly last: number;
  /** The `entryHash` of entry `last`. */
  readonly hash: string;
}

export function rangeOf({ streams }: Pick<Archived, "streams">, stream: KeptStream): ArchivedRange {
  const line = streams.find((one) => one.startsWith(`${stream} `)) ?? "";
  const [, first = 1, last = 0, hash = chainStart] = line.split(" ");
  return { first: Number(first), last: Number(last), hash };
}

export function entryHash(entry: Entry | undefined): string {
  if (entry === undefined) return chainStart;
  return "message" in entry ? entry.message.hash : digestOf("sha256", `junk ${entry.junk.message}`);
}

/** Whether the stream has the entry that the receipt names, or has been trimmed beyond it. */
export async function isContinuedBy(
  reader: StreamReader,
  receipt: Archived,
  stream: KeptStream,
): Promise<boolean> {
  const { last, hash } = rangeOf(receipt, stream);
  const state = await reader.state(stream);
  if (state === undefined || state.last < last) return false;
  if (last < Math.max(1, state.first)) return true;
  const entry = await reader.at(stream, last);
  // A full stream may have evicted it just now.
  if (entry === undefined) return last < ((await reader.state(stream))?.first ?? 0);
  return entryHash(entry) === hash;
}

/** The first stream whose history differs from the one that the receipt describes. */
export async function divergedStream(
  reader: StreamReader,
  receipt: Archived,
): Promise<KeptStream | undefined> {
  for (const stream of keptStreams)
    if (!(await isContinuedBy(reader, receipt, stream))) return stream;
  return undefined;
}

/** The tree of the receipt's checkpoint, if a majority of the nodes of some roster signed it, and nobody else. */
export function witnessedTree(
  cluster: Cluster,
  { checkpoint, subtrees }: Pick<Archived, "checkpoint" | "subtrees">,
): RequestTree | undefined {
  return unlessRefused(() => {
    const note = parseNote(checkpoint);
    const { size, root, skipped } = checkpointIn(cluster, note);
    const hashes = subtrees.map((one) => Buffer.from(one, "hex"));
    const tree = new RequestTree(skipped, { size, subtrees: hashes });
    const signers = signedBy(cluster, note);
    const hasMajority = cluster.rosters.some(
      ({ parties }) =>
        parties.filter(({ name }) => signers.includes(name)).length >= majorityOf(parties.length),
    );
    const isValid =
      hasMajority && signers.length === note.signatures.length && tree.root().equals(root);
    return isValid ? tree : undefined;
  });
}

export interface StoredReceipt {
  readonly event: Archived;
  readonly message: StoredMessage;
}

/** `path` need not exist. */
export async function isInside(directory: string, path: string): Promise<boolean> {
  const real = await realpath(path).catch(() => undefined);
  if (real === undefined)
    return path !== dirname(path) && (await isInside(directory, dirname(path)));
  return `${real}/`.startsWith(`${await realpath(directory).catch(() => directory)}/`);
}

/** Each auditor's latest receipts on THSM_KEY. Any member can store an old one again, so segment numbers order them. */
export class Receipts {
  readonly #cluster: Cluster;
  readonly #reader: StreamReader;
  #topic: TopicReader;
  /** By auditor, newest first. */
  readonly #latest = new Map<string, StoredReceipt[]>();
  #file: SnapshotFile<Pick<StoredMessage, "seq" | "hash">[]> | undefined;

  constructor(cluster: Cluster, reader: StreamReader) {
    this.#cluster = cluster;
    this.#reader = reader;
    this.#topic = new TopicReader(cluster, reader, "receipt");
  }

  /** For a command that runs often. Without a snapshot, it reads every receipt ever stored. */
  static async withSnapshot(
    { cluster, name }: { readonly cluster: Cluster; readonly name: string },
    reader: StreamReader,
    { stateDirectory, archive }: { stateDirectory?: string | undefined; archive?: string } = {},
  ): Promise<Receipts> {
    const receipts = new Receipts(cluster, reader);
    const path = await snapshotPath(`receipts.${name}`, cluster, stateDirectory);
    // Receipts show that an archive is complete, so nothing in it may choose them. It is the packaged auditor's home.
    if (path !== undefined && (archive === undefined || !(await isInside(archive, path))))
      receipts.#file = new SnapshotFile(path, cluster, "receipts");
    return receipts;
  }

  /** Reads the receipts stored since the last call. @throws HsmError `ERR_BROKER`, `ERR_BROKER_UNREACHABLE` */
  async update(): Promise<this> {
    if (!(await this.#isStillStored())) {
      this.#latest.clear();
      this.#topic = new TopicReader(this.#cluster, this.#reader, "receipt");
    }
    if (this.#latest.size === 0) await this.#resume();
    let added = 0;
    for await (const { event, message } of this.#topic.read())
      added += Number(this.#add(event, message));
    if (added < receiptsPerSnapshot) return this;
    const kept = [...this.#latest.values()].flatMap((latest) => latest.toReversed());
    const places = kept.map(({ message: { seq, hash } }) => ({ seq, hash }));
    // A failure only makes the next run slower.
    await this.#file?.write(places).written.catch(() => undefined);
    return this;
  }

  #add(event: ClusterEvent | undefined, message: StoredMessage): boolean {
    if (event?.type !== "archived" || !this.isNew(event)) return false;
    const earlier = this.#latest.get(event.auditor) ?? [];
    this.#latest.set(event.auditor, [{ event, message }, ...earlier].slice(0, receiptsPerDay));
    return true;
  }

  /** The snapshot only says where the receipts are. A new roster may add the sender of one that was skipped. */
  async #resume(): Promise<void> {
    const [cluster, reader] = [this.#cluster, this.#reader];
    const { content: places = [] } = (await this.#file?.read()) ?? {};
    if (places.length === 0 || this.#file?.isObsolete === true) return;
    const entries = await Promise.all(
      places.map(({ seq }) => reader.nextEntry("THSM_KEY", keySubject("receipt"), seq)),
    );
    if (places.some(({ hash }, i) => entryHash(entries[i]) !== hash)) return;
    for (const message of entries.flatMap((one) => (one && "message" in one ? one.message : [])))
      this.#add(
        unlessRefused(() => openClusterEvent(cluster, message)),
        message,
      );
    const last = Math.max(...places.map(({ seq }) => seq));
    this.#topic = new TopicReader(cluster, reader, "receipt", last);
  }

  /** False after a rollback of the store. */
  async #isStillStored(): Promise<boolean> {
    for (const { message } of [...this.#latest.values()].flatMap(([newest]) => newest ?? [])) {
      const entry = await this.#reader.nextEntry("THSM_KEY", message.subject, message.seq);
      if (entryHash(entry) !== message.hash) return false;
    }
    return true;
  }

  of(auditor: string): StoredReceipt | undefined {
    return this.#latest.get(auditor)?.[0];
  }

  /** The newest receipt of each auditor that archives, or once did. */
  get newest(): Archived[] {
    const names = new Set(this.#cluster.rosters.flatMap(({ archiving }) => archiving));
    return [...names].flatMap((name) => this.of(name)?.event ?? []);
  }

  isNew({ auditor, segment }: Archived): boolean {
    return segment > (this.of(auditor)?.event.segment ?? 0);
  }

  /** Whether the rate limit lets agents store this receipt now. */
  async isWithinRate(receipt: Archived, nowMs: number): Promise<boolean> {
    const latest = this.#latest.get(receipt.auditor) ?? [];
    const today = latest.filter(
      ({ message }) => Math.abs(nowMs - Date.parse(message.time)) < dayMs,
    );
    const before = latest[0]?.event;
    if (before === undefined || today.length < receiptsPerDay) return true;
    const growthOf = (stream: KeptStream): number =>
      rangeOf(receipt, stream).last - rangeOf(before, stream).last;
    if ((await divergedStream(this.#reader, before)) !== undefined) return true;
    // An auditor could otherwise go back and forth, and claim the same growth many times.
    if (rotatedStreams.some((stream) => growthOf(stream) < 0)) return false;
    for (const stream of rotatedStreams) {
      const state = await this.#reader.state(stream);
      const [from, to] = [rangeOf(before, stream).last + 1, rangeOf(receipt, stream).last];
      if (await takes(notableGrowth, this.#reader, stream, state, from, to)) return true;
    }
    return false;
  }
}
