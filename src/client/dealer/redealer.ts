/**
 * @module Controls a dealer process that reconstructs and redeals keys. While approvals are pending, such
 * processes hold only the one-time keys of the requests.
 */
import type { PublicRecord } from "../../scheme/index.js";
import { laneOf } from "../changes/bulk.js";
import type { PrivateFile } from "./protocol.js";
import { DealingProcess } from "./dealing-process.js";

/** One process for each lane, because a process deals one key at a time. */
export class Redealers {
  readonly #started: Redealer[] = [];

  of(keyId: string): Redealer {
    return (this.#started[laneOf(keyId)] ??= new Redealer());
  }

  get areAlive(): boolean {
    return this.#started.every(({ isAlive }) => isAlive);
  }

  /** The processes cannot end before a wait, because they hold the one-time keys of other requests. */
  forget(): void {
    this.#started.forEach((one) => one.send("forget", []));
  }

  end(): void {
    this.#started.forEach((one) => one.end());
  }
}

export class Redealer extends DealingProcess {
  /**
   * Creates the one-time key for a key's shares, and returns its public half in base64url.
   * @throws HsmError as `DealingProcess.seal`
   */
  listen(key: string, signal: AbortSignal): Promise<string> {
    return this.ask("listen", [key], signal);
  }

  /** Reconstructs and deals the key. Returns the new public record. */
  async redeal(
    key: string,
    parties: number,
    threshold: number,
    signal: AbortSignal,
  ): Promise<PublicRecord> {
    await this.ask("reconstruct", [key], signal);
    return await this.deal(parties, threshold, signal);
  }

  /** Reconstructs the key from the parts of its backup, and writes it to the files. */
  export(key: string, files: readonly PrivateFile[], signal: AbortSignal): Promise<void> {
    return this.ask("export", [key, files], signal);
  }
}
