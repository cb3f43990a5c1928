/** @module Whether a process still runs, and whether its pid was reused. */

/**
 * Returns the start time in the text of /proc/<pid>/stat, or undefined if the process has exited.
 *
 * The state is that of the main thread. After a SIGKILL, it becomes a zombie at once, but another thread may still wait
 * for the disk. The process keeps its locks and ports until that thread ends.
 */
export function startTimeIfRunning(stat: string): string | undefined {
  // The program's name, in parentheses, may contain anything. The next field is number 3 in proc(5).
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  const [state, threads, startTime] = [fields[0], Number(fields[17]), fields[19]];
  return (state === "Z" || state === "X") && threads <= 1 ? undefined : startTime;
}
