/** @module Reads checkpoint notes, and checks their origin and signers against cluster.toml. */
import {
  isSignedBy,
  nodeNoteKey,
  originOf,
  parseCheckpoint,
  type Checkpoint,
} from "./checkpoint.js";
import { parseNote, type Note } from "./note.js";
import { HsmError, wrapError } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { normalizedText, readSmallFile } from "../../base/util/small-file.js";

/**
 * Reads a checkpoint file without verifying its signatures.
 * @throws HsmError `ERR_INVALID_ARGUMENT`
 */
export async function readCheckpoint(path: string): Promise<Note> {
  try {
    return parseNote(normalizedText(await readSmallFile(path)));
  } catch (cause) {
    throw wrapError("ERR_INVALID_ARGUMENT", path, cause);
  }
}

/**
 * `skipped` is that of the checkpoint's `RequestTree`.
 * @throws HsmError `ERR_INVALID_ARGUMENT` unless the note is a checkpoint of this cluster
 */
export function checkpointIn({ name }: Cluster, { text }: Note): Checkpoint & { skipped: number } {
  const checkpoint = parseCheckpoint(text);
  const skipped = Number(/\/([1-9]\d{0,14})$/.exec(checkpoint.origin)?.[1] ?? 1) - 1;
  const origin = originOf(name, Math.min(skipped, checkpoint.size));
  if (checkpoint.origin === origin) return { ...checkpoint, skipped };
  throw new HsmError(
    "ERR_INVALID_ARGUMENT",
    `the checkpoint's origin is ${checkpoint.origin}, not ${origin}`,
  );
}

/** The nodes with a valid signature on the note. */
export function signedBy(cluster: Cluster, note: Note): string[] {
  return cluster.members
    .filter(({ role }) => role === "node")
    .filter(({ name, identity }) => isSignedBy(note, nodeNoteKey(cluster.name, name, identity)))
    .map(({ name }) => name);
}
