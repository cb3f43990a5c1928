/** @module Collects the nodes' backup envelopes of one joint attempt. The client cannot decrypt them. */
import type { Subscription } from "nats";
import {
  envelopeHash,
  jointBackupBytes,
  buildJointHead,
  readEnvelope,
  type Envelope,
  type JointHead,
} from "../../keys/custodians/joint-backup.js";
import { receiverNames, type DealingRecord } from "../../keys/dealing.js";
import type { CustodianSet, KeyRecord } from "../../keys/key-record.js";
import { listenForEnvelopes } from "../../streams/channels/share-channel.js";
import type { Bus } from "../bus.js";
import type { Disputes } from "./disputes.js";
import { ChangeFailed, type ChangeDriver } from "./driver.js";

/** No key event announces an envelope. */
const pollMs = 50;

export class EnvelopeCollector {
  readonly #driver: Pick<ChangeDriver<"joint">, "until" | "requireOpen">;
  readonly #disputes: Disputes;
  readonly #subscription: Subscription;
  /** By node. */
  readonly #received = new Map<string, string>();

  constructor(bus: Bus, driver: ChangeDriver<"joint">, disputes: Disputes) {
    this.#driver = driver;
    this.#disputes = disputes;
    this.#subscription = listenForEnvelopes(bus, driver.hash, ({ node, envelope }) => {
      this.#received.set(node, envelope);
    });
  }

  /**
   * Returns the backup file of a dealing that all receivers have accepted.
   * @throws ChangeFailed if an envelope is missing or wrong
   */
  async file(record: KeyRecord, custodianSet: CustodianSet, waitMs: number): Promise<Uint8Array> {
    const { dealing } = record;
    const nodes = receiverNames(dealing);
    const isComplete = (): boolean => nodes.every((node) => this.#received.has(node));
    const endsMs = performance.now() + waitMs;
    while (!isComplete() && performance.now() < endsMs) {
      await this.#driver.until(isComplete, AbortSignal.timeout(pollMs));
      this.#driver.requireOpen();
    }
    const head = buildJointHead(record, custodianSet);
    const envelopes = nodes.map((node) => this.#verified(head, dealing, node));
    if (envelopes.every((one) => one !== undefined))
      return jointBackupBytes(head, dealing.proposal, envelopes);
    const faulty = nodes.filter((_, i) => envelopes[i] === undefined);
    this.#disputes.addUnable(faulty);
    throw new ChangeFailed(`${faulty.join(", ")} did not send a valid backup envelope in time`);
  }

  close(): void {
    this.#subscription.unsubscribe();
  }

  #verified(
    head: JointHead,
    { parties, envelopes }: DealingRecord,
    node: string,
  ): Envelope | undefined {
    const party = parties.indexOf(node) + 1;
    try {
      const envelope = readEnvelope(head, JSON.parse(this.#received.get(node) ?? ""));
      const isAnnounced = envelopeHash(head, envelope) === envelopes.get(party);
      return isAnnounced && envelope.party === party ? envelope : undefined;
    } catch {
      return undefined;
    }
  }
}
