/** @module The parent's side of an import's dealing child: it reads a key file, which this process never does, and deals the key. */
import type { PublicRecord } from "../../scheme/index.js";
import { DealingProcess } from "../keygen/dealing-process.js";
import type { ForeignKey, KeyFileWish } from "./read-key.js";

export class ForeignDealer extends DealingProcess {
  /** `file`: a descriptor that the child inherits, and the caller closes; or the file's content. */
  constructor(file: number | Uint8Array) {
    super([file]);
  }

  /**
   * What is public of the key in the file. Undefined: the passphrase is missing, and may be told now.
   * @throws HsmError what is wrong with the key, `ERR_ABORTED`, `ERR_KEY_ABANDONED` when the child has ended
   */
  async read(wish: KeyFileWish, signal: AbortSignal): Promise<ForeignKey | undefined> {
    const said = await this.ask({ op: "read", wish }, signal, (message) =>
      message.op === "read" ? message : undefined,
    );
    return said.key;
  }

  /** The public record, once the key is read. @throws HsmError as `read` */
  async deal(parties: number, threshold: number, signal: AbortSignal): Promise<PublicRecord> {
    return await this.ask({ op: "deal", parties, threshold }, signal, (message) =>
      message.op === "dealt" ? message.record : undefined,
    );
  }
}
