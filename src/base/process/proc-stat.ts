/** @module Reads a process's line in /proc. The numbers of the fields are those of proc_pid_stat(5). */
import { readFile } from "node:fs/promises";

interface ProcessStat {
  /** Its main thread has ended. Other threads may still run. */
  readonly isZombie: boolean;
  /** A signal has stopped it. */
  readonly isFrozen: boolean;
  readonly threads: number;
  /** When it started, in clock ticks since the boot. This tells it from an earlier process with the same id. */
  readonly startTicks: string;
}

/** Undefined if the process has exited, or /proc does not show it. */
export async function readProcessStat(pid: number): Promise<ProcessStat | undefined> {
  const line = await readFile(`/proc/${pid}/stat`, "utf8").catch(() => "");
  if (line === "") return undefined;
  // Field 2 is the program's name in parentheses, which may contain anything.
  const rest = line.slice(line.lastIndexOf(")") + 2).split(" ");
  const field = (number: number): string => rest[number - 3] ?? "";
  return {
    isZombie: field(3) === "Z" || field(3) === "X",
    isFrozen: field(3) === "T",
    threads: Number(field(20)),
    startTicks: field(22),
  };
}
