/**
 * @module One run of `thsm audit archive`. The receipt is handed over before the audit: findings never block it, and an
 * audit of everything takes longer as the archive grows, while the streams may be filling.
 */
import { dirname } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { hasCode, HsmError, wrapError } from "../../base/errors.js";
import { lockDirectory, type Release } from "../../identity/process-lock.js";
import { syncDirectory } from "../../identity/secret-file.js";
import { silentLogger } from "../../base/log.js";
import { connectMember, keptBackupsOf } from "../../streams/members/member.js";
import { StreamReader } from "../../streams/access/read.js";
import { takes } from "../../streams/topics/entry-sizes.js";
import { rangeOf, Receipts } from "../../streams/topics/receipts.js";
import { rotatedStreams } from "../../streams/layout/eviction.js";
import { dayMs, hourMs } from "../../base/util/durations.js";
import { openAuditorKey, readAuditor } from "../auditor.js";
import { keepBackups, type BackupsKept } from "../backups/keep.js";
import type { VerifyProgress } from "../checks/audit-items.js";
import { mkdir } from "../../base/process/files.js";
import { appendSegment, hasDiverged, importExport, type Archiver } from "./append.js";
import { Archive } from "./archive.js";
import {
  auditArchive,
  auditPause,
  forgetLastAudit,
  readLastAudit,
  type ArchiveAudit,
  hasChanged,
} from "./archive-audit.js";
import { handOver, type HandOver } from "./hand-over.js";
import { dueRepeat } from "./late-messages.js";
import { saveCheckpoint } from "./saved-checkpoints.js";

/** Slightly less than a day, so that a timer that runs only hourly or daily skips no day. */
const dailyMs = dayMs - hourMs / 2;
/** A segment is also due when the entries that are not archived take this fraction of a stream's capacity. */
const dueFraction = 0.15;
/** A new history cannot be undone. A former leader that returns passes for the leader until it hears of its successor. */
const confirmMs = 4000;
/** A run that has nothing to do looks only at this many segments. */
const watchedSegments = 32;

export interface ArchiveRunOptions {
  /** Path of auditor.toml. */
  readonly configFile: string;
  /** Default: `archive` in auditor.toml. */
  readonly directory?: string | undefined;
  /** Exports to copy into the archive. */
  readonly imports?: readonly string[] | undefined;
  /** Archive and audit even if nothing is due. */
  readonly isForced?: boolean | undefined;
  readonly threads?: number;
  /** How long the agents have to store the receipt. Default 30 s. */
  readonly handOverMs?: number;
  /** How often to check for a due segment and for new backups during the audit. Default 60 s. */
  readonly checkMs?: number;
  /** How long to wait for another run, which the timer may have started. Default 10 s. */
  readonly lockMs?: number;
  readonly onProgress?: (step: "exported" | "verified", at: VerifyProgress) => void;
}

export interface ArchiveRun {
  readonly outcome: "archived" | "not-due" | "not-archiving";
  /** The directory of the newest segment, and what became of its receipt. */
  readonly segment?: string;
  readonly receipt?: HandOver;
  /** Absent if no audit was due. */
  readonly audit?: ArchiveAudit;
  /** Of the latest audit, which may be that of an earlier run. */
  readonly findings: number;
  /** Absent unless the roster has this auditor keep copies of the backups. */
  readonly backups?: BackupsKept;
}

