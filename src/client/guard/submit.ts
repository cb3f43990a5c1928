/** @module Takes a statement or a veto to completion. Each step follows from the key's record, so a later call continues. */
import { statementId } from "../../keys/ceremony/statement-text.js";
import { guardInForce, statementWith, vetoOf } from "../../keys/guard-record.js";
import type { KeyRecord } from "../../keys/key-record.js";
import type {
  ApprovedStatement,
  StatementOptions,
  StatementProgress,
  VetoedStatement,
} from "../api.js";
import type { ChangeContext } from "../changes/driver.js";
import { waitFor } from "../changes/waiting.js";
import { timerMs } from "../deadline.js";
import { redealKeys } from "../redeal/redeal.js";
import { refreshKeys } from "../refresh/refresh.js";
import { deliverApprovals, deliverVeto, notRecorded, requireNotEnded } from "./deliver.js";
import { progressOf } from "./progress.js";

const defaultWaitMs = 60_000;

type Options = StatementOptions & { readonly enrollmentMs: number };

/** @throws HsmError as `HsmClient.submitStatement` */
export async function submitStatement(
  context: ChangeContext,
  record: KeyRecord,
  approved: ApprovedStatement,
  options: Options,
  signal: AbortSignal,
): Promise<StatementProgress> {
  const id = statementId(approved.text);
  const current = (): KeyRecord => context.bus.keys.record(record.keyId) ?? record;
  const look = (): StatementProgress => {
    requireNotEnded(current(), id);
    if (statementWith(current(), id) === undefined) throw notRecorded(id);
    return progressOf(context.cluster, current(), id);
  };
  await deliverApprovals(context, record, approved, options.reportsSkr === true, signal);
  const progress = await awaitNodes(context, look, options, signal);
  const { awaits } = progress;
  // A move may need approvals, for which a request without a lifetime leaves no time.
  if (awaits !== "refresh" && (awaits !== "move" || options.waitMs === 0)) return progress;
  const failure = await replaceShares(context, current(), progress, options, signal);
  // Another client may have done the same at the same time.
  if (failure !== undefined && look().awaits === awaits) return { ...look(), failure };
  return await awaitNodes(context, look, options, signal);
}

/** @throws HsmError as `HsmClient.vetoStatement` */
export async function vetoStatement(
  context: ChangeContext,
  record: KeyRecord,
  vetoed: VetoedStatement,
  options: StatementOptions,
  signal: AbortSignal,
): Promise<StatementProgress> {
  const id = statementId(vetoed.text);
  const look = (): StatementProgress => {
    const current = context.bus.keys.record(record.keyId) ?? record;
    const progress = progressOf(context.cluster, current, id);
    return vetoOf(current, id)?.hash === undefined
      ? { ...progress, awaits: "vetoes", nodes: [] }
      : progress;
  };
  await deliverVeto(context, record, vetoed, signal);
  return await awaitNodes(context, look, options, signal);
}

/** Waits while the next step is the nodes'. */
async function awaitNodes(
  { bus }: ChangeContext,
  look: () => StatementProgress,
  { waitMs = defaultWaitMs, onProgress }: StatementOptions,
  signal: AbortSignal,
): Promise<StatementProgress> {
  let reported = "";
  const isOver = (): boolean => {
    const progress = look();
    const text = JSON.stringify(progress);
    if (text !== reported) onProgress?.(progress);
    reported = text;
    return !["confirmations", "receipts", "erasure"].includes(progress.awaits ?? "");
  };
  await waitFor(bus, isOver, signal, AbortSignal.timeout(timerMs(Math.ceil(waitMs))));
  return look();
}

/** Returns the reason for a failure, or undefined. */
async function replaceShares(
  context: ChangeContext,
  record: KeyRecord,
  { awaits, nodes }: StatementProgress,
  options: Options,
  signal: AbortSignal,
): Promise<string | undefined> {
  const { keyId, state, dealing } = record;
  if (state !== "active") return `the key is ${state}: run thsm key keep ${keyId}`;
  const { waitMs: timeoutMs = defaultWaitMs, enrollmentMs, onFingerprint } = options;
  // Without this refresh, shares from before the guard would stay valid.
  const refresh = { keyIds: [keyId] };
  if (awaits === "refresh") return (await refreshKeys(context, refresh, signal))[0]?.failure;
  const { threshold = dealing.threshold, move } = guardInForce(record)?.statement ?? {};
  const repair = move?.repair?.epoch === dealing.epoch ? move.repair.nodes : [];
  const request = {
    wishes: [{ keyId, nodes, threshold, repair }],
    lost: move?.lost ?? [],
    reason: "the move that the key's guard describes",
  };
  const run = { timeoutMs, enrollmentMs, ...(onFingerprint && { onFingerprint }) };
  return (await redealKeys(context, { ...request, ...run }, signal))[0]?.failure;
}
