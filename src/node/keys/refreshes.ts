/**
 * @module This node's part in a refresh. It publishes a one-time key, deals sub-shares if it is a dealer, and
 * computes its new share from those that it receives. Only the new share is stored, so a node that restarts
 * publishes another one-time key, which ends the attempt.
 */
import { createHash } from "node:crypto";
import type { Msg, NatsConnection } from "nats";
import { describeError, HsmError, PieceError, reasonOf } from "../../errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { fromBase64url, toBase64url } from "../../util/encoding.js";
import type { IdentityKey } from "../../identity/identity-key.js";
import { followsFrom } from "../../keys/group-key.js";
import { expiryOf } from "../../keys/change.js";
import {
  redealsOf,
  refreshesOf,
  type KeyRecord,
  type RefreshRecord,
} from "../../keys/key-record.js";
import { isExpired } from "../../keys/redeal.js";
import { openRefreshes, refreshCount } from "../../keys/refresh.js";
import type { Logger } from "../../log.js";
import { schemeOf, type Refresh } from "../../scheme/index.js";
import type { SealedShare } from "../../streams/deals.js";
import {
  assembleMessage,
  messageHeaders,
  signatureOf,
  signMessage,
  type SignedMessage,
} from "../../streams/envelope.js";
import { readSubShare, verifySender } from "../../streams/open.js";
import { createSealingKey, sealShare, type SealingKey } from "../../streams/sealing.js";
import { formatSubject, subSharesTo } from "../../streams/subjects.js";
import type { HistoryGuard } from "../storage/history-guard.js";
import type { IgnoredMessages } from "../monitoring/ignored.js";
import type { KeyDirectory, KeyEntry } from "./key-directory.js";
import type { KeyStore } from "./key-store.js";
import { KeyEventPublisher } from "./event-publisher.js";
import type { NodeOutbox } from "../storage/outbox.js";

/** How far ahead an attempt may expire. */
const longestMs = 600_000;
/** The holders take turns at this interval to end an expired attempt, until one has done so. */
const turnMs = 1000;
/** An unused share should be erased this long after its dealing has expired. */
const leftoverMs = 60_000;
const longestReason = 400;
/** How long to wait for sub-shares once the next dealing is recorded. Dealers resend them every second. */
const subShareTimeoutMs = 8000;

export interface RefreshesOptions {
  readonly node: string;
  readonly key: IdentityKey;
  readonly cluster: Cluster;
  readonly connection: Pick<NatsConnection, "publish" | "subscribe">;
  readonly directory: KeyDirectory;
  readonly store: KeyStore;
  readonly outbox: NodeOutbox;
  readonly guard: Pick<HistoryGuard, "settled" | "require" | "breach">;
  readonly ignored: IgnoredMessages;
  readonly log: Logger;
  readonly now: () => number;
  /** Called when this node may be able to compute its share of this dealing. */
  readonly onProgress: (entry: KeyEntry) => void;
}

/** This node's in-memory state for an attempt. */
interface RefreshAttempt {
  readonly keyId: string;
  /** The public one-time key that it has announced. */
  readonly announcedKey: string;
  /** Undefined once the new share is computed, or the attempt is over. */
  sealingKey: SealingKey | undefined;
  /** The sealed sub-shares that this node has received, by dealer. */
  readonly subShares: Map<number, SealedShare>;
  /** The sealed sub-shares that this node has dealt, by recipient. Undefined until it deals. */
  sealed: ReadonlyMap<number, SignedMessage> | undefined;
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
  /** The tail of the promise chain that serializes the steps. */
  #last = Promise.resolve();

  constructor(options: RefreshesOptions) {
    this.#options = options;
    this.#events = new KeyEventPublisher(options);
    options.connection.subscribe(subSharesTo(options.node), {
      callback: (error, received) => {
        if (error === null) this.#receive(received);
      },
    });
    for (const record of options.directory.records) this.consider(record);
  }

