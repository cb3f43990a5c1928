/** @module Finds the journal entries that the node's last run may not have published. */
import { readFile, rm } from "node:fs/promises";
import type { Logger } from "../../base/log.js";
import type { WrittenEntry } from "../../streams/files/journal-segments.js";
import { allOf, type Journal } from "./journal.js";

export interface JournalBacklog {
  /** The journal counts as published up to this message number. */
  readonly published: number;
  /** The later journal entries, until they are queued for publishing again. */
  readonly unpublished: WrittenEntry[];
  /** Whether the mark of the last published message is lost. Only the streams can then tell what they lack. Publishing the whole journal again could fill them. */
  readonly isMarkerLost: boolean;
}

/** Undefined if the marker is missing or damaged. */
export async function readMarker(path: string): Promise<number | undefined> {
  const text = await readFile(path, "utf8").catch(() => "");
  return /^\d{1,15}$/.test(text) ? Number(text) : undefined;
}

export async function readBacklog(
  journal: Journal,
  path: string,
  log: Logger,
): Promise<JournalBacklog> {
  const last = journal.end.n;
  const marked = await readMarker(path);
  const isMarkerLost = last > 0 && (marked === undefined || marked > last);
  if (isMarkerLost) {
    log.warn(
      { event: "marker-lost", path },
      "the number of the last published message is lost; comparing the journal with the streams",
    );
    // A number that is too high would pass for valid once the journal has grown. The outbox reports an unwritable file.
    await rm(path, { force: true }).catch(() => undefined);
  }
  const unpublished = isMarkerLost ? [] : await allOf(journal, { from: () => (marked ?? 0) + 1 });
  // This is not the marker's number if the entries after it were in a file that has been deleted.
  return { published: last - unpublished.length, unpublished, isMarkerLost };
}
