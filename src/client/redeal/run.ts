/**
 * @module Runs the redeal requests of one command. It publishes them together, so that people approve them together, and
 * deals each key as soon as its `KeySource` is ready.
 */
import { describeError, HsmError } from "../../errors.js";
import { proposedNumbers } from "../../keys/group-key.js";
import { redealsOf } from "../../keys/key-record.js";
import { maxRedealLifetimeMs } from "../../keys/redeal.js";
import type { SignedMessage } from "../../streams/envelope.js";
import type { BackupWish, RedealOptions, RedealProgress, RedealResult } from "../api.js";
import {
  ChangeDriver,
  otherClients,
  type ChangeContext,
  type ShareSource,
} from "../changes/driver.js";
import { dealingMs, sharesFromDealer } from "../changes/share-delivery.js";
import { namesOf, withoutRepeats } from "../changes/progress.js";
import { openReceipts } from "../changes/receipts.js";
import { waitFor } from "../changes/waiting.js";
import { timerMs } from "../deadline.js";
import { Redealer } from "../dealer/redealer.js";
import { publishKeyEvent } from "../keys/decisions.js";
import { requestBody, type RedealPlan } from "./plan.js";

export type RunOptions = Omit<RedealOptions, "wishes">;

/** A published request. */
export type OpenRedeal<Plan extends RedealPlan = RedealPlan> = Plan & {
  readonly message: SignedMessage;
  /** Undefined in a resharing. */
  readonly sealingKey: string | undefined;
  readonly driver: ChangeDriver<"redeal">;
  readonly report: (step: RedealProgress["step"], nodes: readonly string[], total: number) => void;
};

/** Who authorises the requests, and supplies what their keys are reconstructed from. */
export interface KeySource<Plan extends RedealPlan = RedealPlan> {
  /** How often to call `collect` while there are no events. */
  readonly pollMs?: number;
  /** A request that has ended is still completed. */
  readonly outlivesRequest?: boolean;
  /** Called once, when all requests are published. */
  ask(): Promise<void>;
  collect?(): Promise<void>;
  /** The reason to give if the time is up now. Undefined if the request can be completed. */
  reasonNotReady(redeal: OpenRedeal<Plan>): string | undefined | Promise<string | undefined>;
  /** Called when no request can be completed yet. */
  onWait?(): void;
  /** Returns the reason for a failure, or undefined. */
  complete(redeal: OpenRedeal<Plan>): Promise<string | undefined>;
  close(): void | Promise<void>;
}

export const defaultApprovalMs = 3_600_000;
/** A running member acknowledges a request within a second or two. */
const acknowledgeMs = 20_000;

export class RedealRun<Plan extends RedealPlan = RedealPlan> {
  readonly context: ChangeContext;
  readonly signal: AbortSignal;
  /** By the hash of the request. */
  readonly open: Map<string, OpenRedeal<Plan>> = new Map();
  readonly #options: RunOptions;
  #relay: Redealer | undefined;
  #woken = new AbortController();

  constructor(context: ChangeContext, options: RunOptions, signal: AbortSignal) {
    this.context = context;
    this.signal = signal;
    this.#options = options;
  }