  /** Call this after each refresh event. */
  consider(record: KeyRecord): void {
    const { keyId } = record;
    if (openRefreshes(record).length === 0 && this.#attempts.size === 0) return;
    this.#last = this.#last
      .then(() => this.#advance(keyId))
      .catch((error: unknown) => {
        const text = describeError(error);
        this.#options.log.error(
          { event: "cannot-refresh-a-key-share-now", key: keyId, error: text },
          "cannot process a refresh",
        );
      });
  }

  /** Call this every second. It resends sub-shares, which core NATS may lose, and drives the timeouts. */
  tick(): void {
    const { directory, onProgress } = this.#options;
    for (const [hash, attempt] of this.#attempts) {
      const record = directory.find(attempt.keyId)?.record;
      const refresh = record && refreshesOf(record).find((one) => one.hash === hash);
      if (record?.state !== "active" || refresh?.end !== undefined || refresh === undefined) {
        this.#attempts.delete(hash);
        continue;
      }
      if (this.#overdueMs(refresh) >= 0) {
        forget(attempt);
        this.consider(record);
        continue;
      }
      const entry = this.#nextOf(record, refresh);
      this.#send(attempt, entry);
      if (entry !== undefined && attempt.sealingKey !== undefined) onProgress(entry);
    }
  }

  /**
   * Computes this node's refreshed share, which the caller erases. Undefined while sub-shares are missing.
   * @throws HsmError the reason to reject the dealing; a PieceError names the dealers at fault
   */
  async renew(entry: KeyEntry): Promise<Uint8Array | undefined> {
    const { store, guard } = this.#options;
    const { keyId, dealing, proposal } = entry.record;
    const refresh = refreshesOf(entry.record).find((one) => one.dealing === dealing.hash);
    const attempt = this.#attempts.get(refresh?.hash ?? "");
    const sealingKey = attempt?.sealingKey;
    if (refresh === undefined || attempt === undefined || sealingKey === undefined)
      return undefined;
    await guard.settled();
    guard.require();
    const base = this.#baseOf(keyId, refresh);
    const math = base && refreshOf(base);
    if (base === undefined || math === undefined) return undefined;
    const dealers = refresh.request.dealers;
    const dealt = dealers.map((party) => refresh.dealt.get(party) ?? []);
    const commitments = dealt.map(bytesOf);
    if (attempt.dueMs === undefined && !followsFrom(proposal, math.next(base.key(), commitments))) {
      const text = "the new dealing does not match the dealers' commitments";
      throw new HsmError("ERR_INVALID_MESSAGE", text);
    }
    attempt.dueMs ??= performance.now();
    const sealed = dealers.map((party) => attempt.subShares.get(party));
    const isLate = performance.now() - attempt.dueMs >= subShareTimeoutMs;
    if (sealed.includes(undefined) && !isLate) return undefined;
    const opened: (Uint8Array | undefined)[] = [];
    const current = await store.load(base.binding);
    try {
      for (const [i, subShare] of sealed.entries()) {
        opened.push(await openSubShare(sealingKey, subShare, dealt[i] ?? []));
      }
      const missing = dealers.filter((_, i) => opened[i] === undefined);
      // The matching sub-share may still arrive.
      for (const dealer of missing) attempt.subShares.delete(dealer);
      if (missing.length > 0) {
        if (!isLate) return undefined;
        throw new PieceError(`received no sub-share from ${namesOf(base, missing)}`, { missing });
      }
      const subShares = opened.map((subShare) => subShare ?? new Uint8Array());
      const renewed = await verifiedShare(entry, () => math.renew(base.key(), current, subShares));
      if (renewed !== undefined) return renewed;
      const wrong: number[] = [];
      for (const [i, dealer] of dealers.entries()) {
        const [subShare, own] = [subShares[i] ?? new Uint8Array(), commitments[i] ?? []];
        if (!(await math.isPiece(base.key(), entry.party, own, subShare))) wrong.push(dealer);
      }
      if (wrong.length > 0) {
        throw new PieceError(`received an invalid sub-share from ${namesOf(base, wrong)}`, {
          wrong,
        });
      }
      if ((await verifiedShare(base, () => current)) === undefined) {
        throw new HsmError("ERR_INVALID_KEY_SHARE", "this node's current share is damaged");
      }
      const text =
        "this node's share is intact, but adding the sub-shares does not give a valid share of the new dealing";
      throw new HsmError("ERR_INVALID_MESSAGE", text);
    } finally {
      current.fill(0);
      for (const subShare of opened) subShare?.fill(0);
    }
  }

  /** Discards the one-time key and the received sub-shares, once the new share is computed. */
  forget({ record }: KeyEntry): void {
    const refresh = refreshesOf(record).find((one) => one.dealing === record.dealing.hash);
    const attempt = this.#attempts.get(refresh?.hash ?? "");
    // Keep the sub-shares for other nodes, which only they can open.
    if (attempt !== undefined) forget(attempt, attempt.sealed);
  }

  async #advance(keyId: string): Promise<void> {
    const record = this.#options.directory.find(keyId)?.record;
    if (record?.state !== "active") return;
    for (const refresh of openRefreshes(record)) {
      if (this.#overdueMs(refresh) >= 0) await this.#end(record, refresh);
      else await this.#step(record, refresh);
    }
  }

  /**
   * Ends an expired attempt, whose client may be gone. The holders take turns, so that one event suffices. A
   * node acts at once if another process has announced a one-time key in its name.
   */
  async #end({ keyId }: KeyRecord, refresh: RefreshRecord): Promise<void> {
    const { hash, ready, request } = refresh;
    const party = this.#baseOf(keyId, refresh)?.party ?? 0;
    const announced = ready.get(party);
    const isForeignKey =
      announced !== undefined && announced !== this.#attempts.get(hash)?.announcedKey;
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
    const fields = { reason: reason.slice(0, longestReason) };
    await this.#events.publishStep("refresh-refused", keyId, hash, fields);
  }

