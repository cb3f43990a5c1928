/**
 * @module Schedules this node's part in joint dealings, up to the point at which `dealings.ts` stores the new share. A
 * node that restarts before then ends the attempt. Call the asynchronous methods only within the key's queue.
 */
import { describeError, HsmError, reasonOf } from "../../base/errors.js";
import { expiryOf } from "../../keys/change.js";
import { JointRound } from "../../keys/joint-round.js";
import { openJoints, listParticipants, hashView } from "../../keys/joint.js";
import { findJointBehind, type JointRecord } from "../../keys/key-record.js";
import type { EncryptedShare } from "../../streams/wire/deals.js";
import { cutReason } from "../../streams/wire/fields.js";
import { sendShare } from "../../streams/channels/share-channel.js";
import {
  ParticipantError,
  type JointParticipant,
  type NewShare,
  type Vault,
} from "../vault/index.js";
import { subShareTimeoutMs, turnMs, whyNotAdmitted } from "./admission.js";
import { KeyEventPublisher, type KeyEventPublisherOptions } from "./event-publisher.js";
import type { KeyEntry } from "./key-directory.js";
import type { Redeals } from "./redeals.js";
import type { NatsConnection } from "nats";
import type { Cluster } from "../../identity/cluster.js";
import type { IdentityKey } from "../../identity/identity-key.js";
import type { HistoryCheck } from "../storage/history-check.js";
import type { IgnoredMessages } from "../monitoring/ignored.js";
import type { ShareIndex } from "../vault/index.js";
import type { KeyDirectory } from "./key-directory.js";
import type { GuardChecks } from "./guard-checks.js";

export interface JointDealingsOptions extends KeyEventPublisherOptions {
  readonly key: IdentityKey;
  readonly cluster: Cluster;
  readonly connection: Pick<NatsConnection, "publish" | "subscribe">;
  readonly directory: KeyDirectory;
  readonly store: ShareIndex;
  readonly guardChecks: GuardChecks;
  readonly historyCheck: Pick<HistoryCheck, "isIntact" | "require" | "breach">;
  readonly ignored: IgnoredMessages;
  readonly onProgress: (entry: KeyEntry) => void;
  readonly vault: Pick<Vault, "joinDealing">;
  readonly redeals: Pick<Redeals, "whyNoResharing">;
}

interface Attempt {
  participant?: JointParticipant;
  isRefused?: boolean;
  /** Since when sub-shares are due, by the monotonic clock. */
  dueMs?: number;
}

export class JointDealings {
  readonly #options: JointDealingsOptions;
  readonly #events: KeyEventPublisher;
  /** The open attempts in which this node has a part, by key id and hash. */
  readonly #attempts = new Map<string, Map<string, Attempt>>();

  constructor(options: JointDealingsOptions) {
    this.#options = options;
    this.#events = new KeyEventPublisher(options);
  }

  /** Takes the next step of each open attempt, and forgets those that have ended. */
  async advance(keyId: string, resends: boolean): Promise<void> {
    const open = this.#listOpen(keyId);
    const known = this.#attempts.get(keyId) ?? new Map<string, Attempt>();
    const attempts = new Map(open.map(({ hash }) => [hash, known.get(hash) ?? {}]));
    for (const [hash, { participant }] of known) if (!attempts.has(hash)) participant?.erase();
    if (attempts.size === 0) this.#attempts.delete(keyId);
    else this.#attempts.set(keyId, attempts);
    for (const joint of open) {
      await this.#orRefuse(joint, (attempt) => this.#step(joint, attempt, resends));
    }
  }

  /** Whether this node has yet to compute its share of this dealing. */
  isWaiting({ record, dealing }: KeyEntry): boolean {
    const joint = findJointBehind(record, dealing);
    return joint !== undefined && this.#findAttempt(joint)?.participant?.isReceiving === true;
  }

