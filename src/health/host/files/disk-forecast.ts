/** @module Forecasts when a disk is full, from the daily readings that the host's reports have saved. */
import { statfs } from "node:fs/promises";
import { writeFileDurably } from "../../../identity/secret-file.js";
import { dayMs } from "../../../base/util/durations.js";
import { readSmallFile } from "../../../base/util/small-file.js";
import type { DoctorRun } from "../doctor-run.js";
import { shellQuote } from "../fix-commands.js";

/** systemd creates the directory for thsm-report.service, and only root can write to it. */
const defaultFile = "/var/lib/thsm-report/disks";
const monthDays = 31;
const keptDays = 4 * monthDays;
const warningDays = 365;

interface Reading {
  /** Since 1970. */
  readonly day: number;
  readonly used: number;
  readonly point: string;
}

/** Covers the disks whose free space the run has checked. */
export async function forecastDisks(run: DoctorRun, file: string = defaultFile): Promise<void> {
  const today = Math.floor(Date.now() / dayMs);
  const text = (await readSmallFile(file).catch(() => "")).toString();
  const saved = [...text.matchAll(/^(\d+) (\d+) (.+)$/gm)]
    .map(([, day, used, point = ""]): Reading => ({ day: Number(day), used: Number(used), point }))
    .filter(({ day }) => day <= today && day > today - keptDays);
  const added: Reading[] = [];
  for (const point of run.facts.disks) {
    const disk = await statfs(point).catch(() => undefined);
    if (disk === undefined) continue;
    const now = { day: today, used: (disk.blocks - disk.bfree) * disk.bsize, point };
    const earlier = saved.filter((one) => one.point === point);
    if (earlier.at(-1)?.day !== today) added.push(now);
    const days = Math.ceil((disk.bavail * disk.bsize) / dailyGrowth(earlier, now));
    if (!(days <= warningDays) || run.has("DISK_FULL", point)) continue;
    const warning = `the disk of ${point} will be full in about ${days} days: enlarge it, or free some space (docs/operate/storage.md, “Disks”)`;
    run.report("DISK_SMALL", warning, `du -axh ${shellQuote(point)} | sort -h | tail`, point);
  }
  if (run.purpose !== "report" || added.length === 0) return;
  const lines = [...saved, ...added].map(({ day, used, point }) => `${day} ${used} ${point}\n`);
  // Without the timer's directory, there is no forecast.
  await writeFileDurably(file, lines.join(""), 0o644).catch(() => undefined);
}

/** The lower growth of the last two months, so that neither a large copy nor the streams' first month raises an alarm. */
function dailyGrowth(earlier: readonly Reading[], now: Reading): number {
  const old = earlier.findLast(({ day }) => day <= now.day - monthDays);
  const older = old && earlier.findLast(({ day }) => day <= old.day - monthDays);
  return old && older ? Math.max(0, Math.min(rate(older, old), rate(old, now))) : 0;
}

function rate(from: Reading, to: Reading): number {
  return (to.used - from.used) / (to.day - from.day);
}
