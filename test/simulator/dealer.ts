/** @module Scripted honest clients that generate, refresh, redeal and restore keys, with the events of the real commands. */
import { randomBytes } from "node:crypto";
import { maxJointAttempts } from "../../src/client/changes/joint.js";
import { HsmError } from "../../src/base/errors.js";
import { generationFault } from "../../src/identity/key-settings.js";
import { custodianSetFields, presentBackup } from "../../src/keys/backups.js";
import { dealingsOf, redealsOf, type KeyRecord } from "../../src/keys/key-record.js";
import { needsResharing, type DealingRecord } from "../../src/keys/dealing.js";
import { needsGuard } from "../../src/keys/guard-record.js";
import { nextEpoch } from "../../src/keys/epochs.js";
import { cutReason } from "../../src/streams/wire/fields.js";
import { requiringVersion } from "../../src/streams/wire/key-event.js";
import { createRecipientKey } from "../../src/streams/wire/sealing.js";
import { shareMessage } from "../../src/streams/wire/share-message.js";
import { approve } from "./administrator.js";
import type { SimulatedClient } from "./client.js";
import {
  blankProposal,
  firstProposal,
  nextProposal,
  testSignature,
  custodianApproval,
} from "./events.js";
import { JointAttempt, type AttemptTerms } from "./joint-attempt.js";
import { bodyOf, custodians, identityOf } from "./members.js";
import { dealNumbers, numbersOf, shareOf } from "./scheme.js";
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
  /** Applies only to a joint generation. */
  readonly isLocked?: boolean;
  /** Fields of the first proposal, which include signing limits. */
  readonly restrictions?: object | undefined;
  /** Parties that a joint generation leaves out. */
  readonly absent?: readonly string[];
  /** Parties for whose acceptance a dealer does not wait. */
  readonly missing?: readonly string[];
  /** Makes it a session key. */
  readonly bond?: { readonly owner: string; readonly ends: string } | undefined;
}

export interface Move extends Sharing {
  readonly base: DealingRecord;
  readonly lost: readonly string[];
  /** The nodes whose administrators approve. Undefined for a restore by custodians. */
  readonly approvers: readonly string[] | undefined;
  /** For a resharing: the parties that have no share to prove. */
  readonly absent?: readonly string[];
  /** `--dealer`. */
  readonly wantsDealer?: boolean;
  /** A resharing also makes a backup. */
  readonly hasCustodians?: boolean;
}

/** One run of one command. */
export class Dealer {
  readonly #world: World;
  readonly #client: SimulatedClient;
  readonly #key: string;
  readonly #weakening: object;
  readonly #deadline = AbortSignal.timeout(dealLifetimeMs);

  /** A compromised client changes the fields in `weakening` in its dealings. */
  constructor(world: World, client: SimulatedClient, key: string, weakening: object = {}) {
    this.#weakening = weakening;
    this.#world = world;
    this.#client = client;
    this.#key = key;
  }

