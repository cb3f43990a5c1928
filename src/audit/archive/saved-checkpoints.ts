/**
 * @module The checkpoint files of an archive. The auditor saves that of each new receipt, and the operator may add others.
 * Every audit that reads the archive compares them with the requests.
 */
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { wrapError } from "../../base/errors.js";
import { isMissing, syncDirectory, writeFileDurably } from "../../identity/secret-file.js";
import { mkdir } from "../../base/process/files.js";
import { normalizedText, readSmallFile } from "../../base/util/small-file.js";
import type { SavedCheckpoint } from "../history/sources.js";
import { segmentName, type Segment } from "./segment.js";

export interface CheckpointFile {
  readonly path: string;
  /** The segment whose receipt has this checkpoint. Undefined for a file that the operator has added. */
  readonly segment: number | undefined;
}

function folderIn(archive: string): string {
  return join(archive, "checkpoints");
}

/** An unreadable folder counts as one invalid checkpoint, so that it stops no archiving. */
export async function listCheckpoints(archive: string): Promise<CheckpointFile[]> {
  const folder = folderIn(archive);
  const names = await readdir(folder).catch((error: unknown) =>
    isMissing(error) ? [] : undefined,
  );
  if (names === undefined) return [{ path: folder, segment: undefined }];
  return names
    .filter((name) => name.endsWith(".checkpoint"))
    .toSorted()
    .map((name) => {
      const [, segment] = /^(\d{6,15})-\d{4}-\d\d-\d\d\.checkpoint$/.exec(name) ?? [];
      return { path: join(folder, name), segment: segment ? Number(segment) : undefined };
    });
}

/** Empty if the file cannot be read, which the audit reports as an invalid checkpoint. */
async function textOf(path: string): Promise<string> {
  return await readSmallFile(path).then(normalizedText, () => "");
}

export async function readCheckpoints(
  files: readonly CheckpointFile[],
  segments: readonly Segment[],
): Promise<SavedCheckpoint[]> {
  const originals = new Map(segments.map(({ receipt }) => [receipt.segment, receipt.checkpoint]));
  // `AUDIT_ARCHIVE_DIVERGED` stands for the checkpoints of an earlier history, and can be acknowledged.
  const current = segments.findLast(({ receipt }) => receipt.diverged)?.receipt.segment ?? 0;
  const saved: SavedCheckpoint[] = [];
  for (const { path, segment = Infinity } of files) {
    if (segment < current) continue;
    const [text, original] = [await textOf(path), originals.get(segment)];
    // A file that has lost its end is no reason for an alarm while the receipt has all of it.
    saved.push({ path, text: original?.startsWith(text.trimEnd()) ? original : text });
  }
  return saved;
}

/**
 * Saves the segment's checkpoint, unless it is saved already. There is none before the cluster's first request.
 * @throws HsmError `ERR_INVALID_CONFIG`
 */
export async function saveCheckpoint(archive: string, newest: Segment | undefined): Promise<void> {
  if (newest === undefined || newest.receipt.checkpoint === "") return;
  const { segment, time, checkpoint } = newest.receipt;
  const files = await listCheckpoints(archive);
  const last = files.findLast((file) => (file.segment ?? Infinity) <= segment);
  if (last !== undefined && (await textOf(last.path)) === checkpoint) return;
  const path = join(folderIn(archive), `${segmentName(segment)}-${time.slice(0, 10)}.checkpoint`);
  try {
    if ((await mkdir(folderIn(archive), { recursive: true })) !== undefined)
      await syncDirectory(archive);
    await writeFileDurably(path, checkpoint, 0o644);
  } catch (cause) {
    throw wrapError("ERR_INVALID_CONFIG", `cannot save the checkpoint ${path}`, cause);
  }
}
