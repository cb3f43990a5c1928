/** @module The auditor's signed record of how far it has audited its archive, and of what it found. Narrow questions rely on it. */
import { hash } from "node:crypto";
import { rm } from "../../base/process/files.js";
import { toHex } from "../../base/util/encoding.js";
import { emptyLeaf, leafOfMessage } from "../../streams/checkpoint/checkpoint.js";
import { RequestTree } from "../../streams/checkpoint/request-tree.js";
import { witnessedTree } from "../../streams/topics/receipts.js";
import { findingId, unacknowledged } from "../checks/acknowledged.js";
import { newestHeads } from "../checks/chains.js";
import { isSettledIn } from "../checks/earlier.js";
import { isAbsence } from "../checks/findings.js";
import type { AuditReport } from "../checks/report.js";
import { readSigned, writeSigned, type Bookkeeper } from "../history/signed-line.js";
import type { EarlierAudit } from "../history/sources.js";
import type { Archiver } from "./append.js";
import type { Archive } from "./archive.js";
import { indexFile, readIndex, writeIndex } from "./part-index.js";
import type { Segment } from "./segment.js";

const domain = "thsm/v1 audit record\0";

type Recorder = Pick<Archiver, "archive" | "auditor" | "cluster" | "key">;
type AuditRecord = EarlierAudit & { readonly parts: string };

function recordFile({ directory }: Archive): string {
  return indexFile(directory, "audit");
}

/** It includes the bounds, because nothing else protects those of an import. */
function digestOfParts(archive: Archive, upTo: number): string {
  const parts = archive.partsUpTo(upTo).map((one) => JSON.stringify([one.manifest, one.bounds]));
  return hash("sha256", parts.toSorted().join());
}

/** Undefined unless this auditor has signed a record of exactly the parts that the archive now has up to its segment. */
export async function readRecord(
  archive: Archive,
  owner: Bookkeeper,
): Promise<EarlierAudit | undefined> {
  const record = await readSigned<AuditRecord>(recordFile(archive), domain, owner);
  return record && record.parts === digestOfParts(archive, record.segment) ? record : undefined;
}

/**
 * Indexes the parts that an audit has read, and replaces the record. There is none afterwards unless it can list every
 * finding. `start` is the first segment of an audit that left out the earlier ones.
 */
export async function recordAudit(
  recorder: Recorder,
  time: string,
  { findings, summary }: AuditReport,
  start?: Segment,
): Promise<void> {
  const { archive, key } = recorder;
  const [before, newest] = [
    start && (await readRecord(archive, recorder)),
    archive.segments.at(-1),
  ];
  const from = start?.receipt.segment ?? 0;
  const isListed = findings.length === summary.findings + (summary.byCode.AUDIT_ACKNOWLEDGED ?? 0);
  try {
    if (newest === undefined || !isListed || (before?.segment ?? 0) < from)
      throw new RangeError("the record would be incomplete");
    const old = new Set(start && archive.partsUpTo(from));
    for (const part of archive.partsUpTo(Infinity)) {
      if (old.has(part) || (await readIndex(archive.directory, part, recorder))) continue;
      if (await archive.isIntact(part)) await writeIndex(archive.directory, part, key);
    }
    // A late message ends a finding in the segments that were read again, but this audit could not check every session.
    const kept = (before?.findings ?? []).filter(
      (one) =>
        !isAbsence(one.code) || one.code.startsWith("AUDIT_SESSION_") || isSettledIn(start, one),
    );
    const all = [...kept, ...findings.map(unacknowledged)];
    const record: AuditRecord = {
      time,
      segment: newest.receipt.segment,
      bounds: newest.bounds,
      parts: digestOfParts(archive, Infinity),
      tree: await treeAtEnd(recorder, newest),
      chainHeads: newestHeads([...(before?.chainHeads ?? []), ...summary.chainHeads]),
      findings: [...new Map(all.map((one) => [findingId(one), one])).values()],
    };
    await writeSigned(recordFile(archive), domain, record, key);
  } catch {
    // Questions then read everything. The previous record would lack this audit's findings.
    await rm(recordFile(archive), { force: true }).catch(() => undefined);
  }
}

/** Continues the receipt's tree to the last settled request. */
async function treeAtEnd(
  { archive, cluster }: Recorder,
  newest: Segment,
): Promise<EarlierAudit["tree"]> {
  const tree = witnessedTree(cluster, newest.receipt) ?? new RequestTree();
  const { settled } = newest.bounds.THSM_REQ;
  for await (const entry of archive.source.entries("THSM_REQ", tree.size + 1)) {
    if (entry.seq !== tree.size + 1 || entry.seq > settled) break;
    tree.append("message" in entry ? leafOfMessage(entry.message.hash) : emptyLeaf);
  }
  if (tree.size < settled) throw new RangeError("requests after the newest checkpoint are missing");
  return {
    skipped: tree.skipped,
    size: tree.size,
    subtrees: tree.subtrees.map((one) => toHex(one)),
  };
}
