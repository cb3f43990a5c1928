/** @module Adds new entries to the auditor's archive, once or at an interval. */
import { setTimeout as delay } from "node:timers/promises";
import { runArchive, type ArchiveRun } from "../../audit/index.js";
import { describeError, HsmError, codeOf } from "../../base/errors.js";
import { auditMetrics, writeMetrics } from "../../health/views/metrics-file.js";
import { printMessage } from "../../base/process/terminal.js";
import { actingFor } from "../../base/process/service-user.js";
import { type SourceFlags, defaultAuditorConfig } from "./history.js";

/** With --every, a failed run is repeated after this time at the latest. */
const retrySeconds = 60;

export interface ArchiveOptions extends SourceFlags {
  readonly now?: boolean;
  readonly import?: readonly string[];
  readonly metrics?: string;
}

/** @throws HsmError `ERR_INVALID_CONFIG`, and as `runArchive` */
export async function archiveOnce(
  options: ArchiveOptions,
  threads: number,
  onProgress: (text: string) => void,
): Promise<ArchiveRun> {
  const configFile = options.as ?? defaultAuditorConfig();
  if (configFile === undefined)
    throw new HsmError("ERR_INVALID_CONFIG", "specify the auditor: --as auditor.toml");
  const run = await runArchive({
    configFile: actingFor(configFile),
    directory: options.archive,
    imports: options.import,
    isForced: options.now,
    threads,
    onProgress: (step, { done, total }) =>
      onProgress(`${step} ${Math.floor((100 * done) / Math.max(1, total))} %`),
  });
  if (options.metrics !== undefined && run.audit !== undefined)
    await writeMetrics(options.metrics, auditMetrics(run.audit.summary));
  return run;
}

/** Whether a run that has ended must be repeated. */
export function hasFailed({ receipt, backups }: ArchiveRun): boolean {
  return receipt === "unanswered" || receipt === "no-room" || backups?.error !== undefined;
}

/**
 * Calls `once` every `seconds`, without end. Yields the first run, and each that has archived, copied or failed.
 * @throws HsmError `ERR_INVALID_CONFIG` or `ERR_INVALID_ARGUMENT`, until a run has succeeded
 */
export async function* repeatArchiving(
  first: ArchiveOptions,
  seconds: number,
  once: (options: ArchiveOptions) => Promise<ArchiveRun>,
): AsyncGenerator<ArchiveRun> {
  for (let options = first; ;) {
    let isFailure = true;
    try {
      const run = await once(options);
      isFailure = hasFailed(run);
      const hasWorked = run.outcome === "archived" || (run.backups?.copied ?? 0) > 0;
      if (isFailure || options === first || hasWorked) yield run;
      options = { ...first, now: false, import: [] };
    } catch (error) {
      if (options === first && /^ERR_INVALID_(CONFIG|ARGUMENT)$/.test(codeOf(error))) throw error;
      printMessage(`archiving failed, and will be repeated: ${describeError(error)}`);
    }
    await delay(1000 * (isFailure ? Math.min(seconds, retrySeconds) : seconds));
  }
}
