/** @module Redeals keys: the holders' administrators approve, and the holders reshare or release their shares to a dealer. */
import { HsmError, reasonOf } from "../../base/errors.js";
import { groupByFingerprint } from "../../identity/approvals.js";
import { presentBackup } from "../../keys/backups.js";
import { requireDealer } from "../../keys/dealers.js";
import type { EncryptedShare } from "../../streams/wire/deals.js";
import { listenForShares } from "../../streams/channels/share-channel.js";
import type { RedealOptions, RedealResult, RedealWish } from "../api.js";
import { custodianSetOf, requireBackup } from "../changes/backup.js";
import { inBatches } from "../changes/bulk.js";
import { activeRecord, type ChangeContext } from "../changes/driver.js";
import { requireRoom } from "../changes/key-reserve.js";
import { awaitReceipts } from "../changes/receipts.js";
import { holderNames } from "../../keys/dealing.js";
import { sharesToRecover } from "../../keys/survivors.js";
import { lossWarning } from "../keys/key-loss.js";
import { guardViolationOf, planRedeal, type RedealPlan } from "./plan.js";
import { ReleasedShares } from "./released-shares.js";
import { approvingHolders, reshare } from "./reshare.js";
import { RedealRun, resultOf, type KeySource, type OpenRedeal } from "./run.js";

/** `enrollmentMs` is how long nodes have to accept their new shares. */
type Options = RedealOptions & { readonly enrollmentMs: number };

/** @throws HsmError as `HsmClient.redealKeys` */
export async function redealKeys(
  context: ChangeContext,
  options: Options,
  signal: AbortSignal,
): Promise<RedealResult[]> {
  const { bus, cluster } = context;
  const { wishes: requests, lost = [], backup, usesDealer = false } = options;
  if (backup !== undefined) await requireBackup(backup);
  const custodians = backup && custodianSetOf(backup);
  const planOf = (request: RedealWish): RedealPlan => {
    const terms = { lost, custodians, usesDealer };
    const plan = planRedeal(cluster, activeRecord(bus, request.keyId), request, terms);
    if (plan.isResharing !== true)
      requireDealer(cluster, context.client, `reconstruct key ${plan.record.label} for a redeal`);
    const violation = guardViolationOf(cluster, plan);
    if (violation === undefined) return plan;
    throw new HsmError("ERR_REFUSED_BY_POLICY", `key ${plan.record.label}: ${violation}`);
  };
  for (const request of requests) {
    // One key of many may have been destroyed since the caller listed them.
    if (requests.length > 1 && bus.keys.record(request.keyId)?.state === "destroyed") continue;
    const { record, threshold, nodes } = planOf(request);
    const { token, algorithm, scheme } = record.proposal;
    const warning = lossWarning(
      { token, label: record.label, algorithm, scheme },
      threshold,
      nodes.length,
    );
    if (!warning || backup || presentBackup(record)) continue;
    // A key that has no spare share loses nothing, and may have to leave a failing node.
    const hasSpare = holderNames(record.dealing).length > sharesToRecover(record);
    if (cluster.isProduction && hasSpare && lost.length === 0)
      throw new HsmError("ERR_REFUSED_BY_POLICY", `nothing was changed: ${warning}`);
    options.onWarning?.(warning);
  }
  await requireRoom(bus, requests.length);
  let last: RedealRun | undefined;
  // Administrators approve only what their consoles show, so each batch has its own fingerprint.
  const runBatch = async (batch: readonly RedealWish[]): Promise<RedealResult[]> => {
    const [plans, refused]: [RedealPlan[], RedealResult[]] = [[], []];
    for (const request of batch) {
      try {
        plans.push(planOf(request));
      } catch (error) {
        // The key has changed since the check above.
        refused.push(resultOf(bus, request.keyId, reasonOf(error)));
      }
    }
    const run = (last = new RedealRun(context, options, signal));
    return [...(await run.execute(plans, () => new Holders(run, options))), ...refused];
  };
  const skip = ({ keyId }: RedealWish, why: string): RedealResult =>
    resultOf(bus, keyId, last?.dealt.has(keyId) === true ? undefined : why);
  const results = await inBatches(requests, runBatch, skip, signal);
  return await awaitReceipts(bus, results, signal);
}

class Holders implements KeySource {
  readonly #run: RedealRun;
  readonly #options: Options;
  readonly #subscription: { unsubscribe(): void };
  readonly #shares = new WeakMap<OpenRedeal, ReleasedShares>();
  readonly #shownFingerprints = new Set<string>();

  constructor(run: RedealRun, options: Options) {
    this.#run = run;
    this.#options = options;
    const { cluster, bus } = run.context;
    this.#subscription = listenForShares(
      { route: "released" },
      { cluster, connection: bus.connection, onShare: (share) => this.#take(share) },
    );
  }

  ask(): Promise<void> {
    return this.#run.requireAcknowledgements();
  }

  async reasonNotReady(redeal: OpenRedeal): Promise<string | undefined> {
    const approved = approvingHolders(redeal);
    redeal.report("approved", approved, redeal.needed);
    const isReady =
      redeal.isResharing === true
        ? approved.length >= redeal.needed
        : (await this.#sharesOf(redeal).quorum()).length > 0;
    if (isReady) return undefined;
    return `${approved.length} of ${redeal.needed} holders approved in time`;
  }

  onWait(): void {
    const requests = [...this.#run.open.values()].map(({ driver, approvers }) => ({
      hash: driver.hash,
      awaited: approvers.filter((node) => driver.change?.approved.has(node) !== true),
    }));
    for (const approval of groupByFingerprint(requests)) {
      if (this.#shownFingerprints.has(approval.fingerprint)) continue;
      this.#shownFingerprints.add(approval.fingerprint);
      this.#options.onFingerprint?.(approval);
    }
  }

  async complete(redeal: OpenRedeal): Promise<string | undefined> {
    if (redeal.isResharing === true) return await reshare(this.#run, redeal, this.#options);
    const { enrollmentMs, backup } = this.#options;
    const shares = this.#sharesOf(redeal);
    try {
      redeal.report("given", await shares.quorum(), redeal.record.dealing.threshold);
      return await this.#run.deal(redeal, shares.dealer, enrollmentMs, backup);
    } finally {
      shares.end();
    }
  }

  close(): void {
    this.#subscription.unsubscribe();
  }

  #take(share: EncryptedShare): void {
    const redeal = this.#run.open.get(share.proposal);
    if (redeal === undefined) return;
    const { keyId, dealing } = redeal.record;
    const isMeant =
      share.key === keyId &&
      share.epoch === dealing.epoch &&
      share.sealingKey === redeal.sealingKey &&
      dealing.parties[share.party - 1] === share.node;
    if (!isMeant) return;
    this.#sharesOf(redeal).add(share);
    this.#run.wake();
  }

  #sharesOf(redeal: OpenRedeal): ReleasedShares {
    const { context, signal, relays } = this.#run;
    const { keys, log } = context.bus;
    const [key, { record }] = [redeal.record.keyId, keys.key(redeal.record)];
    return this.#shares.getOrInsertComputed(
      redeal,
      () => new ReleasedShares({ key, record, relay: relays.of(key), log, signal }),
    );
  }
}
