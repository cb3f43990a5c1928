/**
 * @module Destroys keys. A `destroyed` event takes effect when it is stored. Each node then erases its share,
 * or reports how long it keeps it.
 */
import { describeError, HsmError } from "../../base/errors.js";
import { findRetention, previewRevival } from "../../keys/destruction.js";
import { toleratedCompromises } from "../../keys/group-key.js";
import { holderNames, type DealingRecord } from "../../keys/dealing.js";
import { dealingsOf, type KeyRecord } from "../../keys/key-record.js";
import type { DestroyOptions, DestroyResult } from "../api.js";
import type { Bus } from "../bus.js";
import { decideDestruction } from "./decisions.js";
import { timerMs, within } from "../deadline.js";
import { defined } from "../../base/util/lists.js";

const receiptsMs = 5000;
const publishMs = 15_000;
/** A destruction does not count if another decision on the key overtakes it. */
const maxRaces = 5;

/**
 * Publishes the destruction, and waits up to `waitMs` for receipts. Nodes that are down erase later. Once the
 * destruction is recorded, it returns a result even if the caller cancels.
 * @throws HsmError `ERR_KEY_NOT_ACTIVE` for a key that is being dealt; what publishing throws
 */
export async function destroyKey(
  bus: Bus,
  record: KeyRecord,
  { signal, timeoutMs, waitMs = receiptsMs, onProgress }: DestroyOptions,
): Promise<DestroyResult> {
  const deadlineMs = timeoutMs === undefined ? Infinity : Date.now() + timeoutMs;
  const left = (): number => Math.max(1, deadlineMs - Date.now());
  const { keyId, state } = record;
  if (state !== "active" && state !== "destroyed") {
    throw new HsmError("ERR_KEY_NOT_ACTIVE", `key ${keyId} is ${state}`);
  }
  await recordDestruction(bus, record, { reason: "on request", signal, deadlineMs });
  const limit = AbortSignal.timeout(timerMs(Math.ceil(Math.min(waitMs, left()))));
  const isAwaited = (node: string): boolean => bus.cluster.find("node", node)?.retired !== true;
  let reported = -1;
  const isOver = (one: KeyRecord | undefined): true | undefined => {
    if (one?.state !== "destroyed") return undefined;
    const result = resultOf(one);
    const answers = result.erased.length + result.scheduled.length;
    if (answers > reported) onProgress?.(result);
    reported = answers;
    const isSilent = (node: string): boolean =>
      result.scheduled.every((entry) => entry.node !== node);
    return result.pending.filter(isSilent).some(isAwaited) ? undefined : true;
  };
  try {
    await bus.keys.until(keyId, isOver, AbortSignal.any(defined([limit, signal])));
  } catch (error) {
    // The destruction is recorded, and the receipts may still arrive.
    bus.log.info(
      { event: "not-every-node-has-erased-yet", key: keyId, reason: describeError(error) },
      "key destroyed, but some nodes have not yet reported erasing their shares",
    );
  }
  return resultOf(bus.keys.record(keyId) ?? record);
}

interface Destruction {
  readonly reason: string;
  /** If set, the key is destroyed only while it is a session key of this owner. */
  readonly owner?: string;
  readonly signal: AbortSignal | undefined;
  readonly deadlineMs: number;
}

/**
 * Publishes `destroyed`, and repeats it if another decision has overtaken it. Each event names the record that was
 * checked, so it does not count if the owner has changed since. Returns false if the key has another owner, or none.
 */
export async function recordDestruction(
  bus: Bus,
  record: KeyRecord,
  { reason, owner, signal, deadlineMs }: Destruction,
): Promise<boolean> {
  const { keyId } = record;
  const isCurrent = (): Promise<boolean> =>
    within(bus.keys.catchUp(), {
      deadlineMs: Math.max(Date.now() + 1, deadlineMs),
      signal,
      late: () => new HsmError("ERR_DEADLINE", "the key directory is not up to date"),
    }).then(
      () => true,
      () => false,
    );
  for (let now = record, races = 0; now.state === "active"; races++) {
    if (owner !== undefined && now.owner !== owner) return false;
    if (races === maxRaces || now.destructions.length > record.destructions.length) {
      const text = `key ${keyId} is still active: another client has revived it, or keeps changing its lifetime`;
      throw new HsmError("ERR_CONFLICT", text);
    }
    bus.keys.requireMayDecide(bus.client, now);
    const limits = { timeoutMs: Math.min(publishMs, Math.max(1, deadlineMs - Date.now())) };
    const options = signal === undefined ? limits : { ...limits, signal };
    await decideDestruction(bus, now, reason, options);
    if (!(await isCurrent())) break;
    now = bus.keys.record(keyId) ?? now;
  }
  return true;
}

/** Every party of each of the key's dealings may hold a share until it reports that it has none. */
export function resultOf(record: KeyRecord): DestroyResult {
  const dealings = dealingsOf(record);
  const nodes = [...new Set(dealings.flatMap(({ parties }) => parties))];
  const unerased = (node: string): DealingRecord[] =>
    dealings.filter(({ parties, erased }) => {
      const party = parties.indexOf(node) + 1;
      return party > 0 && !erased.has(party);
    });
  const erased = nodes.filter((node) => unerased(node).length === 0);
  const pending = nodes.filter((node) => unerased(node).some(({ lost }) => !lost.includes(node)));
  const scheduled = pending.flatMap((node): DestroyResult["scheduled"] => {
    const retention = findRetention(record, node, record.lastDecision);
    if (retention?.seconds === undefined) return retention === undefined ? [] : [{ node }];
    const until = new Date(Date.parse(retention.time) + retention.seconds * 1000);
    return Number.isNaN(until.getTime()) ? [{ node }] : [{ node, until: until.toISOString() }];
  });
  const { dealing } = previewRevival(record) ?? {};
  const holders = dealing === undefined ? [] : holderNames(dealing);
  const ends = scheduled
    .filter(({ node }) => holders.includes(node))
    .map(({ until }) => (until === undefined ? Number.MAX_VALUE : Date.parse(until)))
    .toSorted((one, other) => other - one);
  // With fewer answers than the threshold, the earliest of them is all that is certain.
  const end = ends[record.dealing.threshold - 1] ?? ends.at(-1) ?? Number.MAX_VALUE;
  return {
    keyId: record.keyId,
    threshold: record.dealing.threshold,
    mayBeStolen: toleratedCompromises(record.dealing.proposal),
    erased,
    pending,
    scheduled,
    lost: nodes.filter((node) => !erased.includes(node) && !pending.includes(node)),
    beyondRecovery: dealings.every(
      (one) => one.parties.length - one.erased.size <= toleratedCompromises(one.proposal),
    ),
    isRevivable: dealing !== undefined,
    ...(end === Number.MAX_VALUE ? {} : { revivableUntil: new Date(end).toISOString() }),
  };
}
