/**
 * @module This node's part in a redeal. It shows each request on its console, accepts its administrator's
 * decision only from there, and releases its share only when THSM_KEY records enough approvals of that same
 * request. The share is sealed to the dealer, and no stream stores it.
 */
import type { NatsConnection } from "nats";
import { describeError } from "../../errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { custodianFingerprint } from "../../identity/custodian.js";
import { identityFingerprint, NodeConsole, type ShownRedeal } from "../../identity/console.js";
import type { IdentityKey } from "../../identity/identity-key.js";
import { holderNames, type DealingRecord } from "../../keys/dealing.js";
import { redealsOf, type KeyRecord, type RedealRecord } from "../../keys/key-record.js";
import {
  askedHolders,
  baseOf,
  isExpired,
  maxRedealLifetimeMs,
  optionsOf,
} from "../../keys/redeal.js";
import type { Logger } from "../../log.js";
import { messageHeaders, signMessage, type SignedMessage } from "../../streams/envelope.js";
import { sealShare } from "../../streams/sealing.js";
import { formatSubject } from "../../streams/subjects.js";
import type { HistoryGuard } from "../storage/history-guard.js";
import type { KeyDirectory } from "./key-directory.js";
import type { KeyStore } from "./key-store.js";
import { KeyEventPublisher } from "./event-publisher.js";
import type { NodeOutbox } from "../storage/outbox.js";

export interface RedealsOptions {
  readonly node: string;
  readonly key: IdentityKey;
  readonly cluster: Cluster;
  readonly connection: Pick<NatsConnection, "publish">;
  readonly directory: KeyDirectory;
  readonly store: KeyStore;
  readonly outbox: NodeOutbox;
  readonly guard: Pick<HistoryGuard, "settled" | "require">;
  readonly dataDir: string;
  readonly log: Logger;
  readonly now: () => number;
}

type RedealStep = Parameters<KeyEventPublisher["publishStep"]>[0];

export class Redeals {
  readonly #options: RedealsOptions;
  readonly #console: NodeConsole;
  readonly #events: KeyEventPublisher;
  /** Keys that had an open request at the last check, or have received one since. */
  readonly #keys = new Set<string>();
  /** Steps that are journaled, but perhaps not yet on the stream: `hash step`. */
  readonly #published = new Set<string>();
  /** This node's sealed share by request hash. It is resent until the new dealing is recorded. */
  readonly #sealed = new Map<string, SignedMessage>();
  #isBusy = false;
  /** Whether the console is up to date. */
  #isShown = false;
  #lastError = "";

  private constructor(options: RedealsOptions, console: NodeConsole) {
    this.#options = options;
    this.#console = console;
    this.#events = new KeyEventPublisher(options);
  }

  static async open(options: RedealsOptions): Promise<Redeals> {
    const redeals = new Redeals(options, await NodeConsole.open(options.dataDir));
    for (const record of options.directory.records) redeals.consider(record);
    return redeals;
  }

  /** Call this after each redeal event. */
  consider(record: KeyRecord): void {
    if (redealsOf(record).length === 0) return;
    this.#keys.add(record.keyId);
    this.#isShown = false;
  }

