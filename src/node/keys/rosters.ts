/**
 * @module This node's part in a change of the roster. It shows proposals on its console, publishes its administrator's
 * approvals, and publishes each roster that has enough of them. It repeats an event until THSM_KEY shows it, so it needs
 * no journal, and restores what NATS has lost.
 */
import type { NatsConnection } from "nats";
import { describeError } from "../../base/errors.js";
import type { IdentityKey } from "../../identity/identity-key.js";
import { approvalOf, listApprovers, type Roster, type RosterStep } from "../../identity/roster.js";
import { describeChange, rosterFingerprint } from "../../identity/roster-text.js";
import type { KeyRecord, RedealRequest } from "../../keys/key-record.js";
import { isAutomaticMove, successionOf } from "../../keys/replacement.js";
import { hasExpired, isRejected, type OpenProposal } from "../../keys/roster-tracker.js";
import type { Logger } from "../../base/log.js";
import { signClusterEvent, type ClusterEventFields } from "../../streams/wire/cluster-events.js";
import { storedSubject } from "../../streams/wire/subjects.js";
import type { HistoryCheck } from "../storage/history-check.js";
import { messageHeaders } from "../../streams/connection/headers.js";
import type { ShownProposal } from "../../identity/approvals/requests.js";
import { Mailbox } from "../../identity/approvals/mailbox.js";
import type { ShareIndex } from "../vault/index.js";
import { confirmsAbsence, type ActiveDealings } from "./active-dealings.js";
import type { KeyDirectory } from "./key-directory.js";
import { refusalOf, warningsOn, type OwnSettings } from "./roster-review.js";

export interface RostersOptions extends OwnSettings {
  readonly node: string;
  readonly key: IdentityKey;
  readonly connection: Pick<NatsConnection, "publish">;
  readonly directory: KeyDirectory;
  readonly active: Pick<ActiveDealings, "has">;
  readonly store: Pick<ShareIndex, "sharesOf">;
  readonly historyCheck: Pick<HistoryCheck, "isIntact">;
  readonly dataDir: string;
  readonly log: Logger;
}

/** An event is repeated after 4, 8, 16 … ticks, and then at this interval. */
const longestRetryTicks = 64;

export class Rosters {
  readonly #options: RostersOptions;
  readonly #mailbox: Mailbox<"roster">;
  /** The hashes of all proposals that the administrator has ever approved, and of those that they now reject. */
  readonly #approved = new Set<string>();
  #rejected = new Set<string>();
  /** The number of ticks for which each event has been due. */
  #due = new Map<string, number>();
  /** How many of the rosters were compared with the console. */
  #compared = 0;
  #warnings: { after?: unknown; byRoster: Map<string, string[]> } = { byRoster: new Map() };
  #isBusy = false;
  #lastError = "";

  constructor(options: RostersOptions) {
    this.#options = options;
    this.#mailbox = new Mailbox(options.dataDir, "roster", options.log);
  }

