/**
 * @module Refreshes keys: the holders deal sub-shares to each other. The client computes the next public record from their
 * commitments, but learns no secret.
 */
import { describeError, type HsmError } from "../../errors.js";
import { needsResharing, type DealingRecord } from "../../keys/dealing.js";
import type { KeyRecord } from "../../keys/key-record.js";
import { usesResharing } from "../../keys/resharing.js";
import { formatVersion } from "../../streams/wire/fields.js";
import type { RefreshOptions, RefreshProgress, RefreshResult } from "../api.js";
import {
  activeRecord,
  ChangeDriver,
  ChangeFailed,
  NoResponse,
  otherClients,
  silentParties,
  type ChangeContext,
  type Failure,
  type ShareSource,
} from "../changes/driver.js";
import { inLanes } from "../changes/bulk.js";
import { Disputes } from "../changes/disputes.js";
import { dealJointly, type JointOrder } from "../changes/joint.js";
import { requireRoom, requireSpareRoom, reserveRefusal } from "../changes/key-reserve.js";
import { namesOf, withoutRepeats } from "../changes/progress.js";
import { awaitReceipts } from "../changes/receipts.js";
import { awaitHeartbeats } from "../changes/waiting.js";
import { publishKeyEvent, validFor } from "../keys/decisions.js";
import { turnTagsOn } from "../keys/round-tags.js";
import { Complaints } from "./complaints.js";
import { nextNumbers, whyNotRefreshable, WrongCommitments } from "./plan.js";

/** Attempts per key. Each prefers the dealers with the fewest complaints. */
const maxAttempts = 3;
/** A running member that supports refresh responds within a second. */
const readyMs = 15_000;
const dealMs = 15_000;
/** Longer than nodes wait for each other's sub-shares. */
const acceptMs = 15_000;
const testMs = 15_000;

/** @throws HsmError as `HsmClient.refreshKeys` */
export async function refreshKeys(
  context: ChangeContext,
  options: RefreshOptions & { readonly mayUseReserve?: boolean },
  signal: AbortSignal,
): Promise<RefreshResult[]> {
  const { bus } = context;
  const { keyIds, schedule, mayUseReserve = false } = options;
  if (schedule !== undefined && bus.cluster.roster !== undefined) await requireSpareRoom(bus);
  else if (schedule === "default") return [];
  const refusal = async (): Promise<HsmError | undefined> =>
    mayUseReserve ? undefined : await reserveRefusal(bus, signal);
  for (const keyId of keyIds) {
    const state = bus.keys.table.get(keyId)?.summary.state;
    // One key of many may have been destroyed since the caller listed them.
    const isExempt = state === "destroyed" && keyIds.length > 1;
    if (state !== "active" && !isExempt) activeRecord(bus, keyId);
  }
  if (options.requireTags === true) await turnTagsOn(bus, context.client, signal);
  await requireRoom(bus, keyIds.length, mayUseReserve);
  const refused = await refusal();
  if (refused !== undefined) throw refused;
  const silent = new Map<string, string>();
  const results = await inLanes(keyIds, String, async (keyId) => {
    const late = await refusal();
    const failure = late
      ? describeError(late)
      : await refreshKey(context, options, keyId, silent, signal);
    const { epoch } = bus.keys.record(keyId)?.dealing ?? { epoch: 0 };
    return { keyId, epoch, ...(failure === undefined ? {} : { failure }) };
  });
  return await awaitReceipts(bus, results, signal);
}

/** Returns the reason for a failure, or undefined on success. `silent` spares later keys the wait for the same members. */
async function refreshKey(
  context: ChangeContext,
  options: RefreshOptions,
  keyId: string,
  silent: Map<string, string>,
  signal: AbortSignal,
): Promise<string | undefined> {
  const { bus, cluster } = context;
  const [complaints, disputes] = [new Complaints(), new Disputes()];
  const dueEpoch = bus.keys.record(keyId)?.dealing.epoch;
  for (let attempt = 1; ; attempt++) {
    await bus.keys.catchUp();
    const record = bus.keys.record(keyId);
    if (record?.state !== "active") return "the key is no longer active";
    const { dealing: base, others } = record;
    // The token's other daemon has the same schedule.
    if (options.schedule && base.epoch !== dueEpoch) return undefined;
    const members = [record.proposal.token, ...base.parties].join();
    const blocker =
      whyNotRefreshable(record, usesResharing(cluster, record)) ?? silent.get(members);
    if (blocker !== undefined) return blocker;
    // Failed attempts stay in THSM_KEY, so a scheduled refresh must not start one that cannot succeed.
    const gone = (): string[] => base.parties.filter((node) => bus.health.isGone(node));
    await awaitHeartbeats(() => gone().length === 0, readyMs, signal);
    if (gone().length > 0) return silent.set(members, new NoResponse(gone()).message).get(members);
    if (attempt === 1) for (const one of others) if (one.epoch > base.epoch) complaints.add(one);

    const failure = usesResharing(cluster, record)
      ? await dealJointly(context, jointOrder(context, options, record, disputes), signal)
      : await attemptRefresh(context, options, record, complaints, signal);
    if (failure === undefined) return undefined;
    const { reason, cause } = failure;
    if (signal.aborted) throw cause;
    if (cause instanceof WrongCommitments) complaints.distrust(cause.dealers);
    if (cause instanceof NoResponse) silent.set(members, reason);
    const isTransient = cause instanceof WrongCommitments || cause instanceof ChangeFailed;
    if (!isTransient || cause instanceof NoResponse || attempt === maxAttempts) return reason;
    bus.log.warn({ event: "refresh-failed", key: keyId, reason }, "refresh failed; retrying");
  }
}