  /** Call this every second. It never rejects. */
  async tick(): Promise<void> {
    if (this.#isBusy) return;
    this.#isBusy = true;
    try {
      await this.#processRequests();
      this.#lastError = "";
    } catch (error) {
      const text = describeError(error);
      if (text !== this.#lastError)
        this.#options.log.error(
          { event: "cannot-deal-anew-now", error: text },
          "cannot process redeal requests; retrying",
        );
      this.#lastError = text;
    } finally {
      this.#isBusy = false;
    }
  }

  async #processRequests(): Promise<void> {
    const { node, key, directory } = this.#options;
    // Decisions that match no request stay on the console until the next request arrives.
    if (this.#keys.size === 0 && this.#isShown) return;
    const verdicts = await this.#console.verdicts();
    const shown: ShownRedeal[] = [];
    for (const keyId of this.#keys) {
      const record = directory.find(keyId)?.record;
      const open = record ? redealsOf(record).filter((one) => !this.#isOver(record, one)) : [];
      if (record === undefined || open.length === 0) this.#keys.delete(keyId);
      else for (const redeal of open) shown.push(...(await this.#step(record, redeal, verdicts)));
    }
    const hashes = new Set(shown.map(({ hash }) => hash));
    for (const hash of verdicts.keys()) if (!hashes.has(hash)) await this.#console.forget(hash);
    for (const hash of this.#sealed.keys()) if (!hashes.has(hash)) this.#sealed.delete(hash);
    const fingerprint = identityFingerprint(key.publicKey.text);
    await this.#console.show({ node, fingerprint, redeals: shown });
    this.#isShown = true;
  }

  #isOver({ state }: KeyRecord, redeal: RedealRecord): boolean {
    return redeal.end !== undefined || state !== "active" || isExpired(redeal, this.#options.now());
  }

  /**
   * Takes the next step. Returns what the administrator should see, which is nothing unless this node is a
   * holder.
   */
  async #step(
    record: KeyRecord,
    redeal: RedealRecord,
    verdicts: ReadonlyMap<string, string>,
  ): Promise<ShownRedeal[]> {
    const { node, log } = this.#options;
    const { hash, request, backup, approved, released, needed, dealing } = redeal;
    const base = baseOf(record, request);
    const isHolder = askedHolders(record, request).includes(node);
    if (!isHolder && !request.parties.includes(node)) return [];
    const reason = this.#refusalReason(record, redeal);
    if (reason !== undefined) {
      if (!this.#published.has(`${hash} obstacle`))
        log.error(
          { event: "no-re-deal", key: request.key, obstacle: reason },
          "redeal request refused",
        );
      this.#published.add(`${hash} obstacle`);
      return [];
    }
    await this.#publishOnce("redeal-seen", request.key, hash);
    if (!isHolder) return [];
    // A restore is approved by the custodians, not by the holders.
    if (backup !== undefined) return [this.#shownOf(record, redeal, base)];
    const verdict = verdicts.get(hash);
    if (verdict === "reject") await this.#publishOnce("redeal-vetoed", request.key, hash);
    if (verdict === "approve") {
      await this.#publishOnce("redeal-approved", request.key, hash);
      // Count only the approvals on THSM_KEY, which all other members see too.
      const isApproved = approved.has(node) && approved.size >= needed;
      if (isApproved) await this.#publishOnce("redeal-released", request.key, hash);
      if (released.has(node) && dealing === undefined) await this.#send(base, redeal);
    }
    return [this.#shownOf(record, redeal, base)];
  }

  /** Why this node refuses the request, if it does. Identities are checked against its own cluster.toml. */
  #refusalReason({ proposal }: KeyRecord, { request }: RedealRecord): string | undefined {
    const { cluster, now } = this.#options;
    if (!cluster.mayUse(request.client, proposal.token)) {
      return `client ${request.client} may not use token ${proposal.token}`;
    }
    if (Date.parse(request.expires) > now() + maxRedealLifetimeMs) {
      return `the request expires too far in the future (${request.expires})`;
    }
    const other = request.parties.find((name, index) => {
      const member = cluster.find("node", name);
      return member?.identity.text !== request.identities[index] || member?.retired === true;
    });
    return other === undefined
      ? undefined
      : `${other} is retired, missing or has a different identity in this node's cluster.toml: compare cluster.toml on all machines`;
  }

  async #publishOnce(step: RedealStep, keyId: string, hash: string): Promise<void> {
    const name = `${hash} ${step}`;
    if (this.#published.has(name) || this.#options.directory.hasPublished(step, hash)) return;
    await this.#events.publishStep(step, keyId, hash);
    this.#published.add(name);
  }

  async #send(base: DealingRecord, redeal: RedealRecord): Promise<void> {
    const { connection, guard } = this.#options;
    await guard.settled();
    guard.require();
    const message = this.#sealed.get(redeal.hash) ?? (await this.#seal(base, redeal));
    this.#sealed.set(redeal.hash, message);
    connection.publish(message.subject, message.payload, { headers: messageHeaders(message) });
  }

  async #seal({ epoch }: DealingRecord, { hash, request }: RedealRecord): Promise<SignedMessage> {
    const { node, key, directory, store } = this.#options;
    const entry = directory.find(request.key, epoch);
    if (entry === undefined) throw new TypeError(`no dealing ${epoch} of ${request.key}`);
    const { client, sealingKey } = request;
    const { party } = entry;
    const to = { key: request.key, epoch, client, node, party, proposal: hash, sealingKey };
    const share = await store.load(entry.binding);
    try {
      const sealed = await sealShare(to, share);
      return signMessage(key, "", formatSubject({ kind: "beat", node }), sealed);
    } finally {
      share.fill(0);
    }
  }

  #shownOf(
    { label, proposal, dealing: current }: KeyRecord,
    { hash, request, backup, needed, approved }: RedealRecord,
    base: DealingRecord,
  ): ShownRedeal {
    const { clients, custodians } = optionsOf(request);
    const guard = backup ?? custodians;
    const { key, client, reason, expires, threshold, parties, identities, lost = [] } = request;
    return {
      hash,
      key,
      label,
      token: proposal.token,
      client,
      reason,
      expires,
      // A request may start from an earlier dealing. The administrator must see which present holders it removes.
      threshold: current.threshold,
      nextThreshold: threshold,
      holders: [...new Set([...holderNames(base), ...holderNames(current)])],
      next: parties,
      fingerprints: identities.map(identityFingerprint),
      lost,
      needed,
      approved: [...approved],
      ...(guard === undefined
        ? {}
        : {
            custodians: guard.custodians.map((one) => `${one.name}, ${custodianFingerprint(one)}`),
            opening: guard.opening,
          }),
      ...(clients === undefined ? {} : { clients }),
      ...(backup === undefined ? {} : { isRestore: true }),
    };
  }
}