/** @throws HsmError `ERR_CONFLICT` while another run has the archive, `ERR_INVALID_CONFIG`, `ERR_BROKER_UNREACHABLE` */
export async function runArchive(options: ArchiveRunOptions): Promise<ArchiveRun> {
  const { configFile, imports = [], checkMs = 60_000 } = options;
  const file = await readAuditor(configFile);
  const { config, cluster } = file;
  const auditor = config.name;
  const connection = await connectMember(file, silentLogger);
  try {
    if (cluster.roster?.archiving.includes(auditor) !== true) {
      if (options.isForced !== true && imports.length === 0)
        return { outcome: "not-archiving", findings: 0 };
      throw new HsmError(
        "ERR_INVALID_CONFIG",
        `no roster marks auditor ${auditor} as archiving: see docs/operate/storage.md, “Archiving auditors”`,
      );
    }
    const directory = options.directory ?? config.archive;
    if (directory === undefined) {
      throw new HsmError(
        "ERR_INVALID_CONFIG",
        `specify the archive's directory: set archive in ${configFile}, or use --archive`,
      );
    }
    const key = await openAuditorKey(configFile, file);
    const member = { auditor, key, cluster, connection };
    const archiving = archiveDue(
      { ...member, confirmJournals: config.confirmJournals },
      directory,
      options,
    );
    if (!cluster.backupKeepers.includes(auditor)) return await archiving;
    const keeper = { ...member, archive: directory, directory: keptBackupsOf(config, directory) };
    // The two run side by side, so that neither a failure nor a long audit holds up the other.
    const ended = new AbortController();
    void archiving.catch(() => undefined).finally(() => ended.abort());
    let backups = await keepBackups(keeper);
    while (await delay(checkMs, true, ended).catch(() => false)) {
      const next = await keepBackups(keeper);
      backups = { ...next, copied: backups.copied + next.copied };
    }
    return { ...(await archiving), backups };
  } finally {
    await connection.close();
  }
}

async function archiveDue(
  member: Pick<Archiver, "auditor" | "key" | "cluster" | "connection" | "confirmJournals">,
  directory: string,
  options: ArchiveRunOptions,
): Promise<ArchiveRun> {
  const { auditor, cluster, connection } = member;
  const { imports = [], lockMs = 10_000 } = options;
  const release = await lock(directory, performance.now() + lockMs);
  try {
    if (imports.length > 0) await forgetLastAudit(directory);
    for (const exported of imports) await importExport(directory, exported);
    const reader = new StreamReader(connection);
    const receipts = await Receipts.withSnapshot({ cluster, name: auditor }, reader, {
      archive: directory,
    });
    await receipts.update();
    const parts = { ...member, reader, receipts };
    if (options.isForced !== true) {
      const recent = await Archive.open({ ...parts, directory, newest: watchedSegments });
      const idle = await idleRun({ ...parts, archive: recent });
      if (idle !== undefined) {
        // Every run tries, so that the unit keeps failing for as long as the checkpoint cannot be saved.
        await saveCheckpoint(directory, recent.segments.at(-1));
        return idle;
      }
    }
    const archive = await Archive.open({ ...parts, directory });
    const outcome = await run({ ...parts, archive }, options);
    await saveCheckpoint(directory, archive.segments.at(-1));
    return outcome;
  } finally {
    await release();
  }
}

/** The outcome of almost every minute's run. Undefined if anything is due or in doubt. */
async function idleRun(archiver: Archiver): Promise<ArchiveRun | undefined> {
  const { archive, receipts } = archiver;
  const [last, newest] = [await readLastAudit(archive.directory), archive.segments.at(-1)];
  const isIdle =
    last?.findings === 0 &&
    Math.abs(Date.now() - Date.parse(last.time)) < dailyMs &&
    archive.faults === 0 &&
    newest !== undefined &&
    !receipts.isNew(newest.receipt) &&
    (await auditPause(archive.directory)) === undefined &&
    !(
      (await hasChanged(archive)) ||
      (await hasDiverged(archiver)) ||
      (await isSegmentDue(archiver))
    );
  return isIdle
    ? { outcome: "not-due", segment: newest.directory, receipt: "stored", findings: 0 }
    : undefined;
}