function jointOrder(
  context: ChangeContext,
  { without, onProgress }: RefreshOptions,
  base: KeyRecord,
  disputes: Disputes,
): JointOrder {
  const { keyId, dealing } = base;
  const { report, onStep } = reporter(keyId, dealing, onProgress);
  const dealers = disputes.choose(dealing.parties, dealing.threshold);
  // A client that can use a joint dealing can follow the next one.
  const clients = needsResharing(dealing) ? [] : otherClients(context, base, without);
  const onRound: JointOrder["onRound"] = (step, nodes, total) => {
    if (step === "ready" || nodes.length === total) report(step, nodes, total);
  };
  return { base, dealers, clients, stepMs: acceptMs, disputes, onRound, onStep };
}

function reporter(keyId: string, base: DealingRecord, onProgress: RefreshOptions["onProgress"]) {
  const { parties } = base;
  const notify = withoutRepeats(onProgress);
  const report = (
    step: RefreshProgress["step"],
    nodes: readonly string[],
    total = parties.length,
  ): void => {
    if (nodes.length > 0) notify({ keyId, step, nodes, total });
  };
  const onStep: ShareSource["onStep"] = (step, dealing) => {
    if (step === "accepted") report(step, namesOf(base, dealing.accepted));
    if (step === "active") report(step, parties);
  };
  return { report, onStep };
}

/** One attempt in a cluster without `[keys]`. */
async function attemptRefresh(
  context: ChangeContext,
  options: RefreshOptions,
  { keyId, dealing: base }: KeyRecord,
  complaints: Complaints,
  signal: AbortSignal,
): Promise<Failure | undefined> {
  const { bus, client } = context;
  const { hash } = await publishKeyEvent(bus, keyId, {
    version: formatVersion,
    type: "refresh-proposed",
    key: keyId,
    client,
    proposal: base.hash,
    dealers: complaints.dealersOf(base),
    ...validFor(readyMs + dealMs + acceptMs + testMs),
  });
  const driver = new ChangeDriver(context, "refresh", keyId, hash, signal);
  return await driver.run(() => sharesFromNodes(context, options, driver, base, complaints));
}

/** Waits until all holders are ready, and the dealers among them have published their commitments. */
async function sharesFromNodes(
  context: ChangeContext,
  { without, onProgress }: RefreshOptions,
  driver: ChangeDriver<"refresh">,
  base: DealingRecord,
  complaints: Complaints,
): Promise<ShareSource> {
  const { bus } = context;
  const { keyId } = driver;
  const { parties } = base;
  const { report, onStep } = reporter(keyId, base, onProgress);
  const unresponsive = (): string[] => {
    const record = activeRecord(bus, keyId);
    const ready = namesOf(base, driver.requireOpen().ready.keys());
    report("ready", ready);
    return [
      ...parties.filter((node) => !ready.includes(node)),
      ...otherClients(context, record, without).filter((one) => !record.followers.has(one)),
    ];
  };
  await bus.keys.catchUp();
  await driver.until(() => unresponsive().length === 0, AbortSignal.timeout(readyMs));
  const { dealers } = driver.requireOpen().request;
  if (unresponsive().length > 0) throw new NoResponse(unresponsive());

  await driver.until(() => driver.requireOpen().isDealt, AbortSignal.timeout(dealMs));
  const { dealt } = driver.requireOpen();
  const idle = dealers.filter((party) => !dealt.has(party));
  if (idle.length > 0) {
    complaints.distrust(idle);
    throw new ChangeFailed(`${namesOf(base, idle).join(", ")} did not deal sub-shares in time`);
  }
  report("dealt", namesOf(base, dealers), dealers.length);

  const record = activeRecord(bus, keyId);
  const fields = nextNumbers(record, bus.keys.key(record), dealt);
  return {
    dealing: { fields, lifetimeMs: acceptMs + testMs },
    acceptMs,
    testMs,
    explain: ({ dealing }) => {
      complaints.add(dealing);
      return new ChangeFailed(whyNotAccepted(dealing, complaints));
    },
    onStep,
  };
}

function whyNotAccepted(dealing: DealingRecord, complaints: Complaints): string {
  const { parties, rejected } = dealing;
  if (rejected.size === 0) {
    return `${silentParties(dealing).join(", ")} did not accept the new shares in time`;
  }
  const reasons = [...rejected].map(([party, why]) => `${parties[party - 1]} reports: ${why}`);
  const misbehaving = complaints.misbehavingAmong(dealing).join(", ");
  if (misbehaving !== "") reasons.push(`${misbehaving} misbehaved and should be replaced`);
  return reasons.join("; ");
}
