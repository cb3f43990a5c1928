/** @module Measures what is not yet archived, and warns if archiving has ended or an auditor has no recent receipt. */
import type { StreamInfo } from "@nats-io/jetstream";
import type { Cluster } from "../../identity/cluster.js";
import type { StreamReader } from "../../streams/access/read.js";
import { rangeOf, Receipts } from "../../streams/topics/receipts.js";
import { evicts, isRotated } from "../../streams/layout/eviction.js";
import { usageOf } from "../../streams/layout/stream-usage.js";
import { allKeys, streamNames } from "../../streams/wire/subjects.js";
import { dayMs, hourMs } from "../../util/durations.js";
import type { StatusFinding } from "../findings.js";
import { type StreamStatus, type Deadline } from "./types.js";

const overdueMs = 2 * dayMs;
/** In a new cluster, the auditor may not be installed yet. */
const firstRunMs = 2 * hourMs;

export async function findingsOfArchives(
  cluster: Cluster,
  reader: StreamReader,
  nowMs: number = Date.now(),
  receipts: Receipts = new Receipts(cluster, reader),
): Promise<StatusFinding[]> {
  const archiving = cluster.roster?.archiving ?? [];
  if (archiving.length === 0) return findingsOfEnd(cluster);
  await receipts.update();
  const findings: StatusFinding[] = [];
  for (const auditor of archiving) {
    const stored = receipts.of(auditor);
    // The earlier of two clocks, so that neither the auditor nor a replay can make a receipt look recent.
    const sinceMs =
      stored === undefined
        ? await startOfLog(reader)
        : Math.min(Date.parse(stored.event.time), Date.parse(stored.message.time) || Infinity);
    if (!(nowMs - sinceMs >= (stored === undefined ? firstRunMs : overdueMs))) continue;
    const what =
      stored === undefined
        ? "has not archived anything yet"
        : `last archived ${Math.floor((nowMs - sinceMs) / dayMs)} days ago`;
    findings.push({
      code: "archive-overdue",
      text: `auditor ${auditor} ${what}, so the streams are not trimmed: run thsm audit archive on its host, and check thsm-archive.timer`,
    });
  }
  return findings;
}

/** When each archiving auditor's next receipt becomes overdue. */
export function archiveDeadlines(
  { roster }: Cluster,
  receipts: Pick<Receipts, "of"> | undefined,
): Deadline[] {
  return (roster?.archiving ?? []).flatMap((subject) => {
    const sinceMs = Date.parse(receipts?.of(subject)?.event.time ?? "");
    return Number.isNaN(sinceMs)
      ? []
      : { kind: "archive", subject, time: new Date(sinceMs + overdueMs).toISOString() };
  });
}

export function unarchivedOf(
  { config, state }: Pick<StreamInfo, "config" | "state">,
  { roster }: Cluster,
  receipts: Pick<Receipts, "of"> | undefined,
): Pick<StreamStatus, "unarchived" | "lost"> {
  const stream = config.name;
  if (!isRotated(stream) || receipts === undefined || roster === undefined) return {};
  const ranges = roster.archiving.map((name) =>
    rangeOf(receipts.of(name)?.event ?? { streams: [] }, stream),
  );
  const used = usageOf({ config, state });
  // Below this usage, only a trim or a rotation removes entries.
  const isEvicting = evicts(config) && used > 0.9;
  const gap = state.first_seq - 1 - Math.max(0, ...ranges.map((one) => one.last));
  const lost = isEvicting && gap > 0 ? { lost: gap } : {};
  if (ranges.length === 0) return lost;
  const first = Math.max(state.first_seq, ...ranges.map((one) => one.first));
  // A receipt that reaches beyond the stream's end is of another history.
  const last = Math.min(...ranges.map((one) => (one.last > state.last_seq ? 0 : one.last)));
  const messages = Math.max(0, state.messages - Math.max(0, last - first + 1));
  return {
    ...lost,
    unarchived: { messages, fraction: (used * messages) / Math.max(1, state.messages) },
  };
}

export function notesOnOnlyArchive(
  { roster }: Cluster,
  streams: readonly Pick<StreamInfo, "config" | "state">[],
): string[] {
  const isTrimmed = streams.some(
    ({ config, state }) => isRotated(config.name) && state.first_seq > 1,
  );
  return roster?.archiving.length === 1 && isTrimmed
    ? [
        `only auditor ${roster.archiving.join()} has the trimmed entries of the audit log: back up its archive, or add a second archiving auditor`,
      ]
    : [];
}

/** A roster that names no archiving auditors in so many words shows that the end is intended. */
function findingsOfEnd({ rosters }: Cluster): StatusFinding[] {
  const last = rosters.findLast((one) => one.archiving.length > 0 || one.change?.archiving);
  if (last === undefined || last.archiving.length === 0) return [];
  const text = `no auditor has archived since the retirement of ${last.archiving.join(", ")}, so the streams are not trimmed: run thsm cluster change --archiving NAME, or confirm the end with --archiving ''`;
  return [{ code: "archiving-ended", text }];
}

/** NaN while THSM_KEY is empty. */
async function startOfLog(reader: StreamReader): Promise<number> {
  const first = await reader.nextEntry(streamNames.keys, allKeys);
  if (first === undefined) return NaN;
  return "message" in first ? Date.parse(first.message.time) : 0;
}