  async #step(record: KeyRecord, refresh: RefreshRecord): Promise<void> {
    const { store } = this.#options;
    const { hash, ready, request } = refresh;
    const { keyId } = record;
    const base = this.#baseOf(keyId, refresh);
    if (base === undefined || base.party === 0 || this.#declined.has(hash)) return;
    const next = this.#nextOf(record, refresh);
    const attempt = this.#attempts.get(hash);
    if (attempt === undefined) {
      // An earlier run of this node has already stored the new share.
      if (next !== undefined && store.has(next.binding)) return;
      await this.#begin(record, refresh, base);
      return;
    }
    // A different key comes from an earlier run or a clone. This process's own announcement will end the
    // attempt.
    if (ready.get(base.party) !== attempt.announcedKey || attempt.sealingKey === undefined) return;
    const isDealer = request.dealers.includes(base.party);
    if (
      isDealer &&
      attempt.sealed === undefined &&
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
    const { guard } = this.#options;
    const { hash } = refresh;
    const { keyId } = record;
    await guard.settled();
    const reason = guard.breach?.message ?? this.#refusalReason(record, refresh, base);
    if (reason !== undefined) {
      await this.#refuse(keyId, hash, reason);
      return;
    }
    const sealingKey = await createSealingKey();
    const { publicKey: announcedKey } = sealingKey;
    const nothing = { subShares: new Map(), sealed: undefined, dueMs: undefined };
    this.#attempts.set(hash, { keyId, announcedKey, sealingKey, ...nothing });
    await this.#events.publishStep("refresh-ready", keyId, hash, { sealingKey: announcedKey });
  }

  /** Why this node refuses the refresh, if it does. The client is checked against its own cluster.toml. */
  #refusalReason(
    record: KeyRecord,
    { request }: RefreshRecord,
    base: KeyEntry,
  ): string | undefined {
    const { cluster, node, now, store } = this.#options;
    const { proposal } = base.record;
    if (!cluster.mayUse(request.client, proposal.token)) {
      return `client ${request.client} may not use token ${proposal.token}`;
    }
    if (Date.parse(request.expires) > now() + longestMs)
      return `the refresh expires too far in the future (${request.expires})`;
    const most = refreshOf(base)?.most;
    if (most === undefined) return `shares of ${proposal.algorithm} keys cannot be refreshed`;
    if (refreshCount(record) >= most)
      return "the key has reached its maximum number of refreshes: run thsm key redeal";
    const isApproved = redealsOf(record).some(
      (one) => one.end === undefined && !isExpired(one, now()) && one.approved.has(node),
    );
    if (isApproved) return "this node's administrator has approved a redeal of the key";
    // A leftover share may combine with earlier ones, so a later compromise of the node must not find it.
    const hasLeftover = record.others.some(
      ({ state, epoch, hash: one, proposal: otherProposal }) =>
        state === "proposed" &&
        now() > expiryOf(otherProposal) + leftoverMs &&
        store.has({ key: record.keyId, epoch, proposal: one }),
    );
    if (hasLeftover)
      return "THSM_KEY does not show how an earlier attempt ended: restart this node";
    return store.has(base.binding) ? undefined : "this node holds no share of the key";
  }

