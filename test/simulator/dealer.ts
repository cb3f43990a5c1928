/** @module Scripted honest clients that generate, refresh, redeal and restore keys, with the events of the real commands. */
import { randomBytes } from "node:crypto";
import { HsmError } from "../../src/errors.js";
import { custodianSetFields, presentBackup } from "../../src/keys/backups.js";
import {
  dealingsOf,
  redealsOf,
  refreshesOf,
  type CustodianSet,
  type KeyRecord,
} from "../../src/keys/key-record.js";
import { proposedNumbers } from "../../src/keys/group-key.js";
import type { DealingRecord } from "../../src/keys/dealing.js";
import { nextEpoch } from "../../src/keys/epochs.js";
import { createSealingKey } from "../../src/streams/sealing.js";
import { shareMessage } from "../../src/streams/share-channel.js";
import { approve } from "./administrator.js";
import type { SimulatedClient } from "./client.js";
import { custodiansOf, firstProposal, nextProposal, testSignature, vouching } from "./events.js";
import { bodyOf, identityOf } from "./members.js";
import { dealNumbers, numbersOf, refresh, shareOf } from "./scheme.js";
import { dealLifetimeMs } from "./surroundings.js";
import type { World } from "./world.js";

export interface Sharing {
  readonly parties: readonly string[];
  readonly threshold: number;
}

export interface NewKey extends Sharing {
  readonly isImported: boolean;
  readonly isUndestroyable: boolean;
  readonly hasCustodians: boolean;
  /** Makes it a session key. */
  readonly bond?: { readonly owner: string; readonly ends: string } | undefined;
}

export interface Move extends Sharing {
  readonly base: DealingRecord;
  readonly lost: readonly string[];
  /** The nodes whose administrators approve. Undefined for a restore by custodians. */
  readonly approvers: readonly string[] | undefined;
}

const custodians: CustodianSet = custodiansOf("ann", "ben");

/** One run of one command. */
export class Dealer {
  readonly #world: World;
  readonly #client: SimulatedClient;
  readonly #key: string;
  readonly #deadline = AbortSignal.timeout(dealLifetimeMs);

  constructor(world: World, client: SimulatedClient, key: string) {
    this.#world = world;
    this.#client = client;
    this.#key = key;
  }

