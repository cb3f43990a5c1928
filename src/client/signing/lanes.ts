/**
 * @module A session's lanes, each of which batches inputs of one kind for one key. Each batch is signed in a
 * run, whose result or failure is recorded. An inquiry follows if a share was invalid.
 */
import { setMaxListeners } from "node:events";
import { describeError, HsmError, reasonOf } from "../../errors.js";
import { toBase64url } from "../../util/encoding.js";
import { defined } from "../../util/lists.js";
import { needsGuard } from "../../keys/guard-record.js";
import type { KeyRecord } from "../../keys/key-record.js";
import { needsPreimage } from "../../keys/policy.js";
import type { SigningInput, ThresholdKey } from "../../scheme/index.js";
import type { RequestKind } from "../../streams/wire/requests.js";
import { inquire, type Incident } from "../blame/inquiry.js";
import type { Bus } from "../bus.js";
import { atMost } from "../deadline.js";
import { maxClockOffsetMs } from "../clocks.js";
import { cutReason } from "../../streams/wire/fields.js";
import { Backlog } from "./backlog.js";
import { Batcher, lastDeadline, type Item } from "./batcher.js";
import { Gatherer } from "./gatherer.js";
import { track, type PublishedRequest, type SessionRecord } from "./session-record.js";
import { SigningRun } from "./signing-run.js";
import type { Outcome, RequestFields, RunContext, Work } from "./work.js";
import type { SigningResult } from "../../streams/wire/audit-events.js";
import type { SessionEventFields } from "./session-chain.js";

/** Keeps a request within the message size limit of every stream, and its evidence small enough to publish. */
const batchBytes = 12 * 1024;
/** The evidence for RSA and ECDSA has several requests, each of which repeats the preimages. */
const preimageBatchBytes = 6 * 1024;
const fewestOfRound = 32;
/** Long enough for threads that were answered together to call again, and short compared with a signature. */
const maxGatherMs = 10;

export type LaneInput = Pick<SigningInput, "encoding" | "hash" | "data">;

/** What the lanes need of their client. */
export interface LanesContext {
  readonly bus: Bus;
  readonly window: number;
  readonly batch: number;
  /** Called for each request of an application. */
  readonly onSigning?: () => void;
}

export class Lanes {
  readonly #context: LanesContext;
  readonly #session: string;
  readonly #auditTrail: SessionRecord;
  readonly #batchers = new Map<string, Batcher>();
  readonly #gatherer: Gatherer;
  readonly #deferred: (() => void)[] = [];
  readonly #runs = new Set<Promise<unknown>>();
  readonly #ending = new AbortController();

