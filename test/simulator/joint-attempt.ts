/** @module A client's events in one attempt at a joint dealing. Honest clients and the attacker both use these steps. */
import { randomBytes } from "node:crypto";
import { HsmError } from "../../src/base/errors.js";
import { custodianSetFields } from "../../src/keys/backups.js";
import { nextEpoch } from "../../src/keys/epochs.js";
import { proposedNumbers } from "../../src/keys/group-key.js";
import { JointRound } from "../../src/keys/joint-round.js";
import { recordedTerms } from "../../src/keys/joint.js";
import {
  dealingWith,
  jointsOf,
  type JointRecord,
  type KeyRecord,
} from "../../src/keys/key-record.js";
import type { SimulatedClient } from "./client.js";
import { nextProposal } from "./events.js";
import { dealLifetimeMs } from "./surroundings.js";
import { guardInForce } from "../../src/keys/guard-record.js";

/** Publishes an event, and gives its hash. */
export type Publish = (fields: object) => string | Promise<string>;

export interface AttemptTerms {
  readonly proposal: string;
  readonly dealers: readonly number[];
  readonly redeal?: string;
}

export class JointAttempt {
  readonly #reader: SimulatedClient;
  readonly #key: string;
  readonly #publish: Publish;
  /** Leaves time for another attempt under the same approval. */
  readonly #deadline = AbortSignal.timeout(dealLifetimeMs / 2);
  #hash = "";

  constructor(reader: SimulatedClient, key: string, publish: Publish) {
    this.#reader = reader;
    this.#key = key;
    this.#publish = publish;
  }

  async propose(terms: AttemptTerms): Promise<string> {
    const expires = new Date(Date.now() + dealLifetimeMs).toISOString();
    const record = this.#reader.keys.record(this.#key);
    const guard = record && guardInForce(record)?.id;
    this.#hash = await this.#publish({ type: "joint-proposed", ...terms, guard, expires });
    return this.#hash;
  }

  /** Waits for the dealers, and returns the new dealing's hash. It leaves the check of their proofs to the nodes. */
  async record(changes: object = {}): Promise<string> {
    const [joint, record] = await this.#until(({ transcript }) => transcript !== undefined);
    return await this.#publish({
      ...nextProposal(record, joint),
      ...proposedNumbers(new JointRound(record, joint).next(joint)),
      ...recordedTerms(record, joint),
      type: "joint-recorded",
      joint: joint.hash,
      epoch: nextEpoch(record),
      ...changes,
    });
  }

  /** Waits until so many receivers, by default all, have accepted. Then records the backup, if there are custodians. */
  async awaitAcceptance(count?: number): Promise<void> {
    const [{ custodians, dealing: proposal }] = await this.#until(
      ({ dealing, receivers }, record) => {
        const next = dealingWith(record, dealing);
        if (next === undefined) return false;
        if (next.rejected.size > 0) throw new HsmError("ERR_CONFLICT", [...next.rejected].join());
        return next.accepted.size >= (count ?? receivers.length);
      },
    );
    if (custodians === undefined) return;
    const backup = randomBytes(32).toString("hex");
    await this.#publish({ type: "backed-up", proposal, backup, ...custodianSetFields(custodians) });
  }

  #until(
    test: (joint: JointRecord, record: KeyRecord) => boolean,
  ): Promise<readonly [JointRecord, KeyRecord]> {
    return this.#reader.until(this.#key, this.#deadline, (record) => {
      const joint = jointsOf(record).find(({ hash }) => hash === this.#hash);
      if (joint?.end !== undefined) throw new HsmError("ERR_CONFLICT", joint.end);
      return joint !== undefined && test(joint, record) && ([joint, record] as const);
    });
  }
}
