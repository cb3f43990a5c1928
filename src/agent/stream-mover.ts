/**
 * @module Copies the streams of a single server into the cluster of three that it has joined. The servers admit no member
 * until all five streams exist, and THSM_DEAL is created last.
 * Until the copy is complete, any failure only makes it start again.
 */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import type { JetStreamManager, StreamInfo } from "@nats-io/jetstream";
import type { NatsConnection } from "nats";
import { maxPayload } from "../deployment/nats-config.js";
import {
  copiedMark,
  filesIn,
  hasSingleStore,
  isCopied,
  streamFolder,
} from "../deployment/server-store.js";
import { HsmError } from "../base/errors.js";
import { syncDirectory, writeFileDurably } from "../identity/secret-file.js";
import type { Logger } from "../base/log.js";
import { rm } from "../base/process/files.js";
import { keepsUp } from "../streams/layout/replicas.js";
import { keptStreams, streamNames } from "../streams/wire/subjects.js";
import type { LocalFiles } from "./local-files.js";
import { archiveOf, frameBytes } from "./store-archive.js";
import { existingStreams } from "./stream-keeper.js";

export interface Move {
  readonly files: LocalFiles;
  readonly connection: NatsConnection;
  readonly manager: JetStreamManager;
  readonly log: Logger;
}

type Reply = StreamInfo & {
  deliver_subject?: string;
  error?: { description: string; err_code?: number };
};

const callMs = 15_000;
/** Leaves room for the frame that exceeds it, with its header. */
const largestChunk = maxPayload - 2 * frameBytes;
const quickMs = 500;
/** After the last frame, the server may read the whole stream, at no less than this many bytes per millisecond. */
const slowestDisk = 10_000;
/** A replica looks current until it has noticed what it lacks. */
const steadySeconds = 3;
const stalledSeconds = 60;
/** JetStream's code for a restore of a stream that is assigned already. */
const nameInUse = 10_130;

/** Lets the server admit members once the streams exist. @throws HsmError `ERR_BROKER` until then, and what JetStream throws */
export async function moveStreams(move: Move): Promise<void> {
  const { files, connection, manager } = move;
  if (connection.info?.cluster === undefined)
    fail("the server still runs alone: run systemctl restart thsm-nats");
  const hasDeals = (await existingStreams(manager, [streamNames.deals])).size > 0;
  if (!hasDeals || (await existingStreams(manager, keptStreams)).size < keptStreams.length) {
    if (!hasSingleStore(files.config.storeDir))
      fail(
        `this server admits no member until the original server has joined and copied its streams. Only if that server's store is lost, remove ${files.path("awaitStreams")}, and see docs/repair/recovery.md`,
      );
    if (!(await isCopied(files.path("awaitStreams")))) await copy(move);
    else if ((await existingStreams(manager, keptStreams)).size < keptStreams.length)
      fail(
        `the streams were copied, but not all are found: start all three servers. Only if their stores are lost, empty ${files.path("awaitStreams")}, which copies the single server's store again`,
      );
    // Its encrypted shares expire after two minutes, and their dealings have failed by now.
    await call(
      move,
      `$JS.API.STREAM.CREATE.${streamNames.deals}`,
      await configOf(move, streamNames.deals),
    );
  }
  await rm(files.path("awaitStreams"), { force: true });
  await syncDirectory(files.dir);
}

async function copy(move: Move): Promise<void> {
  await discard(move);
  const copies = [];
  for (const stream of keptStreams) copies.push(await restore(move, stream));
  await replicated(move.manager, copies);
  await writeFileDurably(move.files.path("awaitStreams"), copiedMark, 0o644);
}

/** Removes the remains of an earlier attempt. */
async function discard({ files, manager }: Move): Promise<void> {
  const remains: string[] = [];
  for (const stream of Object.values(streamNames)) {
    // A restore that was cut off can leave a stream without a leader, which does not answer.
    const found = await existingStreams(manager, [stream]).catch(() => undefined);
    if (found?.size !== 0) remains.push(stream);
    const stored = await filesIn(streamFolder(files.config.storeDir, stream));
    const writtenMs = stored.reduce((most, { mtimeMs }) => Math.max(most, mtimeMs), 0);
    const { messages = 0, last_ts: newest = "" } = found?.get(stream)?.state ?? {};
    if (messages > 0 && Date.parse(newest) > writtenMs + 2000)
      fail(
        `${stream} has newer entries than the single server's store, so it is not replaced: remove ${files.path("awaitStreams")}, and see docs/repair/recovery.md`,
      );
  }
  for (const stream of remains) await manager.streams.delete(stream);
  // The last call of an agent that was killed may have taken effect only now.
  if ((await existingStreams(manager)).size > 0) fail("an earlier copy is still being removed");
}

