/**
 * @module Which roster is in force at a position of THSM_KEY, and which successors are proposed. The cluster itself
 * always has the newest roster, which may be a later one.
 */
import { HsmError } from "../base/errors.js";
import type { Cluster } from "../identity/cluster.js";
import type { Roster } from "../identity/roster.js";
import { parseProposal, proposalHash } from "../identity/roster-change.js";
import type { ClusterEvent } from "../streams/wire/cluster-events.js";
import { requestLifetimeMs } from "../identity/approvals.js";
import { dayMs } from "../base/util/durations.js";

/** An operator's further proposals displace its own oldest ones, and never those of another operator. */
const maxProposals = 16;

export interface OpenProposal {
  readonly operator: string;
  readonly proposal: string;
  /** The signed approvals, by node. */
  readonly approvals: Map<string, string>;
  /** Release 0.3.0 skips rejections and knows no expiry, so neither may decide whether a roster is adopted. */
  readonly rejections: Set<string>;
  /** When each operator last proposed it. A compromised one must not end the proposal of another. */
  readonly times: Map<string, number>;
}

/** Whether the nodes that have not rejected the proposal are too few to approve it. */
export function isRejected(inForce: Roster, { proposal, rejections }: OpenProposal): boolean {
  const others = inForce.partyNames.filter((name) => !rejections.has(name));
  return rejections.size > 0 && !inForce.isApproved(inForce.preview(proposal), others);
}

/** Nodes then give no further approval until an operator proposes it again. Those that they have signed stay valid. */
export function hasExpired({ times }: OpenProposal, now: number): boolean {
  // The operator chooses the time, so one far ahead must not extend the lifetime.
  return [...times.values()].every(
    (proposedMs) => now >= proposedMs + requestLifetimeMs || proposedMs > now + dayMs,
  );
}

export interface RosterState {
  /** Into `Cluster.rosters`. */
  index: number;
  /** The open proposals by hash, the oldest first. */
  readonly proposals: Map<string, OpenProposal>;
  /** `node hash`: the node has published the next roster, and has accepted the roster with this hash. */
  readonly adopters: Set<string>;
}

export class RosterTracker {
  readonly #cluster: Cluster;
  #state: RosterState = { index: 0, proposals: new Map(), adopters: new Set() };

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  /** The roster in force. Undefined without the section `[roster]`. */
  get inForce(): Roster | undefined {
    return this.#cluster.rosters[this.#state.index];
  }

  /** The next roster that this member has accepted, but that the stream has not shown so far. */
  get unrecorded(): Roster | undefined {
    return this.#cluster.rosters[this.#state.index + 1];
  }

  get proposals(): ReadonlyMap<string, OpenProposal> {
    return this.#state.proposals;
  }

  /** Whether the node has published `unrecorded` since it accepted `newest`. */
  hasPublished(node: string, newest: Roster): boolean {
    return this.#state.adopters.has(`${node} ${newest.hash}`);
  }

  snapshot(): RosterState {
    return this.#state;
  }

  restore(state: RosterState): void {
    this.#state = state;
  }

  /**
   * Applies an event whose sender is verified. Repeated and late events change nothing.
   * @throws HsmError for an invalid event; `ERR_CONFLICT` if this member has accepted another roster in its place
   */
  take(event: ClusterEvent): void {
    const { inForce } = this;
    if (inForce === undefined) return;
    if (event.type === "roster-proposed") this.#propose(inForce, event);
    else if (event.type === "roster-adopted") this.#adopt(inForce, event);
    else if (event.type === "roster-approved" || event.type === "roster-rejected")
      this.#vote(inForce, event);
  }

  /** An approval replaces the node's rejection, and cannot be withdrawn. */
  #vote(inForce: Roster, event: ClusterEvent<"roster-approved" | "roster-rejected">): void {
    const open = this.#state.proposals.get(event.roster);
    if (open === undefined) return;
    if (event.type === "roster-approved") {
      const node = inForce.approverOf(event.roster, event.approval);
      open.approvals.set(node, event.approval);
      open.rejections.delete(node);
    } else if (
      !open.approvals.has(event.node) &&
      inForce.find("node", event.node)?.retired === false
    )
      open.rejections.add(event.node);
  }

  #propose(inForce: Roster, { operator, proposal, time }: ClusterEvent<"roster-proposed">): void {
    const { proposals } = this.#state;
    if (parseProposal(proposal).predecessor !== inForce.hash) return;
    if (inForce.find("operator", operator)?.retired !== false) {
      throw new HsmError(
        "ERR_UNKNOWN_SENDER",
        `${operator} is not an operator of roster ${inForce.version}`,
      );
    }
    const { hash, change } = inForce.preview(proposal);
    if (change?.byHand === true)
      throw new HsmError("ERR_INVALID_MESSAGE", "a change by hand cannot be proposed");
    const known = proposals.get(hash);
    const proposedMs = Date.parse(time);
    if (known !== undefined) {
      known.times.set(operator, proposedMs);
      return;
    }
    const own = [...proposals].filter(([, one]) => one.operator === operator);
    for (const [oldest] of own.slice(0, 1 - maxProposals)) proposals.delete(oldest);
    proposals.set(hash, {
      operator,
      proposal,
      approvals: new Map(),
      rejections: new Set(),
      times: new Map([[operator, proposedMs]]),
    });
  }

  #adopt(inForce: Roster, step: ClusterEvent<"roster-adopted">): void {
    if (parseProposal(step.proposal).predecessor !== inForce.hash) return;
    const known = this.unrecorded;
    // Approvals are verified even for a known roster, so that a replay puts it in force at the same position.
    const next = inForce.successor(
      step,
      known?.hash === proposalHash(step.proposal) ? "own-file" : "untrusted",
    );
    if (known === undefined) this.#cluster.adopt(next);
    else if (known.hash !== next.hash) {
      throw new HsmError(
        "ERR_CONFLICT",
        `THSM_KEY has a roster ${next.version} that differs from the one that this machine has accepted`,
      );
    }
    const wasVerifiable =
      next.change?.byHand !== true && inForce.find("node", step.node) !== undefined;
    if (wasVerifiable || this.#completesQuorum(step))
      this.#state = { index: this.#state.index + 1, proposals: new Map(), adopters: new Set() };
  }

  /**
   * A member ignores a change by hand, or an unknown sender, until it has the roster. One node could publish such an
   * event early, and a replay would then judge the following key events differently.
   */
  #completesQuorum({ node, newest }: ClusterEvent<"roster-adopted">): boolean {
    const { index, adopters } = this.#state;
    // A later roster's nodes count too, because too few of the next roster's nodes may be left.
    const rosters = this.#cluster.rosters
      .slice(index + 1)
      .filter(({ hash }, at) => at === 0 || hash === newest);
    for (const { hash } of rosters) adopters.add(`${node} ${hash}`);
    return rosters.some(
      (one) => one.parties.filter(({ name }) => this.hasPublished(name, one)).length >= one.quorum,
    );
  }
}
