/** @module The end of a service's own log, from systemd's journal or from the file that its stderr goes to. */
import { constants } from "node:fs";
import { adviceFor } from "../../../base/error-advice.js";
import { open } from "../../../base/process/files.js";
import { readProc } from "./processes.js";
import { runProgram } from "../../../base/process/run-program.js";
import type { DoctorRun } from "../doctor-run.js";
import { findProgram } from "../../../base/process/find-program.js";

const maxLines = 2000;
const maxBytes = 1 << 19;
/** Linux's O_PATH, which Node.js does not name. */
const openPathOnly = 0o10_000_000;
const recentMs = 5 * 60_000;
const maxNotes = 5;
const [warnLevel, errorLevel] = [40, 50];
/** Other checks try the connection and the streams, and report their present state. */
const triedAnyway = /ERR_BROKER_UNREACHABLE|ERR_ABORTED/;
/** A job's last line may be about a step that has succeeded. */
const failureWords =
  /^thsm[\w-]*: |error|fail|cannot|could not|denied|no agent|no such|[1-9]\d* findings/i;

/** Returns no lines if neither source exists. */
export async function readLog(
  unit: string | undefined,
  pid: number | undefined,
): Promise<string[]> {
  const lines = pid === undefined ? undefined : await readStderr(pid).catch(() => undefined);
  return lines ?? (unit === undefined ? [] : await readJournal(`--unit=${unit}`));
}

async function readJournal(match: string): Promise<string[]> {
  const journalctl = findProgram("journalctl");
  if (journalctl === undefined) return [];
  const args = [match, "-n", String(maxLines), "-o", "cat", "--no-pager", "-q"];
  return (await runProgram(journalctl, args)).out.trim().split("\n");
}

/** The first line of one run of a unit that has an error code or an audit finding, or else that reads like a failure. */
export async function failureLineOf(invocation: string): Promise<string | undefined> {
  const lines = invocation === "" ? [] : await readJournal(`_SYSTEMD_INVOCATION_ID=${invocation}`);
  return (
    lines.find((line) => /\b(ERR|AUDIT)_[A-Z]/.test(line)) ??
    lines.find((line) => failureWords.test(line))
  );
}

/**
 * A process can point its descriptor 2 at any file that it can name, even without access to it. The file is
 * therefore read only if the process has it open for writing.
 */
async function readStderr(pid: number): Promise<string[] | undefined> {
  await using pinned = await open(`/proc/${pid}/fd/2`, openPathOnly);
  const found = await pinned.stat();
  const [theirs, ours] = [
    await readProc(pid, "fdinfo/2"),
    await readProc("self", `fdinfo/${pinned.fd}`),
  ];
  const flags = Number.parseInt(/^flags:\s*(\d+)/m.exec(theirs)?.[1] ?? "0", 8);
  const isWritten = (flags & (constants.O_WRONLY | constants.O_RDWR)) !== 0;
  if (!found.isFile() || !isWritten || fileOf(theirs) !== fileOf(ours)) return undefined;
  return await readTail(`/proc/self/fd/${pinned.fd}`, maxBytes);
}

export async function readTail(path: string, mostBytes: number): Promise<string[]> {
  await using file = await open(path, constants.O_RDONLY | constants.O_NONBLOCK);
  const { size } = await file.stat();
  const length = Math.min(size, mostBytes);
  const { buffer } = await file.read(Buffer.alloc(length), 0, length, size - length);
  return buffer.toString("utf8").split("\n");
}

/** Identifies the file of an entry in /proc/PID/fdinfo. Linux shows the inode from 5.14 on. */
function fileOf(info: string): string | undefined {
  return info.match(/^(mnt_id|ino):.*$/gm)?.join();
}

/**
 * Returns why the last run exited, from the program's message or else systemd's. Undefined after a clean stop.
 */
export function fatalLineOf(lines: readonly string[]): string | undefined {
  const start = lines.findLastIndex((line) => line.startsWith("Started "));
  const last = lines.slice(start + 1);
  const own = /^(thsm-node|thsm-pkcs11d|nats-server): |\[FTL\]|^FATAL ERROR/;
  const systemd =
    /OOM killer|Failed (at step|to )|Main process exited, code=(killed|dumped|exited)/;
  return last.findLast((line) => own.test(line)) ?? last.find((line) => systemd.test(line));
}

interface LogEvent {
  readonly level: number;
  readonly timeMs: number;
  readonly event: string;
  readonly code: string;
  /** The message with its error or reason. */
  readonly text: string;
}

/** The JSON lines that were logged since this time. */
export function eventsOf(lines: readonly string[], sinceMs: number): LogEvent[] {
  return lines.flatMap((line) => {
    let fields: unknown;
    try {
      fields = JSON.parse(line);
    } catch {
      return [];
    }
    const field = (name: string): string => {
      const value: unknown = fields instanceof Object ? Reflect.get(fields, name) : undefined;
      return typeof value === "string" || typeof value === "number" ? String(value) : "";
    };
    const timeMs = Date.parse(field("time"));
    const text = ["msg", "error", "reason"].map(field).filter(Boolean).join(": ");
    const level = Number(field("level"));
    return timeMs >= sinceMs
      ? [{ level, timeMs, event: field("event"), code: field("code"), text }]
      : [];
  });
}

/** Notes the latest errors and refusals. They are not findings, because their cause may since have been fixed. */
export function noteProblems(run: DoctorRun, program: string, events: readonly LogEvent[]): void {
  const latest = new Map<string, LogEvent>();
  const passedAt = events.findLastIndex(({ event }) => event === "self-check-passed");
  for (const [i, one] of events.entries()) {
    const { level, timeMs, event, code, text } = one;
    if (event === "self-check-failed" && i < passedAt) continue;
    // The client repeats a round that a slow or restarting node has missed. A call that fails is logged by itself.
    if (event === "node-refused" && code === "ERR_ROUND_FAILED") continue;
    const isRefusal = /ERR_|Permissions Violation/.test(text) || event.includes("refus");
    const isProblem = level >= errorLevel || (level >= warnLevel && isRefusal);
    // The metrics endpoint is opened only at start-up, so that error stays current.
    const isCurrent = timeMs > Date.now() - recentMs || event === "no-metrics";
    if (!isProblem || !isCurrent || triedAnyway.test(text)) continue;
    const kind = `${event} ${/ERR_\w+/.exec(text)?.[0]}`;
    latest.delete(kind);
    latest.set(kind, one);
  }
  for (const { timeMs, event, text } of [...latest.values()].slice(-maxNotes)) {
    const advice = adviceFor(text);
    const remedy = advice === undefined ? "" : `. ${advice}`;
    const time = new Date(timeMs).toISOString();
    run.facts.logged.push(`${program} logged ${event} at ${time}: ${text.slice(0, 1000)}${remedy}`);
  }
}
