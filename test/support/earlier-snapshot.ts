/** @module Simulates an upgrade that changes the state of keys. */
import type { SnapshotFile } from "../../src/streams/files/snapshot-file.js";
import { stateVersion, type Snapshot } from "../../src/streams/files/snapshots.js";

/** Turns a snapshot into one that a release has written so many versions ago. */
export async function makeEarlier<State>(
  file: SnapshotFile<Snapshot<State>>,
  versions: number = 1,
): Promise<void> {
  const { content } = (await file.read()) ?? {};
  if (content === undefined) throw new Error(`${file.path} is no valid snapshot`);
  await file.write({ ...content, stateVersion: stateVersion - versions }).written;
}
