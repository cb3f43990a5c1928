/**
 * @module This node's part in a refresh. It publishes a one-time key, deals sub-shares if it is a dealer, and
 * computes its new share from those that it receives. Only the new share is stored, so a node that restarts
 * publishes another one-time key, which ends the attempt.
 */
import type { NatsConnection } from "nats";
import { describeError, HsmError, reasonOf } from "../../errors.js";
import type { Cluster } from "../../identity/cluster.js";
import type { IdentityKey } from "../../identity/identity-key.js";
import { followsFrom } from "../../keys/group-key.js";
import { refreshesOf, type KeyRecord, type RefreshRecord } from "../../keys/key-record.js";
import { openRefreshes } from "../../keys/refresh.js";
import type { Logger } from "../../log.js";
import type { Refresh } from "../../scheme/index.js";
import type { EncryptedShare } from "../../streams/wire/deals.js";
import type { SignedMessage } from "../../streams/wire/envelope.js";
import { sendShare } from "../../streams/channels/share-channel.js";
import { cutReason } from "../../streams/wire/fields.js";
import type { HistoryCheck } from "../storage/history-check.js";
import type { IgnoredMessages } from "../monitoring/ignored.js";
import { partySchemeOf } from "../../scheme/party-schemes.js";
import { readEncryptedShare } from "../../streams/wire/share-message.js";
import {
  commitmentsOf,
  type NewShare,
  type RefreshParticipant,
  type Vault,
  type ShareIndex,
} from "../vault/index.js";
import { subShareTimeoutMs, turnMs, whyNotAdmitted } from "./admission.js";
import type { KeyDirectory, KeyEntry } from "./key-directory.js";
import { KeyEventPublisher } from "./event-publisher.js";
import type { NodeOutbox } from "../storage/outbox.js";
import type { GuardChecks } from "./guard-checks.js";

export interface RefreshesOptions {
  readonly node: string;
  readonly key: IdentityKey;
  readonly cluster: Cluster;
  readonly connection: Pick<NatsConnection, "publish" | "subscribe">;
  readonly directory: KeyDirectory;
  readonly store: ShareIndex;
  readonly vault: Pick<Vault, "joinRefresh">;
  readonly guardChecks: GuardChecks;
  readonly outbox: NodeOutbox;
  readonly historyCheck: Pick<HistoryCheck, "isIntact" | "require" | "breach">;
  readonly ignored: IgnoredMessages;
  readonly log: Logger;
  readonly now: () => number;
  /** Called when this node may be able to compute its share of this dealing. */
  readonly onProgress: (entry: KeyEntry) => void;
}

/** This node's in-memory state for an attempt. */
interface RefreshAttempt {
  readonly keyId: string;
  readonly participant: RefreshParticipant;
  /** The encrypted sub-shares that this node has dealt, by recipient. Undefined until it deals. */
  encrypted: ReadonlyMap<number, SignedMessage> | undefined;
  /**
   * When the next dealing was found to match the commitments, by the monotonic clock. Sub-shares are due from
   * then.
   */
  dueMs: number | undefined;
}

export class Refreshes {
  readonly #options: RefreshesOptions;
  readonly #events: KeyEventPublisher;
  /** By the hash of the attempt. */
  readonly #attempts = new Map<string, RefreshAttempt>();
  /** Attempts that this node has refused or ended. */
  readonly #declined = new Set<string>();

  constructor(options: RefreshesOptions) {
    this.#options = options;
    this.#events = new KeyEventPublisher(options);
  }

