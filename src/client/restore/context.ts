/** @module What a restore needs of its client. */
import type { KeyInfo } from "../api.js";
import type { ChangeContext } from "../changes/driver.js";
import type { KeygenContext } from "../keygen/deal-new-key.js";
import type { NewKeyOptions, ProposalTerms } from "../keygen/key-proposal.js";
import type { PublicKeys } from "./public-keys.js";

export interface RestoreContext extends ChangeContext {
  /**
   * Validates the options, and returns how many nodes must sign and how many must accept a share.
   * @throws HsmError
   */
  readonly check: (options: NewKeyOptions) => Pick<ProposalTerms, "threshold" | "minimum">;
  readonly backupDirectory: string | undefined;
  /** Deals the key that the dealer process holds, and activates it. */
  readonly make: (options: NewKeyOptions, dealer: KeygenContext["dealer"]) => Promise<KeyInfo>;
}

export type IndexedContext = RestoreContext & { readonly publicKeys: PublicKeys };