  async generate(wanted: NewKey): Promise<void> {
    const fault = generationFault(this.#client.bus.cluster.keys, wanted.threshold, undefined);
    const isJoint = fault === undefined && !wanted.isImported && !this.#world.usesDealers;
    if (isJoint) return await this.#generateJointly(wanted);
    const imported = wanted.isImported ? { imported: true } : {};
    const limited = wanted.restrictions && {
      version: requiringVersion,
      requires: ["limits"],
      ...wanted.restrictions,
    };
    const { missing = [] } = wanted;
    const minimum = missing.length > 0 && { minimum: wanted.threshold };
    const proposal = await this.#say({
      ...firstProposal(wanted),
      ...imported,
      ...limited,
      ...minimum,
    });
    await this.#orEnd("abandoned", proposal, async () => {
      for (const event of attributesOf(wanted, proposal)) await this.#say(event);
      await this.#distribute(proposal, missing);
      if (wanted.hasCustodians) {
        const backup = randomBytes(32).toString("hex");
        await this.#say({ type: "backed-up", proposal, backup, ...custodianSetFields(custodians) });
      }
      const accepted = wanted.parties.flatMap((node, i) => (missing.includes(node) ? [] : i + 1));
      await this.#activate({ type: "activated", proposal, accepted });
      this.#world.ledger.generated(
        proposal,
        proposal,
        this.#client.link.read,
        wanted.isUndestroyable,
      );
      this.#world.reach(wanted.isImported ? "imported" : "generated");
    });
  }

  async refresh({ dealing }: KeyRecord, dealers: readonly number[]): Promise<void> {
    await this.#dealJointly({ proposal: dealing.hash, dealers });
    if (!needsResharing(dealing)) this.#world.reach("dealt key refreshed");
  }

  async redeal(record: KeyRecord, move: Move): Promise<void> {
    const { base, parties, threshold, lost, approvers } = move;
    const { publicKey: sealingKey } = await createRecipientKey();
    const restores = approvers === undefined ? presentBackup(record)?.hash : undefined;
    const isJoint =
      approvers !== undefined &&
      move.wantsDealer !== true &&
      (needsResharing(record.dealing) || needsGuard(record) || !this.#world.usesDealers);
    const backup = move.hasCustodians === true ? custodianSetFields(custodians) : {};
    const absent = move.absent?.length === 0 ? undefined : move.absent;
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
      ...(isJoint ? { type: "reshare-proposed", sealingKey: undefined, absent, ...backup } : {}),
    });
    await this.#orEnd("redeal-ended", redealRequest, async () => {
      if (isJoint) return await this.#reshare(redealRequest, base, approvers);
      if (approvers === undefined) {
        for (const one of custodians.custodians)
          await this.#say(custodianApproval(redealRequest, one));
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
      if (needsResharing(base) && approvers === undefined)
        this.#world.reach("restored after a joint dealing");
      if (base !== record.dealing) this.#world.reach("redealt from an earlier dealing");
    });
  }

  async #generateJointly(wanted: NewKey): Promise<void> {
    const { parties, absent = [], threshold } = wanted;
    const features = [
      ...(wanted.isLocked === true ? ["guard"] : []),
      ...(wanted.restrictions ? ["limits"] : []),
    ];
    const proposal = await this.#say({
      ...blankProposal(wanted, features),
      ...wanted.restrictions,
    });
    const dealers = parties.flatMap((node, index) => (absent.includes(node) ? [] : index + 1));
    const backup = wanted.hasCustodians ? custodianSetFields(custodians) : {};
    const dealing = await this.#dealJointly(
      { proposal, dealers, ...backup },
      attributesOf(wanted, proposal),
    );
    await this.#dealing(dealing, ({ confirmed }) => confirmed.size >= threshold);
    this.#world.ledger.generated(proposal, dealing, this.#client.link.read, wanted.isUndestroyable);
    if (absent.length > 0) this.#world.reach("generated without a node");
  }

  async #reshare(redeal: string, base: DealingRecord, approvers: readonly string[]): Promise<void> {
    this.#callAdministrators(redeal, approvers);
    for (let attempt = 1; ; attempt++) {
      const approved = await this.#until((record) => {
        const own = redealsOf(record).find(({ hash }) => hash === redeal);
        if (own?.end !== undefined) throw new HsmError("ERR_CONFLICT", own.end);
        return own !== undefined && own.approved.size >= own.needed && own.approved;
      });
      const parties = base.parties.flatMap((node, index) => (approved.has(node) ? index + 1 : []));
      const dealers = this.#world.entropy.some(parties, base.threshold);
      try {
        await this.#dealJointly({ proposal: base.hash, dealers, redeal });
        if (attempt > 1) this.#world.reach("reshared at a later attempt");
        return;
      } catch (error) {
        if (!(error instanceof HsmError) || attempt === maxJointAttempts) throw error;
      }
    }
  }

  /** Returns the hash of the activated dealing. */
  async #dealJointly(terms: AttemptTerms, attributes: readonly object[] = []): Promise<string> {
    // A retry at the same instant would be the same message.
    this.#world.clock.elapsedMs++;
    const attempt = new JointAttempt(this.#client, this.#key, (fields) => this.#say(fields));
    return await this.#orEnd("joint-ended", await attempt.propose(terms), async () => {
      const proposal = await attempt.record();
      for (const event of attributes) await this.#say(event);
      await attempt.awaitAcceptance();
      await this.#activate({ type: "joint-activated", proposal });
      return proposal;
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
          if (sealed.sealingKey !== sealingKey) return;
          const numbers = numbersOf(Buffer.from(sealed.ciphertext, "base64url"));
          if (numbers !== base.proposal.public) return;
          if (givers.add(sealed.node).size >= base.threshold) resolve();
        },
      });
    });
    this.#callAdministrators(redealRequest, approvers);
    await gathered;
  }

  #callAdministrators(redealRequest: string, approvers: readonly string[]): void {
    for (const node of approvers) {
      const isShown = (record: KeyRecord): boolean =>
        redealsOf(record).some(({ hash, seen }) => hash === redealRequest && seen.has(node));
      this.#until(isShown).then(
        () => approve(this.#world, node, redealRequest),
        () => undefined,
      );
    }
  }

  /** Seals a share to each one-time key that a party announces, until all but the `missing` ones have accepted. */
  async #distribute(proposal: string, missing: readonly string[] = []): Promise<void> {
    const served = new Set<string>();
    const waiting = ({ ready }: DealingRecord) =>
      [...ready.values()].filter(({ sealingKey }) => !served.has(sealingKey));
    const isComplete = ({ accepted, parties }: DealingRecord): boolean =>
      parties.every((node, i) => accepted.has(i + 1) || missing.includes(node));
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

  async #orEnd<T>(type: string, proposal: string, work: () => Promise<T>): Promise<T> {
    try {
      return await work();
    } catch (error) {
      if (error instanceof HsmError)
        await this.#say({ type, proposal, reason: cutReason(error.message) });
      throw error;
    }
  }

  #say(fields: object): Promise<string> {
    return this.#client.say(
      this.#key,
      "epoch" in fields ? { ...fields, ...this.#weakening } : fields,
    );
  }

  #until<T>(test: (record: KeyRecord) => T | false | undefined): Promise<T> {
    return this.#client.until(this.#key, this.#deadline, test);
  }
}

function attributesOf({ isUndestroyable, bond }: NewKey, proposal: string): object[] {
  return [
    ...(isUndestroyable ? [{ type: "undestroyable", proposal }] : []),
    ...(bond === undefined ? [] : [{ type: "bound", proposal, ...bond }]),
  ];
}