  /** Whether this request needs no verdict: it follows an approved replacement, or serves a node that missed the generation. */
  covers(record: KeyRecord, request: RedealRequest): boolean {
    return isAutomaticMove(this.#options.cluster, record, request, this.#approved, (node) =>
      confirmsAbsence(this.#options, record, node),
    );
  }

  /** Call this every second. It never rejects. */
  async tick(): Promise<void> {
    const { cluster, historyCheck, log } = this.#options;
    if (cluster.roster === undefined || this.#isBusy) return;
    this.#isBusy = true;
    try {
      await this.#readVerdicts();
      const { roster } = cluster;
      this.#reportForgedApprovals();
      const open = this.#openProposals(roster);
      // A stream that is being replaced must receive nothing new.
      if (historyCheck.isIntact) this.#publish(this.#dueEvents(roster, open));
      await this.#mailbox.show({
        version: roster.version,
        fingerprint: rosterFingerprint(roster),
        proposals: this.#shown(roster, open),
      });
      this.#lastError = "";
    } catch (cause) {
      const error = describeError(cause);
      if (error !== this.#lastError)
        log.error(
          { event: "cannot-process-roster-proposals", error },
          "cannot process proposals for the roster; retrying",
        );
      this.#lastError = error;
    } finally {
      this.#isBusy = false;
    }
  }

  async #readVerdicts(): Promise<void> {
    const rejected = new Set<string>();
    for await (const [hash, { action }] of this.#mailbox.read((one) => this.#approved.has(one)))
      (action === "approve" ? this.#approved : rejected).add(hash);
    this.#rejected = rejected;
  }

  #reportForgedApprovals(): void {
    const { cluster, node, log } = this.#options;
    for (const roster of cluster.rosters.slice(this.#compared)) {
      if (this.#approved.has(roster.hash) || !listApprovers(roster).includes(node)) continue;
      log.error(
        {
          event: "somebody-speaks-in-this-node-s-name",
          type: "roster-approved",
          roster: roster.version,
        },
        "another process is using this node's identity: check whether the node's files were copied",
      );
    }
    this.#compared = cluster.rosters.length;
  }

  /** A node never helps to decide the successor of a roster that it has already left. */
  #openProposals(roster: Roster): [Roster, OpenProposal][] {
    const { directory, node } = this.#options;
    if (directory.rosters.inForce !== roster || roster.find("node", node)?.retired !== false)
      return [];
    return [...directory.rosters.proposals.values()].map((one) => [
      roster.preview(one.proposal),
      one,
    ]);
  }

  #dueEvents(roster: Roster, open: readonly [Roster, OpenProposal][]): ClusterEventFields[] {
    const { node, key, directory } = this.#options;
    const [, complete] =
      open.find(([next, { approvals }]) => roster.isApproved(next, [...approvals.keys()])) ?? [];
    const step: RosterStep | undefined = complete
      ? { proposal: complete.proposal, approvals: [...complete.approvals.values()] }
      : directory.rosters.unrecorded?.step;
    if (step !== undefined) {
      if (directory.rosters.hasPublished(node, roster)) return [];
      const { proposal, approvals } = step;
      return [{ type: "roster-adopted", node, proposal, approvals, newest: roster.hash }];
    }
    const events: ClusterEventFields[] = [];
    for (const [next, proposal] of open) {
      const { hash } = next;
      if (proposal.approvals.has(node)) continue;
      if (this.#approved.has(hash) && this.#refusal(next, proposal) === undefined)
        events.push({
          type: "roster-approved",
          node,
          roster: hash,
          approval: approvalOf(node, key, hash),
        });
      else if (this.#rejected.has(hash) && !proposal.rejections.has(node))
        events.push({ type: "roster-rejected", node, roster: hash });
    }
    return events;
  }

  #publish(events: readonly ClusterEventFields[]): void {
    const { connection, key, now } = this.#options;
    const before = this.#due;
    this.#due = new Map();
    for (const event of events) {
      const name = JSON.stringify(event);
      const ticks = before.get(name) ?? 0;
      this.#due.set(name, ticks + 1);
      if (ticks % longestRetryTicks !== 0 && (ticks < 4 || !Number.isInteger(Math.log2(ticks))))
        continue;
      const message = signClusterEvent(key, event, now());
      // Nothing here waits for the acknowledgement, so it serves as the hint.
      const options = { headers: messageHeaders(message), reply: storedSubject(message.subject) };
      connection.publish(message.subject, message.payload, options);
    }
  }

  #shown(roster: Roster, open: readonly [Roster, OpenProposal][]): ShownProposal[] {
    const { cluster, directory, node, now } = this.#options;
    // A replacement stays on the console until the keys have moved, because a resharing may need more approvals than it had.
    const unfinished = new Set(
      directory.active.flatMap(({ outline }) => successionOf(cluster, outline)?.rosters ?? []),
    );
    const late = cluster.rosters.flatMap((before, index) => {
      const next = cluster.rosters[index + 1];
      if (next === undefined || !unfinished.has(next)) return [];
      return {
        ...this.#describe(before, next),
        warnings: [],
        approved: listApprovers(next),
        isDone: this.#approved.has(next.hash),
      };
    });
    const proposed = open.map(([next, one]) =>
      Object.assign(this.#describe(roster, next, one), {
        operator: one.operator,
        warnings: this.#warningsOn(next),
        approved: [...one.approvals.keys()],
        isDone: this.#approved.has(next.hash) && one.approvals.has(node),
        ...(one.rejections.size > 0 && { rejected: [...one.rejections] }),
        ...((isRejected(roster, one) || hasExpired(one, now())) && { hasEnded: true }),
      }),
    );
    return [...late, ...proposed];
  }

  /** They name keys, so they are renewed after each event, but not on every tick. */
  #warningsOn(next: Roster): string[] {
    const { cluster, directory } = this.#options;
    if (this.#warnings.after !== directory.last)
      this.#warnings = { after: directory.last, byRoster: new Map() };
    const { byRoster } = this.#warnings;
    const keys = (): KeyRecord[] =>
      directory.table.outlines().filter((one) => one.state === "active");
    return byRoster.getOrInsertComputed(next.hash, () => warningsOn(cluster, next, keys()));
  }

  #describe(
    before: Roster,
    next: Roster,
    open?: OpenProposal,
  ): Omit<ShownProposal, "warnings" | "approved" | "isDone"> {
    const refusal = this.#refusal(next, open);
    const newcomer = next.change?.add[0]?.name;
    return {
      hash: next.hash,
      version: next.version,
      changes: describeChange(before, next),
      needed: before.neededFor(next),
      ...(newcomer && { newcomer }),
      ...(refusal && { refusal }),
    };
  }

  #refusal({ change }: Roster, open?: OpenProposal): string | undefined {
    if (open !== undefined && hasExpired(open, this.#options.now()))
      return "the proposal has expired by this node's clock: the proposer must repeat thsm cluster change";
    return change && refusalOf(this.#options, change);
  }
}
