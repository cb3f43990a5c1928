/**
 * @module Whether a sealed node could unseal its secret again. Only the node can test its command, because that depends on
 * the unit's sandbox. systemd decrypts a TPM's credential only once, so thsm-seal-check@.service tests the TPM.
 */
import { describeError } from "../../base/errors.js";
import type { Logger } from "../../base/log.js";
import type { Fault } from "../../streams/wire/finding.js";
import { hourMs } from "../../base/util/durations.js";
import type { Vault } from "../vault/index.js";

const retryMs = 5 * 60_000;
/** The command's own message may quote a credential, so only the node's log has it. */
const fault: Fault = {
  code: "cannot-unseal",
  stops: "nothing",
  text: "it cannot fetch its sealing key, so it would not start again. Do not restart it: see cannot-unseal in its log, and docs/operate/sealing.md",
};

export class SealWatch {
  faults: readonly Fault[] = [];
  readonly #vault: Pick<Vault, "tryUnsealing">;
  readonly #log: Logger;
  #dueMs: number;
  /** Doubles with each failure, because a token or a KMS may count them. */
  #pauseMs = retryMs;

  /** The node has just unsealed its secret. */
  constructor(vault: Pick<Vault, "tryUnsealing">, log: Logger, nowMs: number = performance.now()) {
    this.#vault = vault;
    this.#log = log;
    this.#dueMs = nowMs + hourMs;
  }

  /** Does nothing unless a test is due. Never rejects. */
  async check(nowMs: number = performance.now()): Promise<void> {
    if (nowMs < this.#dueMs) return;
    this.#dueMs = nowMs + hourMs;
    try {
      await this.#vault.tryUnsealing();
      this.faults = [];
      this.#pauseMs = retryMs;
    } catch (error) {
      this.#log.error(
        { event: "cannot-unseal", error: describeError(error) },
        "the node could not unseal its secret after a restart",
      );
      this.faults = [fault];
      this.#dueMs = nowMs + this.#pauseMs;
      this.#pauseMs = Math.min(2 * this.#pauseMs, 6 * hourMs);
    }
  }
}