  constructor(context: LanesContext, session: string, record: SessionRecord) {
    this.#context = context;
    this.#session = session;
    this.#auditTrail = record;
    this.#gatherer = new Gatherer(record, context.bus.health);
    // Every run in progress listens to this signal.
    setMaxListeners(0, this.#ending.signal);
  }

  /** Queues an input in the lane for its kind. */
  add(record: KeyRecord, key: ThresholdKey, input: LaneInput, item: Item): void {
    this.#batcher(record, key, input).add(item);
  }

  /** Waits up to the timeout for calls and runs to finish, and then cancels them. */
  async close(timeoutMs: number): Promise<void> {
    this.#gatherer.close();
    const served = [...this.#batchers.values()].map((one) => one.close(timeoutMs));
    await Promise.all([...served, atMost(timeoutMs, this.#runs)]);
    this.#ending.abort();
    await atMost(timeoutMs, this.#runs);
  }

  #batcher(record: KeyRecord, key: ThresholdKey, input: LaneInput): Batcher {
    const lane = `${record.dealing.hash} ${input.encoding} ${input.hash ?? ""} ${needsGuard(record)}`;
    const known = this.#batchers.get(lane);
    if (known !== undefined) return known;
    this.#dropIdleLanes();
    const { bus, window, batch } = this.#context;
    // Only the nodes check a guard, and they refuse a request as a whole.
    const most = needsGuard(record) ? 1 : batchFactor(key) * batch;
    const backlog = bus.backlogs.get(key) ?? new Backlog(window * most);
    bus.backlogs.set(key, backlog);
    const batcher = new Batcher({
      window,
      // Nodes would refuse a batch above the rate limit as a whole.
      batch: Math.min(most, record.proposal.maxInputs, record.proposal.rateLimit ?? most),
      backlog,
      require: (items) => key.requireSignable(...items.map(({ encoded }) => encoded)),
      ...(key.needsRound ? { inputsPerExtraRequest: fewestOfRound } : {}),
      batchBytes: needsPreimage(record) ? preimageBatchBytes : batchBytes,
      isDistant: () => bus.health.distance.isLong,
      defer: this.#defer,
      gatherMs: (meanMs) => Math.min(maxGatherMs, meanMs / 10),
      sign: async (items) => {
        this.#context.onSigning?.();
        return (await this.#sign(record, key, input, items, lastDeadline(items))).signatures;
      },
      beforeReturn: (items) => this.#auditTrail.openedBy(lastDeadline(items)),
    });
    this.#batchers.set(lane, batcher);
    return batcher;
  }

  /** Keys come and go, and a lane is recreated on demand. Each call continues after the busy lane that ended the last. */
  #dropIdleLanes(): void {
    for (const [name, lane] of this.#batchers) {
      this.#batchers.delete(name);
      if (!lane.isIdle) return void this.#batchers.set(name, lane);
    }
  }

  /** All lanes send in one callback, so that their requests share a write to the socket and one to the outbox. */
  readonly #defer = (send: () => void): void => {
    if (this.#deferred.push(send) > 1) return;
    setImmediate(() => {
      for (const one of this.#deferred.splice(0)) one();
    });
  };

  /** Retries with the new dealing if the key was redealt or refreshed meanwhile: the old shares may be erased. */
  async #sign(
    record: KeyRecord,
    key: ThresholdKey,
    input: LaneInput,
    items: readonly Item[],
    deadlineMs: number,
  ): Promise<Outcome> {
    const { encoding, hash } = input;
    try {
      return await this.run("sign", record, key, encoding, hash, items, deadlineMs);
    } catch (error) {
      const { keys } = this.#context.bus;
      const isRefused = error instanceof HsmError && error.code === "ERR_KEY_NOT_ACTIVE";
      if (isRefused) await keys.catchUp().catch(() => undefined);
      const now = keys.record(record.keyId);
      const hasNewDealing = now?.state === "active" && now.dealing.hash !== record.dealing.hash;
      if (!hasNewDealing || this.#ending.signal.aborted || Date.now() >= deadlineMs) throw error;
      return await this.#sign(now, keys.key(now), input, items, deadlineMs);
    }
  }

  /** Has the nodes sign, and records the outcome. */
  async run(
    kind: RequestKind,
    record: KeyRecord,
    key: ThresholdKey,
    encoding: string,
    hash: string | undefined,
    items: readonly Pick<Item, "data" | "encoded" | "salt" | "preimage">[],
    deadlineMs: number,
  ): Promise<Outcome> {
    if (this.#ending.signal.aborted) throw new HsmError("ERR_ABORTED", "the session was closed");
    const salts = defined(items.map(({ salt }) => salt));
    const work: Work = {
      kind,
      record,
      key,
      encoding,
      hash,
      inputs: items.map(({ data }) => data),
      preimages: items[0]?.preimage && items.flatMap(({ preimage }) => preimage ?? []),
      salts: encoding === "pss" ? salts : undefined,
      encoded: items.map(({ encoded }) => encoded),
      deadlineMs,
    };
    // A guard makes each node read THSM_KEY first, which would delay the other keys.
    if (kind !== "sign" || needsGuard(record)) return await this.#run(work);
    return await this.#gatherer.during(work, (gatherer) => this.#run(work, gatherer));
  }

  async #run(work: Work, gatherer?: Gatherer): Promise<Outcome> {
    const { bus } = this.#context;
    const { signal } = this.#ending;
    const { record, deadlineMs } = work;
    /** All requests of this run, including those for share proofs, and their IDs. */
    const asked: PublishedRequest[] = [];
    const rids: string[] = [];
    const note = ({ rid }: RequestFields, published: PublishedRequest): PublishedRequest => {
      asked.push(published);
      rids.push(rid);
      return published;
    };
    const publish: RunContext["publish"] = (fields, untilMs) =>
      note(fields, this.#auditTrail.request(fields, untilMs));
    const run = new SigningRun(work, {
      cluster: bus.cluster,
      session: this.#session,
      collector: bus.collector,
      health: bus.health,
      book: bus.book,
      log: bus.log,
      signal,
      publish,
      together: gatherer && {
        rank: (nodes) => gatherer.rank(nodes),
        publish: async (fields) => note(fields, await gatherer.publish(work, fields)),
      },
    });
    const head = { key: record.keyId, epoch: record.dealing.epoch };
    const running = run.run();
    track(this.#runs, running);
    try {
      const outcome = await running;
      bus.calls.nodes.observe(outcome.elapsedMs);
      const contributions = run.contributions(outcome.quorum);
      const subjects = contributions.map(([{ message }]) => message.subject);
      for (const [answer, request] of contributions) {
        bus.storedCheck.watch(
          answer,
          request,
          asked.find(({ message }) => message === request)?.slot,
          subjects,
        );
      }
      const result: SessionEventFields<SigningResult> = {
        type: "result",
        rid: outcome.rid,
        ...head,
        quorum: outcome.quorum,
        signatures: outcome.signatures.map(toBase64url),
        elapsedMs: outcome.elapsedMs,
      };
      const { incident } = run;
      const full = (): SessionEventFields => ({ ...result, ...bus.book.namedOver(rids) });
      // Write the result to the outbox before any signature is returned.
      if (incident === undefined) {
        this.#releaseSlots(run, asked, deadlineMs);
        await bus.calls.record.during(this.#auditTrail.append(full()));
      } else {
        const saved = this.#auditTrail.savePreliminary(result);
        this.#inquire(incident, publish, () => {
          this.#auditTrail.appendInBackground(full(), result);
          this.#releaseSlots(run, asked, deadlineMs);
        });
        await saved;
      }
      return outcome;
    } catch (error) {
      const code = error instanceof HsmError ? error.code : "ERR_INTERNAL";
      const reason = cutReason(reasonOf(error));
      const failed: SessionEventFields = {
        type: "failure",
        rid: run.rid,
        key: record.keyId,
        code,
        reason,
      };
      // Record the failure only if the request is, or may be, on its stream.
      const recorded = asked[0]?.isTaken.then(
        (isTaken) => isTaken && this.#auditTrail.appendInBackground(failed),
      );
      if (recorded !== undefined) track(this.#runs, recorded);
      const { incident } = run;
      const leave = (): void => this.#releaseSlots(run, asked, deadlineMs);
      if (incident === undefined) leave();
      else this.#inquire(incident, publish, leave);
      throw error;
    }
  }

  /** Releases the requests' slots, each of which becomes free when no node can answer on it any more. */
  #releaseSlots(run: SigningRun, asked: readonly PublishedRequest[], deadlineMs: number): void {
    const { collector } = this.#context.bus;
    for (const { message, leave } of asked) {
      leave(() =>
        collector.silence(message, run.awaitedNodes(message), deadlineMs + maxClockOffsetMs),
      );
    }
  }

  /** Runs an inquiry in the background, and then calls the callback. */
  #inquire(incident: Incident, publish: RunContext["publish"], onDone?: () => void): void {
    const { bus } = this.#context;
    const inquiry = inquire(incident, {
      cluster: bus.cluster,
      keys: bus.keys,
      collector: bus.collector,
      book: bus.book,
      signal: this.#ending.signal,
      publish,
    });
    const failed = (error: unknown): void =>
      bus.log.error(
        { event: "inquiry-failed", session: this.#session, error: describeError(error) },
        "cannot determine which node sent an invalid share",
      );
    track(this.#runs, inquiry.catch(failed).then(onDone));
  }
}

/**
 * In schemes with a round, a request costs as much as dozens of its signatures, so batches are larger. The evidence
 * against a node must still fit into a report. It has every answer, and an Ed25519 share grows with the threshold.
 */
function batchFactor({ needsRound, threshold, parties }: ThresholdKey): number {
  if (!needsRound) return 1;
  return threshold <= 3 && parties <= 5 ? 4 : 2;
}