  async generate(wanted: NewKey): Promise<void> {
    const imported = wanted.isImported ? { imported: true } : {};
    const proposal = await this.#say({ ...firstProposal(wanted), ...imported });
    await this.#orEnd("abandoned", proposal, async () => {
      if (wanted.isUndestroyable) await this.#say({ type: "undestroyable", proposal });
      if (wanted.bond !== undefined) await this.#say({ type: "bound", proposal, ...wanted.bond });
      await this.#distribute(proposal);
      if (wanted.hasCustodians) {
        const backup = randomBytes(32).toString("hex");
        await this.#say({ type: "backed-up", proposal, backup, ...custodianSetFields(custodians) });
      }
      const accepted = wanted.parties.map((_, index) => index + 1);
      await this.#activate({ type: "activated", proposal, accepted });
      this.#world.ledger.generated(proposal, this.#client.link.read, wanted.isUndestroyable);
      this.#world.reach(wanted.isImported ? "imported" : "generated");
    });
  }

  async refresh({ dealing }: KeyRecord, dealers: readonly number[]): Promise<void> {
    const expires = this.#world.clock.time(dealLifetimeMs);
    const redealRequest = { type: "refresh-proposed", proposal: dealing.hash, dealers, expires };
    const attempt = await this.#say(redealRequest);
    await this.#orEnd("refresh-ended", attempt, async () => {
      const [record, dealt] = await this.#until((now) => {
        const own = refreshesOf(now).find(({ hash }) => hash === attempt);
        if (own?.end !== undefined) throw new HsmError("ERR_CONFLICT", own.end);
        return own?.isDealt === true && ([now, own.dealt] as const);
      });
      const commitments = dealers.map((party) =>
        (dealt.get(party) ?? []).map((one) => Buffer.from(one, "base64url")),
      );
      const numbers = proposedNumbers(refresh.next(this.#client.keys.key(record), commitments));
      const own = { type: "refreshed", refresh: attempt, epoch: nextEpoch(record), ...numbers };
      const proposal = await this.#say({ ...nextProposal(record, record.dealing), ...own });
      await this.#dealing(proposal, ({ accepted, parties }) => accepted.size === parties.length);
      await this.#activate({ type: "refreshed-activated", proposal });
      this.#world.reach("refreshed");
    });
  }

  async redeal(record: KeyRecord, move: Move): Promise<void> {
    const { base, parties, threshold, lost, approvers } = move;
    const { publicKey: sealingKey } = await createSealingKey();
    const restores = approvers === undefined ? presentBackup(record)?.hash : undefined;
    const redealRequest = await this.#say({
      ...(restores === undefined
        ? { type: "redeal-proposed" }
        : { type: "redeal-wished", restores }),
      ...(lost.length === 0 ? {} : { lost }),
      proposal: base.hash,
      threshold,
      parties,
      identities: parties.map((node) => identityOf(node).publicKey.text),
      reason: "simulated",
      sealingKey,
      expires: this.#world.clock.time(dealLifetimeMs),
    });
    await this.#orEnd("redeal-ended", redealRequest, async () => {
      if (approvers === undefined) {
        for (const one of custodians.custodians) await this.#say(vouching(redealRequest, one));
      } else await this.#gather(redealRequest, sealingKey, base, approvers);
      const now = await this.#until((one) => {
        const own = redealsOf(one).find(({ hash }) => hash === redealRequest);
        if (own?.end !== undefined) throw new HsmError("ERR_CONFLICT", own.end);
        return (
          (own?.custodianApprovals.size === 2 || (own?.released.size ?? 0) >= base.threshold) && one
        );
      });
      const numbers = dealNumbers(base.proposal.public);
      const own = {
        type: "redealt",
        redeal: redealRequest,
        epoch: nextEpoch(now),
        public: numbers,
      };
      const proposal = await this.#say({ ...nextProposal(now, move), ...own });
      await this.#distribute(proposal);
      await this.#activate({ type: "redealt-activated", proposal });
      this.#world.reach(approvers === undefined ? "restored" : "redealt");
      if (base !== record.dealing) this.#world.reach("redealt from an earlier dealing");
    });
  }

  /** Has the administrators approve, and waits for a quorum of shares. */
  async #gather(
    redealRequest: string,
    sealingKey: string,
    base: DealingRecord,
    approvers: readonly string[],
  ): Promise<void> {
    const givers = new Set<string | undefined>();
    const gathered = new Promise<void>((resolve, reject) => {
      this.#deadline.addEventListener("abort", () => reject(new HsmError("ERR_DEADLINE", "late")));
      this.#client.link.connection.subscribe("thsm.v1.beat", {
        callback: (_error, { data }) => {
          const sealed = bodyOf({ payload: data });
          const numbers = numbersOf(Buffer.from(sealed.ciphertext, "base64url"));
          if (sealed.sealingKey !== sealingKey || numbers !== base.proposal.public) return;
          if (givers.add(sealed.node).size >= base.threshold) resolve();
        },
      });
    });
    for (const node of approvers) {
      const isShown = (record: KeyRecord): boolean =>
        redealsOf(record).some(({ hash, seen }) => hash === redealRequest && seen.has(node));
      this.#until(isShown).then(
        () => approve(this.#world, node, redealRequest),
        () => undefined,
      );
    }
    await gathered;
  }

  /** Seals a share to each one-time key that a party announces, until all parties have accepted. */
  async #distribute(proposal: string): Promise<void> {
    const served = new Set<string>();
    const waiting = ({ ready }: DealingRecord) =>
      [...ready.values()].filter(({ sealingKey }) => !served.has(sealingKey));
    const isComplete = ({ accepted, parties }: DealingRecord): boolean =>
      accepted.size === parties.length;
    for (;;) {
      const dealing = await this.#dealing(
        proposal,
        (one) => isComplete(one) || waiting(one).length > 0,
      );
      if (isComplete(dealing)) return;
      for (const { node, party, sealingKey } of waiting(dealing)) {
        served.add(sealingKey);
        const [key, client] = [this.#key, this.#client.name];
        const to = { key, epoch: dealing.epoch, client, node, party, proposal, sealingKey };
        const share = shareOf(dealing.proposal.public ?? "", party);
        const message = await shareMessage("dealt", identityOf(client), to, share);
        const { broker } = this.#world;
        const stored = await this.#client.link.ask(() => broker.deal(message));
        broker.send(() => this.#world.node(node).take(stored));
      }
    }
  }

  async #activate(event: { type: string; proposal: string; accepted?: number[] }): Promise<void> {
    const { proposal } = event;
    const { threshold } = await this.#dealing(proposal, () => true);
    if (this.#world.nodes.filter((one) => one.signsWith(proposal, "proposed")).length < threshold) {
      throw new HsmError("ERR_DEADLINE", "no test signature");
    }
    await this.#say({ ...event, ...testSignature });
    await this.#dealing(proposal, ({ state }) => state !== "proposed");
  }

  #dealing(hash: string, test: (dealing: DealingRecord) => boolean): Promise<DealingRecord> {
    return this.#until((record) => {
      const dealing = dealingsOf(record).find((one) => one.hash === hash);
      const isRejected = dealing?.state === "proposed" && dealing.rejected.size > 0;
      if (isRejected || dealing?.state === "abandoned") throw new HsmError("ERR_CONFLICT", "over");
      return dealing !== undefined && test(dealing) && dealing;
    });
  }

  async #orEnd(type: string, proposal: string, work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      if (error instanceof HsmError) await this.#say({ type, proposal, reason: error.message });
      throw error;
    }
  }

  #say(fields: object): Promise<string> {
    return this.#client.say(this.#key, fields);
  }

  #until<T>(test: (record: KeyRecord) => T | false | undefined): Promise<T> {
    return this.#client.until(this.#key, this.#deadline, test);
  }
}
