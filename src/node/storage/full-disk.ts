/**
 * @module Handles a full disk. The node cannot answer, because every answer is journaled first. It waits for
 * free space and then restarts from its files, which alone show which of the last writes succeeded.
 */
import { rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { describeError } from "../../base/errors.js";
import type { Logger } from "../../base/log.js";
import { pause } from "../../base/util/waiting.js";

interface FullDiskOptions {
  /** The directory that needs free space. */
  readonly directory: string;
  readonly log: Logger;
  /** Ends the wait. */
  readonly signal: AbortSignal;
  /** Runs during the wait, until its signal fires. Must not throw. */
  readonly meanwhile?: (signal: AbortSignal) => Promise<void>;
  readonly pollMs?: number;
}

const defaultPollMs = 5000;
/** The free space that a node waits for. With less, the next messages would fill the disk again. */
const minFreeBytes = 1 << 20;

/**
 * Runs `action`, and retries it once there is free space if it fails on a full disk. Undefined if cancelled.
 */
export async function retryOnFullDisk<T>(
  options: FullDiskOptions,
  action: () => Promise<T>,
): Promise<T | undefined> {
  const { directory, log, signal } = options;
  while (!signal.aborted) {
    try {
      return await action();
    } catch (error) {
      if (!isDiskFull(error)) throw error;
      log.error(
        { event: "disk-full", directory, error: describeError(error) },
        "disk full: signing nothing until there is room",
      );
      const over = new AbortController();
      const meanwhile = options.meanwhile?.(AbortSignal.any([signal, over.signal]));
      await waitForSpace(options);
      over.abort();
      await meanwhile;
      if (!signal.aborted)
        log.info({ event: "the-disk-has-room-again", directory }, "the disk has free space again");
    }
  }
  return undefined;
}

function isDiskFull(error: unknown): boolean {
  if (!(error instanceof Error)) return false;
  const isCode = "code" in error && (error.code === "ENOSPC" || error.code === "EDQUOT");
  return isCode || isDiskFull(error.cause);
}

async function waitForSpace({ directory, signal, pollMs }: FullDiskOptions): Promise<void> {
  do {
    await pause(pollMs ?? defaultPollMs, signal);
  } while (!signal.aborted && !(await hasSpace(directory)));
}

/** Tests by writing, because free blocks may be reserved for root or exceed a quota. */
async function hasSpace(directory: string): Promise<boolean> {
  const path = join(directory, ".room");
  try {
    await writeFile(path, Buffer.alloc(minFreeBytes), { mode: 0o600, flush: true });
    return true;
  } catch (error) {
    if (isDiskFull(error)) return false;
    throw error;
  } finally {
    await rm(path, { force: true });
  }
}
