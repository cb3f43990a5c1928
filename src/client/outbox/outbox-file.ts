/**
 * @module Persists a client's pending messages, one per line, so that they survive the process. While the disk
 * fails, they are kept only in memory, and the write is retried.
 */
import { ProcessFile } from "../../identity/process-file.js";
import { describeError } from "../../base/errors.js";
import type { Logger } from "../../base/log.js";

/** The file is compacted when it exceeds both this size and four times the size of the needed lines. */
const minCompactBytes = 256 << 10;
const retryMs = 1000;
/** The file is also compacted this long after an addition, because the next process republishes all of it. */
const tidyMs = 2000;

interface OutboxFileOptions {
  readonly directory: string;
  /** The name prefix of this client's outbox files. */
  readonly name: string;
  readonly log: Logger;
  /** Returns all lines that are still needed. */
  readonly needed: () => string;
}

interface Added {
  readonly line: string;
  readonly resolve: () => void;
}

export class OutboxFile {
  readonly #options: OutboxFileOptions;
  #added: Added[] = [];
  #writing: Promise<void> | undefined;
  #file: ProcessFile | undefined;
  #maxBytes = 0;
  /** When the last write failed. The file's content is unknown after a failure. */
  #failedMs: number | undefined;
  #tidying: NodeJS.Timeout | undefined;

  constructor(options: OutboxFileOptions) {
    this.#options = options;
  }

  /**
   * Resolves when the line is written, or the write has failed. Lines added during a write share the next one.
   */
  add(line: string): Promise<void> {
    this.#tidying ??= setTimeout(() => this.#tidy(), tidyMs).unref();
    return new Promise((resolve) => {
      this.#added.push({ line, resolve });
      this.#writing ??= this.#write();
    });
  }

  /** Leaves the lines that are still needed for the next process. */
  async close(): Promise<void> {
    clearTimeout(this.#tidying);
    await this.#writing;
    try {
      if (this.#options.needed() === "") await this.#file?.replace("");
      await this.#file?.close();
    } catch (error) {
      this.#options.log.warn(
        { event: "outbox-not-closed", error: describeError(error) },
        "cannot close the outbox file",
      );
    }
    this.#file = undefined;
  }

  #tidy(): void {
    this.#tidying = undefined;
    // A write in progress compacts the file itself if it grows too large.
    this.#writing ??= this.#write("tidy");
  }

  async #write(isToTidy?: "tidy"): Promise<void> {
    // Collect the lines that are added in the same tick.
    await Promise.resolve();
    if (isToTidy !== undefined) await this.#put("");
    while (this.#added.length > 0) {
      const added = this.#added;
      this.#added = [];
      await this.#put(added.map(({ line }) => line).join(""));
      for (const { resolve } of added) resolve();
    }
    this.#writing = undefined;
  }

  async #put(text: string): Promise<void> {
    const { directory, name, log, needed } = this.#options;
    const now = performance.now();
    if (this.#failedMs !== undefined && now < this.#failedMs + retryMs) return;
    const isToAppend =
      this.#file !== undefined &&
      this.#failedMs === undefined &&
      text !== "" &&
      this.#file.size + text.length <= this.#maxBytes;
    try {
      if (isToAppend) await this.#file?.append(text);
      else {
        const all = needed();
        if (this.#file !== undefined) await this.#file.replace(all);
        else if (all !== "") this.#file = await ProcessFile.create(directory, name, all);
        this.#maxBytes = Math.max(minCompactBytes, 4 * all.length);
      }
      if (this.#failedMs !== undefined)
        log.info(
          { event: "the-outbox-is-on-disk-again", directory },
          "the outbox is on disk again",
        );
      this.#failedMs = undefined;
    } catch (error) {
      if (this.#failedMs === undefined) {
        const facts = { directory, error: describeError(error) };
        log.warn(
          { event: "the-outbox-is-in-memory-alone", ...facts },
          "the outbox is in memory alone: what NATS lacks is lost with this process",
        );
      }
      this.#failedMs = now;
    }
  }
}
