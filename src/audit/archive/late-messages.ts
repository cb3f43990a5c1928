/**
 * @module Decides when to repeat an audit that reported missing messages. A member that crashed publishes them when it
 * returns, which may be never. So a run only looks through the new entries for a message that was signed before the
 * finding arose. Nothing here is trusted: it can only start an audit, and only that audit clears a finding.
 */
import { join } from "node:path";
import { unlessRefused } from "../../base/errors.js";
import { writeFileDurably } from "../../identity/secret-file.js";
import { readStateFile } from "../../identity/state-file.js";
import { rm } from "../../base/process/files.js";
import type { StoredMessage } from "../../streams/wire/envelope.js";
import { IsCount, IsTime, MayBeAbsent } from "../../streams/wire/fields.js";
import { keptStreams, keySubject, type KeptStream } from "../../streams/wire/subjects.js";
import { parseJson } from "../../base/validation/validate.js";
import { recentMs } from "../checks/recent.js";
import { byStream, liveHistory, type HistorySource } from "../history/sources.js";
import type { Archiver } from "./append.js";

/** After this many repeats, the pause doubles from a minute. A member that backdates its messages thus causes about 13 a day. */
const promptRepeats = 3;
const firstPauseMs = 60_000;

/** Accompanies the outcome of an audit with findings. Each stream's field is the last entry that has been looked at. */
class Awaited {
  /** The time of that audit. */
  @IsTime() readonly audit!: string;
  /** The missing messages were signed before this time. Absent if no finding is about one. */
  @MayBeAbsent() @IsTime() readonly signedBefore?: string | undefined;
  /** An audit from this segment on reported every finding, so a repeat need not read the earlier ones. */
  @MayBeAbsent() @IsCount() readonly fromSegment?: number | undefined;
  /** The number of repeats since the last scheduled audit. */
  @IsCount() readonly repeats!: number;
  @IsCount() readonly THSM_KEY!: number;
  @IsCount() readonly THSM_REQ!: number;
  @IsCount() readonly THSM_SHARE!: number;
  @IsCount() readonly THSM_AUDIT!: number;
}

/** What a repeated audit takes over from the previous one. */
export type Repeat = Pick<Awaited, "repeats" | "fromSegment">;

/** For each stream, the last entry that shows a missing message, or 0. */
export type Absences = Record<KeptStream, number>;

/** It is not part of last-audit.json, whose modification time must stay that of the audit. */
function awaitedFile(directory: string): string {
  return join(directory, "awaited.json");
}

function write(directory: string, awaited: Awaited): Promise<void> {
  return writeFileDurably(awaitedFile(directory), `${JSON.stringify(awaited)}\n`, 0o644);
}

/** Call this after an audit with findings. */
export async function awaitMessages(
  { directory, source }: Archiver["archive"],
  audit: Repeat & Pick<Awaited, "audit">,
  absences: Absences,
): Promise<void> {
  let shownMs = 0;
  for (const stream of keptStreams.filter((one) => absences[one] > 0))
    shownMs = Math.max(shownMs, await storedMs(source, stream, absences[stream]));
  // The margin is for the senders' clocks.
  const signedBefore = shownMs === 0 ? undefined : new Date(shownMs + recentMs).toISOString();
  const bounds = await source.bounds();
  await write(directory, { ...audit, signedBefore, ...byStream((one) => bounds[one].last) });
}

export async function awaitNothing(directory: string): Promise<void> {
  await rm(awaitedFile(directory), { force: true });
}

async function storedMs(source: HistorySource, stream: KeptStream, seq: number): Promise<number> {
  for await (const entry of source.entries(stream, seq))
    if ("message" in entry) return Math.min(Date.parse(entry.message.time) || Infinity, Date.now());
  return Date.now();
}

/** Undefined unless the audit of that time, which had findings, should be repeated now. */
export async function dueRepeat(
  { archive: { directory }, connection }: Archiver,
  audit: string,
): Promise<Repeat | undefined> {
  const awaited = await readStateFile(Awaited, awaitedFile(directory));
  // An earlier release made that audit, or a run was killed between the two files.
  if (awaited?.audit !== audit) return { repeats: 1 };
  const { signedBefore, fromSegment, repeats } = awaited;
  const pauseMs = repeats < promptRepeats ? 0 : firstPauseMs * 2 ** (repeats - promptRepeats);
  if (signedBefore === undefined || Math.abs(Date.now() - Date.parse(audit)) < pauseMs)
    return undefined;
  const repeat = { repeats: repeats + 1, fromSegment };
  const live = liveHistory(connection, true);
  const bounds = await live.bounds();
  for (const stream of keptStreams) {
    // The message may be among entries that were archived and trimmed since the last look.
    if (bounds[stream].first > awaited[stream] + 1) return repeat;
    for await (const entry of live.entries(stream, awaited[stream] + 1))
      if ("message" in entry && isLate(entry.message, Date.parse(signedBefore))) return repeat;
  }
  if (keptStreams.some((stream) => bounds[stream].last > awaited[stream])) {
    const seen = byStream((stream) => bounds[stream].last);
    await write(directory, { audit, signedBefore, fromSegment, repeats, ...seen });
  }
  return undefined;
}

function isLate({ subject, payload, time: stored }: StoredMessage, beforeMs: number): boolean {
  // Each audit is preceded by a receipt, which would start the next one.
  if (subject === keySubject("receipt")) return false;
  const { time, expires } = Object(unlessRefused(() => parseJson(payload)));
  if (typeof time === "string") return Date.parse(time) <= beforeMs;
  // A request has no creation time.
  if (typeof expires !== "string") return false;
  return Date.parse(expires) <= Math.max(beforeMs, Date.parse(stored) || 0);
}
