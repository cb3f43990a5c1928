/**
 * @module Finds the key of an operation, or makes it: whoever asks again, from this process or after it has died, gets
 * the same key.
 */
import { randomBytes } from "node:crypto";
import type { Cluster } from "../../identity/cluster.js";
import type { KeyRecord } from "../../keys/key-life.js";
import { modulusSizes } from "../../scheme/index.js";
import { majorityOf } from "../../util/threshold.js";
import type { CallOptions, GenerateKeyOptions, KeyInfo } from "../api.js";
import type { Bus } from "../bus.js";
import type { ClientConfig } from "../config.js";
import type { Session } from "../session.js";
import { requireSkill } from "../capabilities.js";
import { Dealer } from "./dealer.js";
import { decide } from "./key-decisions.js";
import {
  defaultMinimum,
  keyIdOf,
  schemeFor,
  type KeyWish,
  type ProposalTerms,
} from "./key-proposal.js";
import { dealKeyOut, type KeygenContext } from "./keygen.js";
import type { PreparedDealers } from "./prepared-dealers.js";

/** What making keys needs of its client. */
export interface MakerContext {
  readonly config: Pick<ClientConfig, "name" | "threshold" | "minimumAccepted" | "enrollmentMs">;
  readonly cluster: Cluster;
  readonly dealers: PreparedDealers;
  /** Ends what is under way: the client closes. */
  readonly closing: AbortSignal;
  /** Abandons keys whose dealers are gone. */
  readonly sweep: () => Promise<void>;
  readonly openSession: (bus: Bus, token: string) => Session;
}

interface TimedWish {
  readonly options: KeyWish;
  readonly deadlineMs: number;
}

export class KeyMaker {
  readonly #context: MakerContext;
  readonly #client: string;
  /** Key generations under way in this process, by key id. */
  readonly #generating = new Map<string, Promise<KeyInfo>>();

  constructor(context: MakerContext) {
    this.#context = context;
    this.#client = context.config.name;
  }

  isMaking(keyId: string): boolean {
    return this.#generating.has(keyId);
  }

  /** Settles when nothing is under way any more of what is now. */
  async ended(): Promise<void> {
    await Promise.allSettled(this.#generating.values());
  }

  /**
   * The key of an operation: the one that it has made before, or a new one. `dealer`: has a key already, and is the
   * caller's to end.
   */
  async findOrMake(
    bus: Bus,
    options: KeyWish,
    deadlineMs: number,
    dealer?: KeygenContext["dealer"],
  ): Promise<KeyInfo> {
    await bus.keys.catchUp();
    await this.#context.sweep();
    const operationId = options.operationId ?? randomBytes(16);
    for (let attempt = 1; ; attempt++) {
      const keyId = keyIdOf(this.#client, operationId, attempt);
      const underWay = this.#generating.get(keyId);
      if (underWay !== undefined) return await underWay;
      const record = bus.keys.record(keyId);
      if (record?.state === "active") return bus.keys.info(record);
      if (record === undefined) {
        const wish = { options, deadlineMs };
        const generation = (
          dealer === undefined
            ? this.#generate(bus, keyId, wish)
            : this.#deal(bus, keyId, wish, dealer)
        ).finally(() => this.#generating.delete(keyId));
        this.#generating.set(keyId, generation);
        return await generation;
      }
      if (record.state === "proposed") await this.#takeOver(bus, record);
      // It may have become active meanwhile.
      if (bus.keys.record(keyId)?.state === "active") attempt -= 1;
    }
  }

  /**
   * A process of this client has died over it: whoever asks again by the operation's random name has
   * seen it go. Should it live after all, the stream's order decides whose word counts.
   */
  async #takeOver(bus: Bus, record: KeyRecord): Promise<void> {
    const reason = "the dealer process died, and the key was requested again";
    await decide(bus, this.#client, record, { type: "abandoned", reason });
    await bus.keys.catchUp();
  }

  async #generate(bus: Bus, keyId: string, wish: TimedWish): Promise<KeyInfo> {
    const { algorithm = "rsa", modulusBits = 2048 } = wish.options;
    if (algorithm === "rsa" && !modulusSizes.includes(modulusBits)) {
      await this.requireSize(bus, modulusBits, this.signalOf(wish.options, wish.deadlineMs));
    }
    // Only primes are worth preparing.
    const dealer =
      algorithm === "rsa"
        ? this.#context.dealers.take(modulusBits)
        : new Dealer(0, schemeFor(wish.options));
    try {
      return await this.#deal(bus, keyId, wish, dealer);
    } finally {
      dealer.end();
    }
  }

  async #deal(
    bus: Bus,
    keyId: string,
    { options, deadlineMs }: TimedWish,
    dealer: KeygenContext["dealer"],
  ): Promise<KeyInfo> {
    const context = {
      ...this.terms(options),
      bus,
      cluster: this.#context.cluster,
      dealer,
      openSession: () => this.#context.openSession(bus, options.token),
    };
    const signal = this.signalOf(options, deadlineMs);
    return bus.keys.info(await dealKeyOut(context, keyId, options, signal));
  }

  /**
   * Waits until as many nodes as must accept a new key can take an RSA key of an unusual size. Nodes of earlier releases
   * skip its proposal, and get no share.
   * @throws HsmError what `requireSkill` throws
   */
  async requireSize(bus: Bus, modulusBits: number, signal: AbortSignal): Promise<void> {
    const need = { skill: "any-modulus-size", what: `a modulus of ${modulusBits} bits` } as const;
    const nodes = this.#context.cluster.parties.map(({ name }) => name);
    const count = this.terms({ algorithm: "rsa" }).minimum;
    await requireSkill(bus.health, need, { nodes, count }, { signal });
  }

  /** Fires when the caller gives up, at his deadline, and when the client closes. */
  signalOf({ signal }: CallOptions, deadlineMs: number): AbortSignal {
    const limits = [
      AbortSignal.timeout(Math.max(1, Math.ceil(deadlineMs - Date.now()))),
      this.#context.closing,
    ];
    return AbortSignal.any(signal === undefined ? limits : [...limits, signal]);
  }

  /**
   * What a new key of this client is like, where nobody says otherwise.
   * @throws HsmError `ERR_UNSUPPORTED_MECHANISM`
   */
  terms(options: Pick<GenerateKeyOptions, "algorithm">): ProposalTerms {
    const { cluster, config } = this.#context;
    const parties = cluster.parties.length;
    const wished = config.threshold ?? majorityOf(parties);
    const threshold = schemeFor(options).thresholdFor?.(wished) ?? wished;
    const minimum = config.minimumAccepted ?? defaultMinimum(parties, threshold);
    return {
      client: this.#client,
      threshold,
      // A number that fits the configured threshold may be too low for a scheme that has another.
      minimum: threshold === wished ? minimum : Math.max(threshold, minimum),
      enrollmentMs: config.enrollmentMs,
    };
  }
}