async function restore(move: Move, stream: string): Promise<StreamInfo> {
  const { files, log } = move;
  log.info({ event: "stream-copying", stream }, "copying a stream to the three servers");
  const request = { config: await configOf(move, stream), state: {} };
  const reply = await ask(move, `$JS.API.STREAM.RESTORE.${stream}`, request);
  if (reply.error?.err_code === nameInUse) await removeAssignment(move, stream);
  // A server that wins the stream's first election instead of the receiver answers without a subject.
  const subject = accepted(reply).deliver_subject ?? fail(`no server receives ${stream}`);
  const bytes = await send(move, subject, archiveOf(streamFolder(files.config.storeDir, stream)));
  return await call(move, subject, Buffer.alloc(0), callMs + bytes / slowestDisk);
}

/** A failed restore can leave a stream's assignment, which JetStream reports as no stream but which blocks every further restore. */
async function removeAssignment({ manager }: Move, stream: string): Promise<void> {
  if ((await existingStreams(manager, [stream, streamNames.deals])).size > 0) return;
  await manager.streams.delete(stream);
  fail("an earlier copy is still being removed");
}

/**
 * Returns the number of bytes. Each chunk costs a round trip, but the server gives up after five seconds without a whole one.
 * So chunks grow only while they are quick.
 */
async function send(move: Move, subject: string, frames: AsyncIterable<Buffer>): Promise<number> {
  const pending: Buffer[] = [];
  let [read, sent, chunkBytes] = [0, 0, 0];
  for await (const frame of frames) {
    pending.push(frame);
    read += frame.length;
    if (read - sent < chunkBytes) continue;
    const startMs = performance.now();
    await call(move, subject, Buffer.concat(pending.splice(0)));
    const isQuick = performance.now() - startMs < quickMs;
    [chunkBytes, sent] = [isQuick ? Math.min(2 * (read - sent), largestChunk) : 0, read];
  }
  // An empty chunk ends the restore.
  if (pending.length > 0) await call(move, subject, Buffer.concat(pending));
  return read;
}

/** The settings that the stream had, but with three replicas. */
async function configOf({ files }: Move, stream: string): Promise<object> {
  const file = join(streamFolder(files.config.storeDir, stream), "meta.inf");
  const stored: unknown = JSON.parse(await readFile(file, "utf8"));
  return Object.assign({}, stored, { Created: undefined, num_replicas: 3 });
}

/** Waits until each server has every entry. A server that dies during a restore can leave an empty stream. */
async function replicated(manager: JetStreamManager, copies: readonly StreamInfo[]): Promise<void> {
  let [steady, stalled, lastLag] = [0, 0, 0];
  while (steady < steadySeconds) {
    await delay(1000);
    const found = await existingStreams(manager);
    const replicas = copies.flatMap(({ config: { name }, state }) => {
      const now = found.get(name);
      if (now?.state.last_seq !== state.last_seq || now.state.messages !== state.messages)
        fail(`the copy of ${name} is incomplete`);
      return now.cluster?.leader ? (now.cluster.replicas ?? []) : [];
    });
    const lag = replicas.reduce((sum, one) => sum + (one.lag ?? 0), 0);
    const current = replicas.filter((one) => one.current && keepsUp(one));
    steady = lag === 0 && current.length === 2 * copies.length ? steady + 1 : 0;
    [stalled, lastLag] = [lag === lastLag ? stalled + 1 : 0, lag];
    if (stalled > stalledSeconds) fail("a server does not catch up: run thsm doctor on each");
  }
}

async function call(move: Move, subject: string, body: object, timeout?: number): Promise<Reply> {
  return accepted(await ask(move, subject, body, timeout));
}

async function ask(
  { connection }: Move,
  subject: string,
  body: object,
  timeout: number = callMs,
): Promise<Reply> {
  const payload = Buffer.isBuffer(body) ? body : JSON.stringify(body);
  const { data } = await connection.request(subject, payload, { timeout });
  const reply: Reply = JSON.parse(Buffer.from(data).toString() || "{}");
  return reply;
}

function accepted(reply: Reply): Reply {
  if (reply.error === undefined) return reply;
  return fail(
    `${reply.error.description}. All three servers must run, with the same thsm agent set --storage`,
  );
}

function fail(text: string): never {
  throw new HsmError("ERR_BROKER", text);
}
