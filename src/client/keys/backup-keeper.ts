/** @module Keeps a copy of the current backup of each key with which this client may sign. It needs no PIN. */
import { randomInt } from "node:crypto";
import { describeError } from "../../base/errors.js";
import type { Logger } from "../../base/log.js";
import { fetchLacking, makeDirectory, takeStock, type Stock } from "../../keys/copies/fill.js";
import type { BackupServer, Shelf } from "../../keys/copies/serve.js";
import { readLoginKey } from "../../streams/connection/login.js";

/** An auditor calls every minute. The pause varies, so that the rounds without a call cannot keep hiding its calls. */
const pauseMs = { least: 65_000, most: 90_000 };

export class BackupKeeper {
  readonly #shelf: Shelf;
  readonly #loginFile: string;
  readonly #log: Logger;
  /** From the last round. An auditor does not wait until thousands of files have been listed again. */
  #stock: Stock | undefined;
  #timer: NodeJS.Timeout | undefined;
  #isBusy = false;
  #isClosed = false;
  #hasFailed = false;

  /** Call this once THSM_KEY has been read. */
  constructor(server: BackupServer, loginFile: string, log: Logger) {
    this.#shelf = server.shelf;
    this.#loginFile = loginFile;
    this.#log = log;
    server.onAuditor = () => void this.#round();
    void this.#round();
  }

  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#timer);
  }

  /** Never rejects. */
  async #round(): Promise<void> {
    if (this.#isBusy || this.#isClosed) return;
    this.#isBusy = true;
    clearTimeout(this.#timer);
    try {
      if (this.#shelf.cluster.roster?.backupCopies === true) await this.#fill();
      this.#hasFailed = false;
    } catch (error) {
      if (!this.#hasFailed && !this.#isClosed)
        this.#log.warn(
          { event: "cannot-fetch-backups", error: describeError(error) },
          "cannot copy the backups that this client lacks; retrying every minute",
        );
      this.#hasFailed = true;
    }
    this.#isBusy = false;
    this.#timer = setTimeout(() => void this.#round(), randomInt(pauseMs.least, pauseMs.most));
    this.#timer.unref();
  }

  async #fill(): Promise<void> {
    const shelf = this.#shelf;
    const stock = this.#stock ?? (await takeStock(shelf));
    this.#stock = undefined;
    if (stock.lacking.length === 0) return;
    await makeDirectory(shelf.directory, 0o755);
    const { key } = await readLoginKey(this.#loginFile);
    let copied = 0;
    await fetchLacking(shelf, key, stock, () => (copied += 1));
    if (copied > 0) this.#log.info({ event: "backups-fetched", copied }, "copied backup files");
    const left = await takeStock(shelf);
    if (left.lacking.length > 0) this.#stock = left;
  }
}
