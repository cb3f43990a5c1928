/** @module Shows the kept shares to the node's administrator, and passes on the orders to erase or keep them. It erases nothing. */
import { hash } from "node:crypto";
import { Mailbox } from "../../identity/approvals/mailbox.js";
import type { KeptShare } from "../../identity/approvals/requests.js";
import { hasExpired, parseCoveredShares, type Verdict } from "../../identity/approvals/verdict.js";
import { publicNumbersOf } from "../../keys/group-key.js";
import { publicKeyDer } from "../../keys/public-key.js";
import type { Logger } from "../../base/log.js";
import type { DelayClock } from "./delay-clock.js";
import type { PendingErasure } from "./erasure-rule.js";
import type { ErasureState } from "./erasure-state.js";
import type { Inventory } from "./inventory.js";
import type { KeptShares } from "./kept-shares.js";
import type { KeyDirectory, KeyEntry } from "./key-directory.js";
import type { WaitOptions } from "./waits.js";

interface ErasureConsoleOptions extends Pick<WaitOptions, "historyCheck"> {
  readonly directory: Pick<KeyDirectory, "entryOf">;
  readonly state: Pick<ErasureState, "msLeft">;
  readonly inventory: Pick<Inventory, "refusal">;
  readonly dataDir: string;
  readonly log: Logger;
  readonly now: () => number;
}

/** The administrator's order for one share, with the cause that the console showed. */
export interface ShareOrder {
  readonly action: "erase" | "keep";
  readonly key: string;
  readonly cause: string;
  readonly id: string;
  /** The share's dealing. Undefined if THSM_KEY lacks it. */
  readonly entry: KeyEntry | undefined;
}

export class ErasureConsole {
  readonly #options: ErasureConsoleOptions;
  readonly #kept: KeptShares;
  readonly #clock: Pick<DelayClock, "savedMs">;
  readonly #mailbox: Mailbox<"erasure">;
  /** What identifies each pending share in the listing. It is cached, because the key's record may have to be unpacked for it. */
  readonly #fingerprints = new WeakMap<PendingErasure, { epoch: number; publicKey: string }>();
  /** The state that the listing on disk shows. */
  #shown: { readonly revision: number; readonly savedMs: number } | undefined;

  constructor(
    options: ErasureConsoleOptions,
    kept: KeptShares,
    clock: Pick<DelayClock, "savedMs">,
  ) {
    this.#options = options;
    this.#kept = kept;
    this.#clock = clock;
    this.#mailbox = new Mailbox(options.dataDir, "erasure", options.log);
  }

  list(): KeptShare[] {
    const shares = [...this.#kept.pending].map(([entry, erasure]) =>
      this.#describe(entry, erasure),
    );
    for (const { key, proposal = "" } of this.#kept.unrecorded)
      shares.push({ key, dealing: proposal, cause: "unrecorded", id: proposal });
    return shares;
  }

  /** Writes the listing if the kept shares have changed, or the clock has saved its count. */
  async show(): Promise<void> {
    const { revision } = this.#kept;
    const { savedMs } = this.#clock;
    if (this.#shown?.revision === revision && this.#shown.savedMs === savedMs) return;
    // While the history is in doubt, the shares that sign look unrecorded. The console must not offer them.
    if (!this.#options.historyCheck.isIntact) return;
    await this.#mailbox.show({ shares: this.list() });
    this.#shown = { revision, savedMs };
  }

  /** Passes each order to `carryOut`. If that rejects, the order stays for the next call. */
  async takeOrders(carryOut: (order: ShareOrder) => Promise<void>): Promise<void> {
    for await (const [key, verdict] of this.#mailbox.read()) {
      if (hasExpired(verdict, this.#options.now())) this.#mailbox.refuse(key, "it has expired");
      else await this.#passOn(verdict, carryOut);
      await this.#mailbox.forgetUnlessReplaced(verdict);
    }
  }

  async #passOn(verdict: Verdict, carryOut: (order: ShareOrder) => Promise<void>): Promise<void> {
    const { directory, inventory } = this.#options;
    const action = verdict.action === "approve" ? "erase" : "keep";
    // A node that has lost records obeys no order to erase: it may be older than the loss, and part of what was reverted.
    if (action === "erase" && inventory.refusal !== undefined) return;
    for (const { key, dealing, cause, id } of parseCoveredShares(verdict)) {
      const entry = directory.entryOf(dealing);
      if (entry !== undefined && entry.binding.key !== key && cause !== "unrecorded")
        this.#mailbox.refuse(key, "it covers a share of another key");
      else await carryOut({ action, key, cause, id, entry });
    }
    await this.show();
  }

  #describe(entry: KeyEntry, erasure: PendingErasure): KeptShare {
    const { keyId: key, label } = entry.life.summary;
    const { when, cause, id } = erasure;
    const fingerprint = this.#fingerprints.getOrInsertComputed(erasure, () => ({
      epoch: entry.dealing.epoch,
      publicKey: hash("sha256", publicKeyDer(publicNumbersOf(entry.key())), "hex"),
    }));
    const share = { key, dealing: entry.hash, cause, id, label, ...fingerprint };
    const msLeft = this.#options.state.msLeft(key, entry.hash, id);
    if (when !== "after-delay" || msLeft === undefined) return share;
    return { ...share, secondsLeft: Math.max(0, Math.ceil(msLeft / 1000)) };
  }
}