  /** Takes the next step of each open attempt, within the key's queue. It never rejects. */
  async advance(keyId: string, resends: boolean): Promise<void> {
    const { directory, log } = this.#options;
    const record = directory.find(keyId)?.record;
    const open = record?.state === "active" ? openRefreshes(record) : [];
    for (const [hash, attempt] of this.#attempts) {
      if (attempt.keyId !== keyId || open.some((one) => one.hash === hash)) continue;
      attempt.participant.erase();
      this.#attempts.delete(hash);
    }
    if (record === undefined) return;
    try {
      for (const refresh of open) {
        if (this.#overdueMs(refresh) >= 0) await this.#end(record, refresh);
        else await this.#step(record, refresh, resends);
      }
    } catch (error) {
      log.error(
        { event: "cannot-refresh-a-key-share-now", key: keyId, error: describeError(error) },
        "cannot process a refresh",
      );
    }
  }

  /** Whether this node has yet to compute its share of this dealing. */
  isWaiting(entry: KeyEntry): boolean {
    return this.#attempts.get(refreshBehind(entry)?.hash ?? "")?.participant.isReceiving === true;
  }

  /**
   * Computes this node's refreshed share, which the caller erases. Undefined while sub-shares are missing.
   * @throws HsmError the reason to reject the dealing; a PieceError names the dealers at fault
   */
  async renew(entry: KeyEntry): Promise<NewShare | undefined> {
    const { historyCheck } = this.#options;
    const { keyId, proposal } = entry.record;
    const refresh = refreshBehind(entry);
    const attempt = this.#attempts.get(refresh?.hash ?? "");
    if (refresh === undefined || attempt?.participant.isReceiving !== true) return undefined;
    historyCheck.require();
    // The next tick tries again. Waiting for the history check would block the key's queue.
    if (!historyCheck.isIntact) return undefined;
    const base = this.#baseOf(keyId, refresh);
    const math = base && refreshOf(base);
    if (base === undefined || math === undefined) return undefined;
    const isFirst = attempt.dueMs === undefined;
    if (isFirst && !followsFrom(proposal, math.next(base.key(), commitmentsOf(refresh)))) {
      const text = "the new dealing does not match the dealers' commitments";
      throw new HsmError("ERR_INVALID_MESSAGE", text);
    }
    attempt.dueMs ??= performance.now();
    const { received } = attempt.participant;
    const isLate = performance.now() - attempt.dueMs >= subShareTimeoutMs;
    if (!isLate && !refresh.request.dealers.every((party) => received.has(party))) return undefined;
    return await attempt.participant.combine({ base, math, refresh }, entry, isLate);
  }

  /**
   * Ends an expired attempt, whose client may be gone. The holders take turns, so that one event suffices. A
   * node acts at once if another process has announced a one-time key in its name.
   */
  async #end({ keyId }: KeyRecord, refresh: RefreshRecord): Promise<void> {
    const { hash, ready, request } = refresh;
    const party = this.#baseOf(keyId, refresh)?.party ?? 0;
    const announced = ready.get(party);
    const attempt = this.#attempts.get(hash);
    attempt?.participant.erase();
    if (attempt !== undefined) attempt.encrypted = undefined;
    const isForeignKey = announced !== undefined && announced !== attempt?.participant.publicKey;
    const isItsTurn = party > 0 && this.#overdueMs(refresh) >= party * turnMs;
    if (isForeignKey || isItsTurn) {
      await this.#refuse(
        keyId,
        hash,
        `the refresh expired at ${request.expires}, by this node's clock`,
      );
    }
  }

  async #refuse(keyId: string, hash: string, reason: string): Promise<void> {
    if (this.#declined.has(hash)) return;
    this.#declined.add(hash);
    this.#options.log.error(
      { event: "no-part-in-a-refresh", key: keyId, reason },
      "refresh refused",
    );
    await this.#events.publishStep("refresh-refused", keyId, hash, { reason: cutReason(reason) });
  }

  async #step(record: KeyRecord, refresh: RefreshRecord, resends: boolean): Promise<void> {
    const { store } = this.#options;
    const { hash, ready, request } = refresh;
    const { keyId } = record;
    const base = this.#baseOf(keyId, refresh);
    if (base === undefined || base.party === 0 || this.#declined.has(hash)) return;
    const next = this.#options.directory.entryOf(refresh.dealing ?? "");
    const attempt = this.#attempts.get(hash);
    if (attempt === undefined) {
      // An earlier run of this node has already stored the new share.
      if (next !== undefined && store.has(next.binding)) return;
      await this.#begin(record, refresh, base);
      return;
    }
    if (resends) this.#send(attempt, next);
    // A different key comes from an earlier run or a clone. This process's own announcement will end the
    // attempt.
    const { publicKey, isReceiving } = attempt.participant;
    if (ready.get(base.party) !== publicKey || !isReceiving) return;
    const isDealer = request.dealers.includes(base.party);
    if (
      isDealer &&
      attempt.encrypted === undefined &&
      ready.size === base.record.dealing.parties.length
    ) {
      try {
        await this.#deal(base, refresh, attempt);
      } catch (error) {
        await this.#refuse(keyId, hash, `this node cannot deal sub-shares: ${reasonOf(error)}`);
      }
    }
  }

  async #begin(record: KeyRecord, refresh: RefreshRecord, base: KeyEntry): Promise<void> {
    const { historyCheck } = this.#options;
    const { hash } = refresh;
    const { keyId } = record;
    if (!historyCheck.isIntact && historyCheck.breach === undefined) return;
    const reason = historyCheck.breach?.message ?? whyNotAdmitted(this.#options, refresh, base);
    if (reason !== undefined) {
      await this.#refuse(keyId, hash, reason);
      return;
    }
    const participant = await this.#options.vault.joinRefresh();
    this.#attempts.set(hash, { keyId, participant, encrypted: undefined, dueMs: undefined });
    await this.#events.publishStep("refresh-ready", keyId, hash, {
      sealingKey: participant.publicKey,
    });
  }

  async #deal(base: KeyEntry, refresh: RefreshRecord, attempt: RefreshAttempt): Promise<void> {
    const { node, key } = this.#options;
    const math = refreshOf(base);
    if (math === undefined) return;
    const { commitments, encrypted } = await attempt.participant.deal(
      { base, math, refresh },
      node,
      key,
    );
    const own = encrypted.get(base.party);
    if (own !== undefined)
      attempt.participant.received.set(base.party, readEncryptedShare("sub-share", own));
    encrypted.delete(base.party);
    attempt.encrypted = encrypted;
    await this.#events.publishStep("refresh-dealt", attempt.keyId, refresh.hash, { commitments });
    this.#send(attempt, undefined);
  }

  /** Sends the sub-shares to the parties that have not yet accepted the new dealing. */
  #send({ encrypted = new Map() }: RefreshAttempt, next: KeyEntry | undefined): void {
    for (const [party, message] of encrypted) {
      if (next?.dealing.accepted.has(party) !== true) sendShare(this.#options.connection, message);
    }
  }

  /** The party that dealt a sub-share, if this node awaits it. A dealer resends one whose attempt is not known yet. */
  #dealerOf({ key, epoch, node, party, proposal, sealingKey }: EncryptedShare): number | undefined {
    const attempt = this.#attempts.get(proposal);
    if (attempt?.keyId !== key) return undefined;
    const { publicKey, isReceiving, received } = attempt.participant;
    if (!isReceiving || publicKey !== sealingKey) return undefined;
    const refresh = this.#refreshWith(key, proposal);
    const base = refresh && this.#baseOf(key, refresh);
    if (base?.dealing.epoch !== epoch || base.party !== party) return undefined;
    const dealer = base.dealing.parties.indexOf(node) + 1;
    const isDealer = refresh?.request.dealers.includes(dealer) === true;
    return isDealer && !received.has(dealer) ? dealer : undefined;
  }

  awaits(subShare: EncryptedShare): boolean {
    return this.#dealerOf(subShare) !== undefined;
  }

  receive(subShare: EncryptedShare): void {
    const { directory, onProgress } = this.#options;
    const { key, proposal } = subShare;
    const dealer = this.#dealerOf(subShare);
    if (dealer !== undefined)
      this.#attempts.get(proposal)?.participant.received.set(dealer, subShare);
    const next = directory.entryOf(this.#refreshWith(key, proposal)?.dealing ?? "");
    if (next !== undefined) onProgress(next);
  }

  #refreshWith(keyId: string, hash: string): RefreshRecord | undefined {
    const record = this.#options.directory.find(keyId)?.record;
    return record && refreshesOf(record).find((one) => one.hash === hash);
  }

  /** Negative until the attempt expires. */
  #overdueMs({ request }: RefreshRecord): number {
    return this.#options.now() - Date.parse(request.expires);
  }

  /** The entry for the dealing that is being refreshed. */
  #baseOf(keyId: string, { request }: RefreshRecord): KeyEntry | undefined {
    const current = this.#options.directory.find(keyId);
    return current?.record.dealing.hash === request.proposal ? current : undefined;
  }
}

/** The refresh that has produced this dealing. */
function refreshBehind({ record, dealing }: KeyEntry): RefreshRecord | undefined {
  return refreshesOf(record).find((one) => one.dealing === dealing.hash);
}

function refreshOf({ record }: KeyEntry): Refresh | undefined {
  return partySchemeOf(record.proposal)?.refresh;
}
