/**
 * @module What a client has said and its streams may not have yet, on its own disk, one line a message: it outlasts
 * the process. Where the disk does not take it, it is kept in memory alone, and on disk again as soon as it can be.
 */
import { ProcessFile } from "../../identity/process-file.js";
import { describeError } from "../../errors.js";
import type { Logger } from "../../log.js";

/** Lines that are not needed any more are let go when the file has so many bytes, and four times what is needed. */
const leastBytes = 256 << 10;
const retryMs = 1000;
/** At the latest so long after a line was added: the next process publishes again what is in the file. */
const tidyMs = 2000;

export interface OutboxFileOptions {
  readonly directory: string;
  /** What the files of this client are called. */
  readonly name: string;
  readonly log: Logger;
  /** All lines that are needed now. */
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
  #mostBytes = 0;
  /** When the disk refused last; what is in the file then is not known. */
  #failedMs: number | undefined;
  #tidying: NodeJS.Timeout | undefined;

  constructor(options: OutboxFileOptions) {
    this.#options = options;
  }

  /** Resolves when the line is written, or cannot be. One write serves all that is added while the last one runs. */
  add(line: string): Promise<void> {
    this.#tidying ??= setTimeout(() => this.#tidy(), tidyMs).unref();
    return new Promise((resolve) => {
      this.#added.push({ line, resolve });
      this.#writing ??= this.#write();
    });
  }

  /** What is needed stays for the next process. */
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
    // What is being written tidies by itself when the file grows.
    this.#writing ??= this.#write("tidy");
  }

  async #write(isToTidy?: "tidy"): Promise<void> {
    // What is said in this turn is written together.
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
      this.#file.size + text.length <= this.#mostBytes;
    try {
      if (isToAppend) await this.#file?.append(text);
      else {
        const all = needed();
        if (this.#file !== undefined) await this.#file.replace(all);
        else if (all !== "") this.#file = await ProcessFile.create(directory, name, all);
        this.#mostBytes = Math.max(leastBytes, 4 * all.length);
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
