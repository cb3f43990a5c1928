/**
 * @module The queue in which a client's calls wait for one set of nodes. Lanes (`lane.ts`) take turns, and each turn sends
 * one request: the lane's next batch, and if that is small, the small batches of the session's other keys.
 */
import { HsmError } from "../../base/errors.js";
import { needsGuard } from "../../keys/guard-record.js";
import type { KeyRecord } from "../../keys/key-record.js";
import type { ThresholdKey } from "../../scheme/index.js";
import { mapParts, maxParts, type NonEmpty } from "../../streams/wire/parts.js";
import type { Placement } from "./distance.js";
import { Lane, waitMs, type Batch, type Limits, type QueuedCall } from "./lane.js";
import type { Outage } from "./outage.js";
import type { KeyUse, Outcome, Work } from "./work.js";

/** The limits of a request for several keys. The evidence against a node has whole requests and answers, and must fit into a report. */
const maxSharedInputs = 16;
const maxSharedBytes = 6 * 1024;
/** The period in which signed inputs are counted. It is far longer than any round trip, so latency does not limit throughput. */
const recentMs = 1000;

/** What the queue needs of a session. */
export interface Sender {
  /** Has the batches signed in one request. */
  readonly sign: (works: NonEmpty<Work>) => readonly Promise<Outcome>[];
  /** Resolves when the session may return signatures. */
  readonly openedBy: (deadlineMs: number) => Promise<void>;
  readonly outage: Outage;
}

/** How many inputs of one key the nodes are working on, and how many they have signed recently. */
interface Load {
  inFlight: number;
  signed: number;
}

interface PlannedRequest {
  readonly batches: NonEmpty<Batch>;
  /** When the request stops waiting for more calls. */
  readonly dueMs: number;
}

/** Keys have the same queue if the same nodes would be asked for them. Schemes are separate, so that a stalled round does not delay RSA. */
export function nameQueue({ proposal, dealing }: KeyRecord): string {
  return [proposal.scheme, dealing.threshold, dealing.parties, dealing.holders].join(" ");
}

export class SigningQueue {
  readonly #limits: Limits;
  readonly #placement: Placement;
  /** All lanes, in the order of their turns. A lane keeps its place until it sends, so none can starve another. */
  readonly #turns = new Map<Lane, Sender>();
  /** Each session's lanes by name, in the same order. */
  readonly #sessions = new WeakMap<Sender, Map<string, Lane>>();
  readonly #loads = new WeakMap<ThresholdKey, Load>();
  /** The recently signed batches, oldest first. */
  readonly #recent: { readonly atMs: number; readonly inputs: number; readonly load: Load }[] = [];
  /** The mean duration in the lane that was answered last. A new lane starts with it. */
  #meanMs = 0;
  #isScheduled = false;
  /** The one wait of the queue, which ends when the first incomplete request is due. */
  #timer: NodeJS.Timeout | undefined;

  constructor(limits: Limits, placement: Placement) {
    this.#limits = limits;
    this.#placement = placement;
  }

  add(sender: Sender, use: KeyUse, queued: QueuedCall): void {
    const create = (): Lane => new Lane(use, this.#limits, this.#meanMs);
    const lane = this.#lanesOf(sender).getOrInsertComputed(nameLane(use), create);
    lane.add(queued);
    this.#turns.set(lane, sender);
    this.#schedule();
  }

  #lanesOf(sender: Sender): Map<string, Lane> {
    return this.#sessions.getOrInsertComputed(sender, () => new Map());
  }

