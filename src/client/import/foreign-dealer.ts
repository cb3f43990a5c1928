/** @module Controls the dealer process of an import. Only that process parses the key file and deals the key. */
import type { PublicRecord } from "../../scheme/index.js";
import { DealingProcess } from "../dealer/dealing-process.js";
import type { ForeignKey, KeyFileOptions } from "./read-key.js";

export class ImportDealer extends DealingProcess {
  /** `file` is the file's content, or a descriptor that the child inherits and the caller closes. */
  constructor(file: number | Uint8Array) {
    super([file]);
  }

  /**
   * Returns the public part of the key. Undefined if a passphrase is needed: call again with it.
   * @throws HsmError for an unusable key; `ERR_ABORTED`; `ERR_KEY_ABANDONED` if the child has exited
   */
  async read(options: KeyFileOptions, signal: AbortSignal): Promise<ForeignKey | undefined> {
    const reply = await this.ask({ op: "read", options }, signal, (message) =>
      message.op === "read" ? message : undefined,
    );
    return reply.key;
  }

  /** Deals the key that `read` has loaded, and returns its public record. @throws HsmError as `read` */
  async deal(parties: number, threshold: number, signal: AbortSignal): Promise<PublicRecord> {
    return await this.ask({ op: "deal", parties, threshold }, signal, (message) =>
      message.op === "dealt" ? message.record : undefined,
    );
  }
}
