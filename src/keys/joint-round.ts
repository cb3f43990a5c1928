/** @module The public arithmetic of one attempt at a joint dealing, which nodes, clients and auditors all repeat. */
import { HsmError } from "../base/errors.js";
import type { PublicRecord, PartyKey } from "../scheme/index.js";
import type { JointPlan, JointScheme, JointValues } from "../scheme/joint.js";
import type { JointDealt, JointReady } from "../streams/wire/joint.js";
import type { Proposal } from "../streams/wire/key-event.js";
import { fromBase64url } from "../base/util/encoding.js";
import { jointSchemeOf } from "../scheme/party-schemes.js";
import type { DealingRecord } from "./dealing.js";
import { followsFrom, openProposedKey } from "./group-key.js";
import {
  dealingWith,
  redealsOf,
  type JointRecord,
  type KeyRecord,
  type RedealRequest,
} from "./key-record.js";
import { contextOf, hashOf } from "./protocol-hash.js";

export type Announcement = Pick<JointReady, "sealingKey" | "subsetKeys" | "commitmentHash">;

/**
 * The nodes that must prove their share of a dealing to receive the next one. A receipt for an erasure exempts no node,
 * because a copy of its identity key could have signed it. Nor does a missing acceptance, which NATS can hide. Only the
 * approved request does.
 */
export function provingNodes(base: DealingRecord, request?: RedealRequest): string[] {
  const { absent = [] } = request?.type === "reshare-proposed" ? request : {};
  return base.parties.filter((node) => !absent.includes(node));
}

/** The methods take the attempt's latest record, which has its events only while it is open. */
export class JointRound {
  readonly scheme: JointScheme;
  readonly plan: JointPlan;
  readonly provers: readonly string[];
  readonly #joint: JointRecord;
  /** Dealers are numbered as in the base. */
  readonly #baseParties: readonly string[];

  /** @throws HsmError `ERR_UNSUPPORTED_MECHANISM` if the key's scheme cannot do this; as `openProposedKey` */
  constructor(
    record: KeyRecord,
    joint: JointRecord,
    open: (base: DealingRecord) => PartyKey = ({ proposal }) => openProposedKey(proposal),
  ) {
    const { purpose, parties, threshold, request } = joint;
    const base = purpose === "generation" ? undefined : dealingWith(record, request.proposal);
    const scheme = jointSchemeOf(record.proposal);
    if (scheme === undefined || (base === undefined && !scheme.canGenerate)) {
      const text = `the ${purpose} of ${record.proposal.algorithm} keys needs a dealer`;
      throw new HsmError("ERR_UNSUPPORTED_MECHANISM", text);
    }
    this.scheme = scheme;
    this.#joint = joint;
    this.#baseParties = base?.parties ?? parties;
    const redeal = redealsOf(record).find(({ hash }) => hash === joint.parent);
    this.provers = base === undefined ? [] : provingNodes(base, redeal?.request);
    this.plan = {
      purpose,
      base: base && open(base),
      parties: parties.length,
      threshold,
      dealers: joint.dealers.map((node) => this.baseParty(node)),
      receivers: joint.receivers.map((node) => this.party(node)),
    };
    const fault = scheme.fault(this.plan);
    if (fault !== undefined) throw new HsmError("ERR_UNSUPPORTED_MECHANISM", fault);
  }

  /** The node's index in the new dealing, or 0. */
  party(node: string): number {
    return this.#joint.parties.indexOf(node) + 1;
  }

  baseParty(node: string): number {
    return this.#baseParties.indexOf(node) + 1;
  }

  commitmentHash(node: string, commitments: readonly string[]): string {
    return hashOf("commitments", this.#joint.hash, node, commitments);
  }

  readyContext(node: string, { sealingKey, subsetKeys }: Announcement): Uint8Array {
    return contextOf("ready", this.#joint.hash, node, sealingKey, subsetKeys);
  }

  dealtContext(node: string, dealt: Pick<JointDealt, "view" | "commitments">): Uint8Array {
    return contextOf("dealt", dealt.view, node, dealt.commitments);
  }

  /** The receivers whose `joint-ready` is invalid or missing. */
  wronglyReady({ receivers, ready }: JointRecord): string[] {
    return receivers.filter((node) => !this.#isReady(ready.get(node)?.event));
  }

  #isReady(event: JointReady | undefined): boolean {
    if (event === undefined) return false;
    const { scheme, plan } = this;
    const { node, subsetKeys, commitmentHash, proof } = event;
    if (!scheme.isLead(plan, this.party(node), subsetKeys.map(decodeBytes))) return false;
    if (plan.base === undefined) return commitmentHash !== undefined;
    if (!this.provers.includes(node)) return true;
    const party = this.baseParty(node);
    const context = this.readyContext(node, event);
    return (
      proof !== undefined && scheme.isShareProof(plan.base, party, decodeBytes(proof), context)
    );
  }

  /** The dealers whose `joint-dealt` is invalid or missing. */
  wronglyDealt({ dealers, ready, dealt }: JointRecord): string[] {
    return dealers.filter((node) => !this.#isDealt(dealt.get(node)?.event, ready.get(node)?.event));
  }

  #isDealt(event: JointDealt | undefined, ready: JointReady | undefined): boolean {
    if (event === undefined) return false;
    const { scheme, plan } = this;
    const { node, commitments, proof } = event;
    const isAnnounced = ready?.commitmentHash === this.commitmentHash(node, commitments);
    if (plan.base === undefined && !isAnnounced) return false;
    const dealt = { commitments: commitments.map(decodeBytes), proof: decodeBytes(proof) };
    return scheme.isContribution(plan, this.baseParty(node), dealt, this.dealtContext(node, event));
  }

  commitments({ ready, dealt }: JointRecord): JointValues<readonly Uint8Array[]> {
    return {
      dealt: new Map(
        [...dealt].map(([node, one]) => [
          this.baseParty(node),
          one.event.commitments.map(decodeBytes),
        ]),
      ),
      led: new Map(
        [...ready].map(([node, one]) => [this.party(node), one.event.subsetKeys.map(decodeBytes)]),
      ),
    };
  }

  /** The public values of the new dealing. @throws as `JointScheme.next` */
  next(joint: JointRecord): PublicRecord {
    return this.scheme.next(this.plan, this.commitments(joint));
  }
}

/** Why a recorded dealing does not follow from its open attempt. Undefined if it does. */
export function recordFault(
  record: KeyRecord,
  joint: JointRecord,
  recorded: Proposal,
): string | undefined {
  try {
    const round = new JointRound(record, joint);
    const wrong = new Set([...round.wronglyReady(joint), ...round.wronglyDealt(joint)]);
    if (wrong.size > 0) return `${[...wrong].join(", ")} published invalid commitments or proofs`;
    if (followsFrom(recorded, round.next(joint))) return undefined;
    return "the new public values do not match the dealers' commitments";
  } catch (error) {
    if (error instanceof HsmError) return error.message;
    throw error;
  }
}

function decodeBytes(text: string): Uint8Array {
  return fromBase64url(text, "commitment or proof");
}