  /** Defers sending to the end of this event loop turn, so that simultaneous calls share a request. */
  readonly #schedule = (): void => {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    setImmediate(() => this.#sendDue());
  };

  /** Sends every request that is due, and then waits for the next one. */
  #sendDue(): void {
    this.#isScheduled = false;
    clearTimeout(this.#timer);
    const nowMs = performance.now();
    while (this.#recent[0] !== undefined && this.#recent[0].atMs < nowMs - recentMs) {
      this.#recent[0].load.signed -= this.#recent[0].inputs;
      this.#recent.shift();
    }
    let wakeMs = Infinity;
    /** The sessions whose small batches wait for other keys. */
    const gathering = new Set<Sender>();
    for (const [lane, sender] of this.#turns) {
      const lanes = this.#lanesOf(sender);
      if (!lane.isBusy && lane.countReturning(nowMs) === 0) {
        this.#turns.delete(lane);
        lanes.delete(nameLane(lane.use));
        continue;
      }
      const first = this.#planBatch(lane, nowMs);
      if (first === undefined) continue;
      let request: PlannedRequest = { batches: [first], dueMs: first.dueMs };
      if (first.dueMs <= nowMs && isSmall(first)) {
        if (gathering.has(sender)) continue;
        request = this.#addOtherKeys(first, lanes, nowMs);
        if (request.dueMs > nowMs) gathering.add(sender);
      }
      if (request.dueMs > nowMs) {
        wakeMs = Math.min(wakeMs, request.dueMs);
        continue;
      }
      // This loop reaches these lanes again, after all others.
      for (const batch of request.batches) {
        moveToEnd(this.#turns, batch.lane);
        moveToEnd(lanes, nameLane(batch.lane.use));
      }
      this.#send(sender, request.batches);
    }
    if (wakeMs < Infinity) this.#timer = setTimeout(this.#schedule, Math.ceil(wakeMs - nowMs));
  }

  #planBatch(lane: Lane, nowMs: number): Batch | undefined {
    return this.#hasCapacity(lane) ? lane.plan(nowMs, this.#placement) : undefined;
  }

  /** Fills the request of a small batch with those of the session's other keys. */
  #addOtherKeys(first: Batch, lanes: Map<string, Lane>, nowMs: number): PlannedRequest {
    const batches: [Batch, ...Batch[]] = [first];
    let busy = 0;
    for (const lane of lanes.values()) {
      if (!lane.isBusy) continue;
      busy += 1;
      const batch = lane === first.lane ? undefined : this.#planBatch(lane, nowMs);
      if (batch === undefined || batch.dueMs > nowMs || !isSmall(batch)) continue;
      if (!fit([...batches, batch])) return { batches, dueMs: nowMs };
      if (batches.every((other) => mayShare(other, batch))) batches.push(batch);
    }
    // One request is computed while the other is published or combined. So with two keys, nothing waits.
    if (batches.length >= Math.min(maxParts, busy / 2)) return { batches, dueMs: nowMs };
    const ends = batches.map(({ lane, sinceMs }) => sinceMs + waitMs.otherKeys(lane.meanMs));
    return { batches, dueMs: Math.min(...ends) };
  }

  /**
   * Limits a key's inputs in flight, for all sessions together, to what the nodes sign with it in a second. More
   * would queue on the nodes, appear late, and be sent to further nodes that are just as busy. Here, a timeout costs nothing.
   */
  #hasCapacity({ use, minCapacity }: Lane): boolean {
    const { inFlight, signed } = this.#loadOf(use);
    return inFlight < Math.max(minCapacity, signed);
  }

  #send(sender: Sender, batches: NonEmpty<Batch>): void {
    // After a call has failed here, the request is planned again without it.
    for (const { lane, inputs } of batches) if (failUnsignable(lane.use.key, inputs)) return;
    const works = mapParts(batches, ({ lane, inputs, deadlineMs }): Work => {
      return { ...lane.use, kind: "sign", inputs, deadlineMs };
    });
    const request = Promise.try(sender.sign, works);
    for (const [index, batch] of batches.entries()) {
      const outcome = request.then((outcomes) => outcomes[index]);
      void this.#answer(sender, batch, outcome);
    }
  }

  /** Counts the batch as in flight, and passes its outcome to its calls. */
  async #answer(
    sender: Sender,
    batch: Batch,
    outcome: Promise<Outcome | undefined>,
  ): Promise<void> {
    const { lane, inputs, deadlineMs, sinceMs } = batch;
    lane.begin(batch);
    const load = this.#loadOf(lane.use);
    load.inFlight += inputs.length;
    try {
      // The wait for the session's opening is not the nodes' work, so it delays no other session.
      const signed = await outcome.finally(() => {
        load.inFlight -= inputs.length;
        this.#schedule();
      });
      this.#recent.push({ atMs: performance.now(), inputs: inputs.length, load });
      load.signed += inputs.length;
      await sender.openedBy(deadlineMs);
      sender.outage.over();
      for (const [index, { call }] of inputs.entries()) {
        const signature = signed?.signatures[index];
        if (signature === undefined) call.fail(new HsmError("ERR_INTERNAL", "signature missing"));
        else call.succeed(signature);
      }
    } catch (error) {
      const cause = lane.lastShortfall.causeOf(error, deadlineMs);
      sender.outage.failed(sinceMs, cause);
      for (const { call } of inputs) call.fail(cause);
    }
    lane.end(batch);
    this.#meanMs = lane.meanMs;
    this.#schedule();
  }

  #loadOf({ key }: KeyUse): Load {
    return this.#loads.getOrInsertComputed(key, () => ({ inFlight: 0, signed: 0 }));
  }
}

function nameLane({ record, encoding, hash = "" }: KeyUse): string {
  return `${record.dealing.hash} ${encoding} ${hash} ${needsGuard(record)}`;
}

function moveToEnd<Key, Value>(map: Map<Key, Value>, key: Key): void {
  const value = map.get(key);
  map.delete(key);
  if (value !== undefined) map.set(key, value);
}

/** Whether the batch leaves room for another key. A guard makes each node read THSM_KEY first, which would delay that key. */
function isSmall(batch: Batch): boolean {
  return fit([batch, batch]) && !needsGuard(batch.lane.use.record);
}

function fit(batches: readonly Batch[]): boolean {
  let inputs = 0;
  let bytes = 0;
  for (const batch of batches) {
    inputs += batch.inputs.length;
    bytes += batch.bytes;
  }
  return batches.length <= maxParts && inputs <= maxSharedInputs && bytes <= maxSharedBytes;
}

/** The parts of a request have different keys. Their timeouts are within a factor of two, because the longest decides how long a round waits. */
function mayShare(one: Batch, other: Batch): boolean {
  const ratio = (one.deadlineMs - Date.now()) / (other.deadlineMs - Date.now());
  const isAlike = one.deadlineMs === other.deadlineMs || (ratio >= 1 / 2 && ratio <= 2);
  return isAlike && one.lane.use.record.keyId !== other.lane.use.record.keyId;
}

/**
 * Fails the calls whose input the key cannot sign, because nodes refuse a request as a whole. Returns true if there were any.
 * The check is costly, so it is made once for a batch, and only when that is sent.
 */
function failUnsignable(key: ThresholdKey, inputs: readonly QueuedCall[]): boolean {
  try {
    key.requireSignable(...inputs.map(({ encoded }) => encoded));
    return false;
  } catch (error) {
    if (inputs.length > 1) return inputs.filter((one) => failUnsignable(key, [one])).length > 0;
    inputs[0]?.call.fail(error);
    return true;
  }
}