  /** Computes this node's share of the dealing, which the caller erases. Undefined while it cannot, or after a refusal. */
  async renew(entry: KeyEntry): Promise<NewShare | undefined> {
    const joint = findJointBehind(entry.record, entry.dealing);
    if (joint === undefined) return undefined;
    return await this.#orRefuse(joint, async (attempt) => {
      const { participant } = attempt;
      if (!participant?.hasDealt || !participant.isReceiving || !this.#isIntact()) return undefined;
      attempt.dueMs ??= performance.now();
      const { proposal } = entry.dealing;
      // The complaint must arrive before the client gives up, or it would suspect this node.
      const waitMs = Math.min(
        subShareTimeoutMs,
        (expiryOf(proposal) - Date.parse(proposal.time)) / 4,
      );
      const isLate = performance.now() - attempt.dueMs >= waitMs;
      if (!isLate && participant.missing(joint).length > 0) return undefined;
      return await participant.combine(joint, entry);
    });
  }

  awaits(subShare: EncryptedShare): boolean {
    return this.#awaiting(subShare) !== undefined;
  }

  receive(subShare: EncryptedShare): void {
    const joint = this.#awaiting(subShare);
    if (joint === undefined) return;
    this.#findAttempt(joint)?.participant?.receive(subShare);
    this.#wake(joint);
  }

  async #step(joint: JointRecord, attempt: Attempt, resends: boolean): Promise<void> {
    const { node, now } = this.#options;
    const { participant } = attempt;
    const { expires } = joint.request;
    const overdueMs = now() - Date.parse(expires);
    if (overdueMs >= 0) {
      participant?.erase();
      if (overdueMs < listParticipants(joint).indexOf(node) * turnMs) return;
      throw new HsmError("ERR_EXPIRED", `the attempt expired at ${expires}, by this node's clock`);
    }
    if (!this.#isIntact()) return;
    if (participant === undefined) await this.#join(joint, attempt);
    else if (resends) this.#send(joint, participant);
    // A dealer that receives no share may find all receivers ready when it joins.
    if (attempt.participant?.hasDealt === false) await this.#deal(joint, attempt.participant);
  }

  async #join(joint: JointRecord, attempt: Attempt): Promise<void> {
    const { node, key: identity, directory, store, vault } = this.#options;
    const { hash, request, ready, dealt, receivers } = joint;
    const next = directory.entryOf(joint.dealing ?? "");
    // An earlier run of this node has already stored the new share.
    if (next !== undefined && store.has(next.binding)) return;
    if (ready.has(node) || dealt.has(node)) {
      throw new HsmError(
        "ERR_CONFLICT",
        "this node has restarted, or another process uses its identity",
      );
    }
    const base = this.#admittedBase(joint);
    const round = new JointRound(base.life.record, joint, () => base.key());
    attempt.participant = vault.joinDealing(base, { node, identity, round });
    if (!receivers.includes(node)) return;
    const fields = await attempt.participant.announce();
    await this.#events.publishStep("joint-ready", request.key, hash, fields);
  }

  async #deal(joint: JointRecord, participant: JointParticipant): Promise<void> {
    const view = hashView(joint);
    if (view === undefined) return;
    // The administrator may have withdrawn the approval since this node joined.
    if (joint.purpose === "redeal") this.#admittedBase(joint);
    const dealt = await participant.deal(joint, view);
    if (dealt !== undefined) {
      await this.#events.publishStep("joint-dealt", joint.request.key, joint.hash, dealt);
    }
    this.#send(joint, participant);
    this.#wake(joint);
  }

  /** @throws HsmError `ERR_REFUSED_BY_POLICY` */
  #admittedBase(joint: JointRecord): KeyEntry {
    const { directory, redeals } = this.#options;
    const base = directory.entryOf(joint.request.proposal);
    if (base === undefined) throw new HsmError("ERR_UNKNOWN_KEY", "its base is not recorded");
    const reason =
      whyNotAdmitted(this.#options, joint, base) ??
      (joint.purpose === "redeal" ? redeals.whyNoResharing(base.life.record, joint) : undefined);
    if (reason === undefined) return base;
    throw new HsmError("ERR_REFUSED_BY_POLICY", reason);
  }

  /** Sends the encrypted messages to the receivers that have not yet accepted the new dealing. */
  #send({ dealing = "", parties }: JointRecord, { outgoing }: JointParticipant): void {
    const { directory, connection } = this.#options;
    const accepted = directory.entryOf(dealing)?.dealing.accepted;
    for (const [node, message] of outgoing) {
      if (accepted?.has(parties.indexOf(node) + 1) !== true) sendShare(connection, message);
    }
  }

  /** Any failure ends the attempt, so that no secret is drawn or used twice. */
  async #orRefuse<T>(
    joint: JointRecord,
    work: (attempt: Attempt) => Promise<T>,
  ): Promise<T | undefined> {
    const attempt = this.#findAttempt(joint);
    if (attempt === undefined || attempt.isRefused === true) return undefined;
    try {
      return await work(attempt);
    } catch (error) {
      attempt.isRefused = true;
      attempt.participant?.erase();
      const { purpose, hash, request } = joint;
      const { key } = request;
      this.#options.log.error(
        { event: "joint-dealing-refused", key, purpose, error: describeError(error) },
        "ended an attempt to generate, refresh or reshare a key",
      );
      const blames =
        error instanceof ParticipantError && error.blames.length > 0 ? error.blames : undefined;
      const reason = cutReason(reasonOf(error));
      await this.#events.publishStep("joint-refused", key, hash, { reason, blames });
      return undefined;
    }
  }

  /** False while the history check is undecided. The next tick tries again, because waiting would block the key's queue. */
  #isIntact(): boolean {
    this.#options.historyCheck.require();
    return this.#options.historyCheck.isIntact;
  }

  #wake({ dealing = "" }: JointRecord): void {
    const next = this.#options.directory.entryOf(dealing);
    if (next !== undefined) this.#options.onProgress(next);
  }

  #listOpen(keyId: string): JointRecord[] {
    const { directory, node } = this.#options;
    const record = directory.find(keyId)?.record;
    const open = record === undefined ? [] : openJoints(record);
    return open.filter((one) => listParticipants(one).includes(node));
  }

  #awaiting(subShare: EncryptedShare): JointRecord | undefined {
    return this.#listOpen(subShare.key).find((one) =>
      this.#findAttempt(one)?.participant?.awaits(subShare),
    );
  }

  #findAttempt({ request, hash }: JointRecord): Attempt | undefined {
    return this.#attempts.get(request.key)?.get(hash);
  }
}
