/** @module One segment of an archive: an export, and the auditor's receipt, which has the hashes of its files. */
import { hash } from "node:crypto";
import { join } from "node:path";
import { HsmError } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { writeFileDurably } from "../../identity/secret-file.js";
import { openClusterEvent } from "../../streams/wire/cluster-events.js";
import { assembleMessage, type SignedMessage } from "../../streams/wire/envelope.js";
import type { Archived } from "../../streams/wire/receipt-event.js";
import { keySubject, streamNames } from "../../streams/wire/subjects.js";
import { readBounds, readExported, type StoredBounds } from "../history/ndjson.js";

/** A segment, or an imported export. */
export interface ArchivePart {
  readonly directory: string;
  readonly bounds: StoredBounds;
  /** The SHA-256 that its manifest.json must have. */
  readonly manifest: string;
}

export interface Segment extends ArchivePart {
  readonly receipt: Archived;
  readonly message: SignedMessage;
}

export function segmentName(number: number): string {
  return String(number).padStart(6, "0");
}

/** Undefined for the name of anything else. */
export function segmentNumber(name: string): number | undefined {
  return /^\d{6,15}$/.test(name) && name === segmentName(Number(name)) ? Number(name) : undefined;
}

export function receiptFile(directory: string): string {
  return join(directory, "receipt");
}

export async function boundsDigest(directory: string): Promise<string> {
  return hash("sha256", await readExported(join(directory, "bounds.json")));
}

/** This also syncs the directory, and so the names of the segment's other files. */
export async function writeReceipt(
  directory: string,
  { payload, signature }: SignedMessage,
): Promise<void> {
  await writeFileDurably(
    receiptFile(directory),
    `${Buffer.from(payload).toString()}\n${signature}\n`,
    0o644,
  );
}

/** Verifies the receipt and the bounds, but reads no entries. @throws HsmError, and what `node:fs` throws */
export async function readSegment(
  archive: string,
  number: number,
  cluster: Cluster,
): Promise<Segment> {
  const directory = join(archive, segmentName(number));
  const [payload = "", signature = ""] = (await readExported(receiptFile(directory)))
    .toString()
    .split("\n");
  const message = assembleMessage(
    streamNames.keys,
    keySubject("receipt"),
    Buffer.from(payload),
    signature,
  );
  const receipt = openClusterEvent(cluster, message);
  if (receipt?.type !== "archived" || receipt.segment !== number) {
    throw new HsmError("ERR_AUDIT_MISMATCH", "it has the receipt of another segment");
  }
  if ((await boundsDigest(directory)) !== receipt.bounds) {
    throw new HsmError("ERR_AUDIT_MISMATCH", "its bounds.json does not match its receipt");
  }
  const bounds = await readBounds(join(directory, "bounds.json"));
  return { directory, bounds, manifest: receipt.manifest, receipt, message };
}