  /** The process that holds the one-time keys of the requests. Resharings never start it. */
  get relay(): Redealer {
    return (this.#relay ??= new Redealer());
  }

  /** @throws HsmError as `HsmClient.redealKeys` */
  async execute(plans: readonly Plan[], sourceOf: () => KeySource<Plan>): Promise<RedealResult[]> {
    const { timeoutMs = defaultApprovalMs } = this.#options;
    if (timeoutMs > maxRedealLifetimeMs) {
      const text = `a request can wait for approval for at most ${maxRedealLifetimeMs / 86_400_000} days: reduce --wait`;
      throw new HsmError("ERR_INVALID_ARGUMENT", text);
    }
    const endsMs = performance.now() + timeoutMs;
    let source: KeySource<Plan> | undefined;
    try {
      source = sourceOf();
      for (const plan of plans) await this.#request(plan, timeoutMs);
      await this.context.bus.keys.catchUp();
      await source.ask();
      const results: RedealResult[] = [];
      while (this.open.size > 0) {
        const [{ driver, record }, failure] = await this.#finishNext(source, endsMs);
        this.open.delete(driver.hash);
        const { keyId, dealing } = this.context.bus.keys.record(record.keyId) ?? record;
        const { epoch, threshold, parties: nodes } = dealing;
        const result = { keyId, epoch, threshold, nodes, ...openReceipts(this.context.bus, keyId) };
        results.push(failure === undefined ? result : { ...result, failure });
      }
      return results;
    } catch (cause) {
      // Otherwise nodes would go on releasing their shares for these requests.
      const reason = describeError(cause);
      await Promise.all([...this.open.values()].map(({ driver }) => driver.cancel(reason)));
      throw cause;
    } finally {
      // Ending the process destroys the keys that it has reconstructed.
      this.#relay?.end();
      await source?.close();
    }
  }

  /** The source has received something that is not a key event. */
  wake(): void {
    this.#woken.abort();
  }

  /**
   * A member that does not support epochs, or whose cluster.toml lacks the new nodes, could not use the new shares.
   * @throws HsmError `ERR_CONFLICT`, naming the members that did not respond
   */
  async requireAcknowledgements(): Promise<void> {
    const silent = (): string[] =>
      [...this.open.values()].flatMap(({ driver, nodes, holders, record }) =>
        [...holders, ...nodes, ...otherClients(this.context, record, this.#options.without)].filter(
          // Nobody acknowledges a request that has ended, and its own reason is more useful.
          (name) => driver.change?.end === undefined && driver.change?.seen.has(name) !== true,
        ),
      );
    const late = AbortSignal.timeout(acknowledgeMs);
    await waitFor(this.context.bus, () => silent().length === 0, this.signal, late);
    const names = [...new Set(silent())].toSorted();
    if (names.length === 0) return;
    throw new HsmError(
      "ERR_CONFLICT",
      `no response from ${names.join(", ")} within ${acknowledgeMs / 1000} s. Each must run this version with the current cluster.toml, and a client ` +
        "needs a logged-in application. Use --lost for a node that is permanently gone, or --without to skip a client",
    );
  }

  /** Deals a key whose shares or parts `dealer` holds. Returns the reason for a failure, or undefined. */
  async deal(
    { driver, nodes: parties, threshold, clients, report }: OpenRedeal<Plan>,
    dealer: Redealer,
    enrollmentMs: number,
    backup?: BackupWish,
  ): Promise<string | undefined> {
    const { context, signal } = this;
    const failure = await driver.run(async () => {
      const dealt = await dealer.redeal(driver.keyId, parties.length, threshold, signal);
      const terms = { threshold, parties, ...(clients === undefined ? {} : { clients }) };
      const fields = { ...proposedNumbers(dealt), ...terms };
      return {
        ...sharesFromDealer(context.bus, dealer, { enrollmentMs, backup }, signal),
        dealing: { fields, lifetimeMs: dealingMs(enrollmentMs) },
        onStep: stepReporter({ nodes: parties, report }),
      };
    });
    if (failure !== undefined && signal.aborted) throw failure.cause;
    return failure?.reason;
  }

  async #request(plan: Plan, timeoutMs: number): Promise<void> {
    const { bus, client } = this.context;
    const { keyId } = plan.record;
    // The process behind an earlier request of this client has presumably died.
    for (const earlier of this.#requestsOfClient(keyId))
      await earlier.cancel("a newer request replaced it");
    const sealingKey =
      plan.isResharing === true ? undefined : await this.relay.listen(keyId, this.signal);
    const terms = { ...plan, keyId, base: plan.record.dealing.hash, sealingKey };
    const body = requestBody(this.context.cluster, client, terms, this.#options.reason, timeoutMs);
    const message = await publishKeyEvent(bus, keyId, body);
    const { hash } = message;
    const onProgress = withoutRepeats(this.#options.onProgress);
    const report: OpenRedeal["report"] = (step, nodes, total) => {
      if (nodes.length === 0 && (step === "approved" || step === "accepted")) return;
      const open = plan.approvers.filter((name) => !nodes.includes(name));
      onProgress({ keyId, hash, step, nodes, total, open });
    };
    const driver = new ChangeDriver(this.context, "redeal", keyId, hash, this.signal);
    this.open.set(hash, { ...plan, message, sealingKey, driver, report });
    report("proposed", [], plan.needed);
  }

  /** Waits until a request has been completed or has failed. Returns it, with the reason for a failure. */
  async #finishNext(
    source: KeySource<Plan>,
    endsMs: number,
  ): Promise<[OpenRedeal<Plan>, string | undefined]> {
    const { bus } = this.context;
    for (;;) {
      const { revision } = bus.keys;
      this.#woken = new AbortController();
      await source.collect?.();
      await this.#requireNoImpostor();
      for (const redeal of this.open.values()) {
        const end = redeal.driver.change?.end;
        if (end !== undefined && source.outlivesRequest !== true) return [redeal, end];
        const missing = await source.reasonNotReady(redeal);
        if (missing === undefined) return [redeal, await source.complete(redeal)];
        if (performance.now() < endsMs) continue;
        await redeal.driver.cancel(missing);
        return [redeal, missing];
      }
      source.onWait?.();
      const waitMs = Math.min(source.pollMs ?? Infinity, Math.ceil(endsMs - performance.now()));
      const limits = [this.#woken.signal, AbortSignal.timeout(timerMs(waitMs))];
      await waitFor(bus, () => bus.keys.revision !== revision, this.signal, ...limits);
    }
  }

  /**
   * Another process of this client ends this run's request before it publishes its own.
   * @throws HsmError `ERR_CONFLICT` if a second request in this client's name is open beside one of this run
   */
  async #requireNoImpostor(): Promise<void> {
    const { client } = this.context;
    for (const { driver } of this.open.values()) {
      const other = this.#requestsOfClient(driver.keyId).find(({ hash }) => hash !== driver.hash);
      // The other process may have displaced this run's request with many of its own.
      if (other === undefined || driver.change?.end !== undefined) continue;
      const text = `another process has requested a redeal of key ${driver.keyId} as client ${client}`;
      await other.cancel(text);
      const advice = `If that was not you, the client is compromised: retire it with thsm cluster change --retire ${client}`;
      throw new HsmError("ERR_CONFLICT", `${text}, so the redeal was cancelled. ${advice}`);
    }
  }

  /** The key's open requests in this client's name. */
  #requestsOfClient(keyId: string): ChangeDriver<"redeal">[] {
    const record = this.context.bus.keys.record(keyId);
    return (record === undefined ? [] : redealsOf(record))
      .filter(({ request, end }) => request.client === this.context.client && end === undefined)
      .map(({ hash }) => new ChangeDriver(this.context, "redeal", keyId, hash, this.signal));
  }
}

export function stepReporter({
  nodes,
  report,
}: Pick<OpenRedeal, "nodes" | "report">): ShareSource["onStep"] {
  return (step, dealing) => {
    const done = step === "active" ? nodes : namesOf(dealing, dealing.accepted);
    if (step !== "test") report(step, done, nodes.length);
  };
}