async function run(archiver: Archiver, options: ArchiveRunOptions): Promise<ArchiveRun> {
  const { isForced = false, threads = 1, handOverMs = 30_000, onProgress } = options;
  const { archive } = archiver;
  const time = new Date().toISOString();
  const diverged =
    (await hasDiverged(archiver)) && (await delay(confirmMs).then(() => hasDiverged(archiver)));
  if (diverged || isForced || (await hasChanged(archive))) await forgetLastAudit(archive.directory);
  const last = await readLastAudit(archive.directory);
  const writer = { ...archiver, intactUpTo: last?.faults === 0 ? last.segment : 0 };
  const pause = isForced ? undefined : await auditPause(archive.directory);
  const isScheduled = (): boolean =>
    last === undefined ||
    Math.abs(Date.parse(time) - Date.parse(last.time)) >= dailyMs ||
    (archive.faults > (last.faults ?? 0) && last.findings === 0);
  const mayRepeat = last !== undefined && last.findings > 0 && pause === undefined;
  const repeat = mayRepeat && !isScheduled() ? await dueRepeat(archiver, last.time) : undefined;
  const isAuditDue = (): boolean => repeat !== undefined || isScheduled();
  const isDue = diverged || (pause === undefined && isAuditDue()) || (await isSegmentDue(archiver));
  if (isDue) await appendSegment(writer, diverged, (at) => onProgress?.("exported", at));
  const newest = archive.segments.at(-1);
  const handed = newest && {
    segment: newest.directory,
    receipt: await handOver(archiver, newest, handOverMs),
  };
  if (pause !== undefined) throw pause;
  const verifying = { threads, onProgress: (at: VerifyProgress) => onProgress?.("verified", at) };
  const audit = isAuditDue()
    ? await whileArchiving(writer, options, () =>
        auditArchive(archiver, options.configFile, time, verifying, repeat),
      )
    : undefined;
  const findings = (audit?.summary ?? last)?.findings ?? 0;
  return { outcome: isDue ? "archived" : "not-due", ...handed, ...(audit && { audit }), findings };
}

/** The timer starts no other run during an audit, which may take hours. The next run reports a failure that persists. */
async function whileArchiving<T>(
  archiver: Archiver,
  { checkMs = 60_000, handOverMs = 30_000 }: ArchiveRunOptions,
  audit: () => Promise<T>,
): Promise<T> {
  const check = async (): Promise<void> => {
    // The audit's view of the archive must not change.
    const archive = await Archive.open({ ...archiver, directory: archiver.archive.directory });
    const next = { ...archiver, archive };
    if ((await hasDiverged(next)) || !(await isSegmentDue(next))) return;
    await appendSegment(next, false, () => undefined);
    for (const newest of archive.segments.slice(-1)) await handOver(next, newest, handOverMs);
  };
  const done = new AbortController();
  const checking = (async () => {
    while (await delay(checkMs, true, done).catch(() => false)) await check().catch(() => {});
  })();
  try {
    return await audit();
  } finally {
    done.abort();
    await checking;
  }
}

async function isSegmentDue({ auditor, archive, reader, receipts }: Archiver): Promise<boolean> {
  const receipt = archive.segments.at(-1)?.receipt;
  if (receipt?.auditor !== auditor) return true;
  // Checking the files takes long, so it waits until the agents would take the receipt.
  const isWaiting = receipts.isNew(receipt) && (await receipts.isWithinRate(receipt, Date.now()));
  for (const stream of rotatedStreams) {
    const state = await reader.state(stream);
    const { last } = rangeOf(receipt, stream);
    if (await takes(dueFraction, reader, stream, state, last + 1)) return true;
    // A receipt that has waited must not be handed over if its entries were damaged meanwhile.
    if (isWaiting && (await archive.firstLacking(stream, Math.max(1, state?.first ?? 1))) <= last)
      return true;
  }
  return false;
}

async function lock(directory: string, deadline: number): Promise<Release> {
  try {
    if ((await mkdir(directory, { recursive: true })) !== undefined)
      await syncDirectory(dirname(directory));
    // A killed run may have renamed a segment without syncing.
    await syncDirectory(directory);
    return await lockDirectory(directory);
  } catch (cause) {
    if (hasCode(cause, "ERR_CONFLICT")) {
      if (performance.now() < deadline) {
        await delay(250);
        return await lock(directory, deadline);
      }
      throw new HsmError(
        "ERR_CONFLICT",
        `another thsm audit archive is using ${directory}: wait until it has finished`,
        { cause },
      );
    }
    throw wrapError("ERR_INVALID_CONFIG", `cannot write to the archive ${directory}`, cause);
  }
}
