/**
 * The flags that select the source and scope of the audit log for the `thsm audit` commands.
 *
 * @module
 */
import {
  formatReliance,
  type AuditScope,
  type AuditSummary,
  type VerifyProgress,
  type OpenHistory,
} from "../../audit/index.js";
import { HsmError } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { printWarning } from "../../base/process/terminal.js";
import { auditThreads, maxAuditThreads } from "../../base/process/cores.js";
import { timeOf } from "../../base/util/time.js";
import type { Context, Input, Parameter, Result } from "../row.js";
import { dirname } from "node:path";
import { KeyNames } from "../../health/key-names.js";
import { auditorOf, withHistory, type SourceFlags } from "../../admin/auditing/history.js";
import { omitUndefined } from "../../base/util/defined-fields.js";

export const auditorFlag = {
  "--as <file>":
    "log in with this auditor.toml (default: $THSM_AUDITOR_CONFIG, then in /etc/thsm-auditor)",
};

export const clusterFileFlag = {
  "--cluster <file>": "cluster.toml (default: in the directory of $THSM_AUDITOR_CONFIG)",
};

const locationFlags = {
  "--dir <dir>": "directory of a development cluster, running or stopped",
  "--offline <dir>": "read this export or archive instead of the cluster's streams",
  "--server <url>": {
    help: "read a scratch server filled by thsm audit replay instead of the cluster's streams",
    conflicts: ["offline"],
  },
  "--archive <dir>":
    "also read this archive (default with the cluster's streams: archive in auditor.toml)",
  "--with <dir...>": "also read these exports from earlier rotations, oldest first",
} as const;

/** The flags that locate the audit log. */
export const sourceFlags: typeof auditorFlag & typeof locationFlags = {
  ...auditorFlag,
  ...locationFlags,
};

export const periodFlags = {
  "--since <time>":
    "report only on requests from this time on, such as 2026-03-01T12:00:00Z (UTC unless the time has an offset)",
  "--until <time>": "report only on requests up to this time",
  "--session <id>": "report only on this session",
};

/** The flags that limit the scope of an audit. The command must call `withKeyId`. */
export const scopeFlags: typeof periodFlags & { "--key <key>": Parameter } = {
  ...periodFlags,
  "--key <key>": {
    help: "report only on the key with this label, id, id prefix or CKA_ID",
    repeated: "refuse",
  },
};

export const zoneFlag: { "--zone <zone>": Parameter } = {
  "--zone <zone>": {
    help: "report only on the keys that are known to have signed this zone",
    conflicts: ["key"],
    repeated: "refuse",
  },
};

export const jobsFlag: { "--jobs <n>": string } = {
  "--jobs <n>": `number of threads that verify signatures (default: one per core, at most ${maxAuditThreads})`,
};

export const recombineFlag = {
  "--no-recombine": "do not recombine signatures from their shares (faster)",
};

/** Opens the audit log, until the command ends. From here on, root acts as the auditor's user. */
export function openLog(flags: SourceFlags, context: Context): Promise<OpenHistory> {
  return context.hold((use) => withHistory(flags, use));
}

/** What the name servers have reported to this auditor. */
export function keyNamesOf(flags: SourceFlags): Promise<KeyNames> {
  return KeyNames.read(dirname(auditorOf(flags).configFile));
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` */
export function scopeOf({ since, until, session, key }: Input<typeof scopeFlags>): AuditScope {
  const sinceMs = since === undefined ? undefined : timeOf(since);
  const untilMs = until === undefined ? undefined : timeOf(until);
  if (sinceMs !== undefined && untilMs !== undefined && sinceMs >= untilMs)
    throw new HsmError("ERR_INVALID_ARGUMENT", "the period is empty: choose a later --until");
  return omitUndefined({ sinceMs, untilMs, session, key });
}

/** A mistyped key, session or date must not pass as a clean result. `matches` counts requests and findings. */
export function requireMatch(matches: number): void {
  if (matches > 0) return;
  const text =
    "no request matches, so nothing was checked: correct --since, --until, --session or --key";
  throw new HsmError("ERR_INVALID_ARGUMENT", text);
}

/** A misspelt name would look like a member that has done nothing. It is no error, because the auditor's roster may be outdated. */
export function warnOfUnknownMembers(
  cluster: Cluster,
  filter: { readonly client?: string; readonly node?: string },
): void {
  for (const role of ["client", "node"] as const) {
    const name = filter[role];
    if (name !== undefined && cluster.find(role, name) === undefined)
      printWarning(`--${role}: the cluster has no ${role} ${name}. Check the name`);
  }
}

/** The options of a function that verifies many signatures. */
export function verifyOptions(
  { jobs }: Input<typeof jobsFlag>,
  { progress }: Context,
): { threads: number; onProgress: (at: VerifyProgress) => void } {
  return {
    threads: jobsOf(jobs),
    onProgress: ({ done, total }) => progress(`verified ${done} of ${total} messages`),
  };
}

/** States what an answer takes from an earlier audit, if anything. */
export function relianceLines(earlier: AuditSummary["earlier"]): string[] {
  return earlier ? [formatReliance(earlier)] : [];
}

/** The part of a result that follows from a whole audit. */
export function judgeAudit({ findings }: { readonly findings: number }): Result {
  const isClean = findings === 0;
  return { isClean, ending: isClean ? "the audit log is clean" : "the audit log is NOT clean" };
}

/** Returns the number of threads for a value of `--jobs`. */
export function jobsOf(text: string | undefined): number {
  if (text === undefined) return auditThreads();
  const jobs = Number(text);
  if (Number.isInteger(jobs) && jobs >= 1 && jobs <= 256) return jobs;
  throw new HsmError("ERR_INVALID_ARGUMENT", `--jobs must be a number from 1 to 256, not ${text}`);
}
