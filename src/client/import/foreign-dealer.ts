/** @module Controls the dealer process of an import. Only that process parses the key file and deals the key. */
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
}