  /**
   * Chooses a polynomial and seals a sub-share to each party. Only ciphertexts remain when the event is
   * published.
   */
  async #deal(base: KeyEntry, refresh: RefreshRecord, attempt: RefreshAttempt): Promise<void> {
    const { node, key } = this.#options;
    const { keyId, dealing } = base.record;
    const { hash, request, ready } = refresh;
    const contribution = await refreshOf(base)?.contribute(base.key());
    if (contribution === undefined) return;
    const sealed = new Map<number, SignedMessage>();
    const commitments = contribution.commitments.map(toBase64url);
    try {
      for (const [party, sealingKey] of ready) {
        const about = { key: keyId, epoch: dealing.epoch, client: request.client, proposal: hash };
        const subShare = contribution.pieceOf(party);
        const tagged = Buffer.concat([commitmentTag(commitments), subShare]);
        subShare.fill(0);
        const body = await sealShare({ ...about, node, party, sealingKey }, tagged);
        tagged.fill(0);
        if (party === base.party) attempt.subShares.set(party, body);
        const to = dealing.parties[party - 1] ?? "";
        sealed.set(party, signMessage(key, "", formatSubject({ kind: "piece", node, to }), body));
      }
    } finally {
      contribution.erase();
    }
    sealed.delete(base.party);
    attempt.sealed = sealed;
    await this.#events.publishStep("refresh-dealt", keyId, hash, { commitments });
    this.#send(attempt, undefined);
  }

  /** Sends the sub-shares to the parties that have not yet accepted the new dealing. */
  #send({ sealed = new Map() }: RefreshAttempt, next: KeyEntry | undefined): void {
    const { connection } = this.#options;
    for (const [party, message] of sealed) {
      if (next?.record.dealing.accepted.has(party) === true) continue;
      connection.publish(message.subject, message.payload, { headers: messageHeaders(message) });
    }
  }

  #receive({ subject, data, headers }: Msg): void {
    const { cluster, directory, ignored, onProgress } = this.#options;
    try {
      const message = assembleMessage("", subject, data, signatureOf(headers));
      const subShare = readSubShare(message);
      const attempt = this.#attempts.get(subShare.proposal);
      // Skip a sub-share that is no longer needed, or whose attempt is not known yet. Its dealer resends it.
      if (attempt?.sealingKey?.publicKey !== subShare.sealingKey) return;
      const record = directory.find(attempt.keyId)?.record;
      const refresh = record && refreshesOf(record).find(({ hash }) => hash === subShare.proposal);
      const base = refresh && this.#baseOf(attempt.keyId, refresh);
      const dealer = (base?.record.dealing.parties.indexOf(subShare.node) ?? -1) + 1;
      const isExpected =
        subShare.key === attempt.keyId &&
        subShare.epoch === base?.record.dealing.epoch &&
        subShare.party === base.party &&
        refresh?.request.dealers.includes(dealer) === true;
      if (!isExpected || attempt.subShares.has(dealer)) return;
      verifySender(cluster, message, subShare, "node");
      attempt.subShares.set(dealer, subShare);
      const next = record && refresh && this.#nextOf(record, refresh);
      if (next !== undefined) onProgress(next);
    } catch (error) {
      ignored.count(error instanceof HsmError ? error.code : "ERR_INTERNAL", describeError(error));
    }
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

  /** The entry for the resulting dealing, once it is recorded. */
  #nextOf({ keyId, others }: KeyRecord, { dealing }: RefreshRecord): KeyEntry | undefined {
    const next = others.find(({ hash }) => hash === dealing);
    return next === undefined ? undefined : this.#options.directory.find(keyId, next.epoch);
  }
}

/** Discards an attempt's secrets. Of the outgoing sub-shares, it keeps only `sealed`. */
function forget(attempt: RefreshAttempt, sealed?: RefreshAttempt["sealed"]): void {
  attempt.sealingKey = undefined;
  attempt.subShares.clear();
  attempt.sealed = sealed;
}

function refreshOf({ record }: KeyEntry): Refresh | undefined {
  return schemeOf(record.proposal)?.refresh;
}

/**
 * Returns the result of `make` if it matches the public record. This one check replaces checking each
 * sub-share.
 */
async function verifiedShare(
  entry: KeyEntry,
  make: () => Uint8Array | Promise<Uint8Array>,
): Promise<Uint8Array | undefined> {
  let share: Uint8Array | undefined;
  try {
    share = await make();
    if (await entry.key().isShareOf(entry.party, share)) return share;
  } catch (error) {
    if (!(error instanceof HsmError)) throw error;
  }
  share?.fill(0);
  return undefined;
}

/**
 * Returns the plaintext sub-share, which the caller erases. It is empty, and so invalid, if decryption fails.
 * Undefined if it belongs to other commitments, because its dealer dealt it before a restart.
 */
async function openSubShare(
  sealingKey: SealingKey,
  sealed: SealedShare | undefined,
  commitments: readonly string[],
): Promise<Uint8Array | undefined> {
  if (sealed === undefined) return undefined;
  let tagged: Uint8Array;
  try {
    tagged = await sealingKey.open(sealed);
  } catch (error) {
    if (error instanceof HsmError) return new Uint8Array();
    throw error;
  }
  const tag = commitmentTag(commitments);
  const isMatching = tag.equals(tagged.subarray(0, tag.length));
  const subShare = isMatching ? Uint8Array.from(tagged.subarray(tag.length)) : undefined;
  tagged.fill(0);
  return subShare;
}

/** The prefix that binds a sub-share to its dealer's commitments. */
function commitmentTag(commitments: readonly string[]): Buffer {
  return createHash("sha256").update(commitments.join()).digest();
}

function bytesOf(commitments: readonly string[] = []): Uint8Array[] {
  return commitments.map((one) => fromBase64url(one, "commitment"));
}

function namesOf({ record }: KeyEntry, parties: readonly number[]): string {
  return parties.map((party) => record.dealing.parties[party - 1]).join(", ");
}
