/** @module Lets a token get each key only once, because a second sharing would double the shares at risk. */
import { hasCode, HsmError } from "../../base/errors.js";
import { expiryOf } from "../../keys/change.js";
import type { KeyRecord } from "../../keys/key-record.js";
import type { Bus } from "../bus.js";
import { publishDecision } from "../keys/decisions.js";
import type { ForeignKey } from "./read-key.js";

type Key = Pick<ForeignKey, "kind" | "publicKey">;

export class SoleImport {
  readonly #bus: Bus;
  readonly #token: string;
  readonly #key: Key;
  readonly #isMaking: (keyId: string) => boolean;

  /** `isMaking`: whether this process is dealing that key. */
  constructor(bus: Bus, token: string, key: Key, isMaking: (keyId: string) => boolean) {
    this.#bus = bus;
    this.#token = token;
    this.#key = key;
    this.#isMaking = isMaking;
  }

  /** @throws HsmError `ERR_CONFLICT` if the token has the key, or this process or another client is importing it */
  requireNew(): void {
    this.#requireNone(this.#twins().filter((one) => !this.#isLeftOver(one)));
  }

  /**
   * Ends the proposals that other processes of this client have left, and then calls `make`. If such a process is still
   * alive, its import fails. `make` must call `onProposed` once its proposal is recorded, and before it sends a share.
   * @throws as `requireNew` and `make`
   */
  async run<T>(make: (onProposed: (keyId: string) => void) => Promise<T>): Promise<T> {
    const { keys } = this.#bus;
    for (const record of this.#twins().filter((one) => this.#isLeftOver(one))) {
      const reason = "the import was interrupted, and has been repeated";
      await publishDecision(this.#bus, record, { type: "abandoned", reason });
      await keys.catchUp();
    }
    this.#requireNone(this.#twins());
    let own: string | undefined;
    try {
      return await make((keyId) => {
        own = keyId;
        // Two imports can both get this far. The first in THSM_KEY continues.
        const twins = this.#twins();
        const at = twins.findIndex((one) => one.keyId === keyId);
        this.#requireNone(twins.filter(({ state }, i) => i < at || state === "active"));
      });
    } catch (error) {
      if (hasCode(error, "ERR_KEY_ABANDONED"))
        this.#requireNone(this.#twins().filter(({ keyId }) => keyId !== own));
      throw error;
    }
  }

  #twins(): KeyRecord[] {
    const { kind, publicKey } = this.#key;
    return this.#bus.keys.table.withPublicKey(this.#token, publicKey).filter(
      ({ state, proposal, isAuthorised }) =>
        proposal.algorithm === kind &&
        // Any client can publish a proposal for any token and public key.
        (state === "active" || (isAuthorised && Date.now() < expiryOf(proposal))),
    );
  }

  #isLeftOver({ keyId, state, proposal }: KeyRecord): boolean {
    return state === "proposed" && proposal.client === this.#bus.client && !this.#isMaking(keyId);
  }

  #requireNone(twins: readonly KeyRecord[]): void {
    const twin = twins.find(({ state }) => state === "active") ?? twins[0];
    if (twin === undefined) return;
    const name = `${twin.keyId} (${twin.label})`;
    throw new HsmError(
      "ERR_CONFLICT",
      twin.state === "active"
        ? `token ${this.#token} already has this key: ${name}`
        : `client ${twin.proposal.client} is importing this key as ${name}: let that import end, and then run thsm key list`,
    );
  }
}
