/**
 * The flags that select the source and scope of the audit log for the `thsm audit` commands.
 *
 * @module
 */
import { Option, type Command } from "commander";
import type { AuditScope, VerifyProgress } from "../../audit/index.js";
import { HsmError } from "../../errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { printWarning } from "../../process/terminal.js";
import { auditThreads, maxAuditThreads } from "../../process/cores.js";
import type { Progress } from "../progress.js";
import { timeOf } from "../../util/time.js";
import { auditorOption } from "../spellings.js";

export interface ScopeFlags {
  readonly since?: string;
  readonly until?: string;
  readonly session?: string;
  readonly key?: string;
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` */
export function scopeOf({ since, until, session, key }: ScopeFlags): AuditScope {
  if (since !== undefined && until !== undefined && timeOf(since) >= timeOf(until))
    throw new HsmError("ERR_INVALID_ARGUMENT", "the period is empty: choose a later --until");
  return {
    ...(since === undefined ? {} : { sinceMs: timeOf(since) }),
    ...(until === undefined ? {} : { untilMs: timeOf(until) }),
    ...(session === undefined ? {} : { session }),
    ...(key === undefined ? {} : { key }),
  };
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

export interface ArithmeticFlags {
  readonly jobs?: string;
}

/** Adds the flags of commands that verify many signatures. */
export function withArithmetic(command: Command): Command {
  return command.option(
    "--jobs <n>",
    `number of threads that verify signatures (default: one per core, at most ${maxAuditThreads})`,
  );
}

export interface RecombineFlags extends ArithmeticFlags {
  readonly recombine: boolean;
}

/** Adds the flags of commands that verify the whole audit log. */
export function withRecombination(command: Command): Command {
  return withArithmetic(command).option(
    "--no-recombine",
    "do not recombine signatures from their shares (faster)",
  );
}

/** Returns a callback that displays an audit's progress. */
export function showVerifyProgress(progress: Progress): (at: VerifyProgress) => void {
  return ({ done, total }) => progress.update(`verified ${done} of ${total} messages`);
}

/** Returns the number of threads for a value of `--jobs`. */
export function jobsOf(text: string | undefined): number {
  if (text === undefined) return auditThreads();
  const jobs = Number(text);
  if (Number.isInteger(jobs) && jobs >= 1 && jobs <= 256) return jobs;
  throw new HsmError("ERR_INVALID_ARGUMENT", `--jobs must be a number from 1 to 256, not ${text}`);
}

/** Adds the flags that limit the scope of an audit. The command must call `withKeyId`, or supply its own `--key`. */
export function withScope(
  command: Command,
  key: Option = new Option(
    "--key <key>",
    "report only on the key with this label, id, id prefix or CKA_ID",
  ),
): Command {
  return command
    .option(
      "--since <time>",
      "report only on requests from this time on, such as 2026-03-01T12:00:00Z (UTC unless the time has an offset)",
    )
    .option("--until <time>", "report only on requests up to this time")
    .option("--session <id>", "report only on this session")
    .addOption(key);
}

/** Adds the flags that locate the audit log. A command that is `liveOnly` must refuse --offline and --server. */
export function withSource(
  command: Command,
  { liveOnly = false }: { liveOnly?: boolean } = {},
): Command {
  const help = (text: string): string =>
    liveOnly ? "not allowed: this command changes the cluster's streams" : text;
  return command
    .addOption(auditorOption())
    .option("--dir <dir>", "directory of a development cluster, running or stopped")
    .option("--offline <dir>", help("read this export or archive instead of the cluster's streams"))
    .addOption(
      new Option(
        "--server <url>",
        help("read a scratch server filled by thsm audit replay instead of the cluster's streams"),
      ).conflicts("offline"),
    )
    .addOption(
      new Option(
        "--archive <dir>",
        "also read this archive (default with the cluster's streams: archive in auditor.toml)",
      ).hideHelp(liveOnly),
    )
    .option("--with <dir...>", "also read these exports from earlier rotations, oldest first");
}
