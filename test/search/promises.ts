/**
 * @module The manual's promises, as conditions on steps and states. They judge by what really happened, and call none of
 * the rules that decide an erasure. Change a condition only together with the page that it names.
 */
import { receiptsOf } from "../../src/client/changes/receipts.js";
import { dealingWith } from "../../src/keys/key-record.js";
import { describeReceipts } from "../../src/admin/key/views/changes.js";
import { firstHolders } from "./client.js";
import type { Dealt, Erased, Scenario, State } from "./cluster.js";

export interface ManualPromise {
  readonly page: string;
  readonly section: string;
  /** The words of that section which make the promise. A test checks that they are still there. */
  readonly quote: string;
  /** Whether a node may erase this share in this state. */
  readonly allows?: (erased: Erased, state: State) => boolean;
  readonly holdsIn?: (state: State, scenario: Scenario) => boolean;
  /** As `holdsIn`, for the states in which no honest node has anything left to do. */
  readonly holdsAtRest?: (state: State, scenario: Scenario) => boolean;
}

const threatModel = "docs/security/threat-model.md";
const keys = "docs/keys/keys.md";

export type PromiseName =
  | "keyRemains"
  | "erasureHasCause"
  | "failureHasTwoRecords"
  | "revivalHolds"
  | "noOlderShareIsLeft"
  | "replacedSharesAreErased"
  | "activeKeySigns"
  | "latecomerGainsOneShare";

export const promises: Record<PromiseName, ManualPromise> = {
  keyRemains: {
    page: threatModel,
    section: "Joint dealings",
    quote: "can keep two dealings alive, but cannot have both erased",
    holdsIn: (state, { threshold }) =>
      state.dealings.some((one) => isComplete(one, state, threshold)),
  },

  erasureHasCause: {
    page: threatModel,
    section: "Erasure of shares",
    quote: "A node erases a share that has been in use only in the four cases below",
    allows: (erased, state) => !wasUsed(erased, state) || hasCause(erased, state),
  },

  failureHasTwoRecords: {
    page: threatModel,
    section: "Erasure of shares",
    quote: "If either record is missing, the share stays until the administrator erases it",
    allows(erased, state) {
      if (wasUsed(erased, state) || hasCause(erased, state)) return true;
      const { node, name } = erased;
      const dealing = dealingWith(state.shown.record, name);
      const isWithdrawn = dealing?.rejected.has(dealing.parties.indexOf(node) + 1) === true;
      const hasFailed = dealing?.state === "abandoned" || isWithdrawn;
      return hasFailed && state.disks[node]!.has(`unused ${name}`);
    },
  },

  revivalHolds: {
    page: threatModel,
    section: "Erasure of shares",
    quote: "Check that the nodes confirm your revival of the key",
    allows: (erased, state) =>
      !state.disks[erased.node]!.has("revived destruction") ||
      !wasUsed(erased, state) ||
      isReplaced(erased, state),
  },

  noOlderShareIsLeft: {
    page: keys,
    section: "Refresh key shares",
    quote: "is complete when the command prints `no older share is left of this key`",
    holdsIn(state, { impersonated }) {
      // A copied identity key can "hide a remaining share from status" (threat model, "Copied identity keys").
      if (impersonated !== undefined || !isLatestInUse(state)) return true;
      return !hasOlderShare(state) || !reportsCompletion(state);
    },
  },

  replacedSharesAreErased: {
    page: threatModel,
    section: "Erasure of shares",
    quote: "The key was refreshed or redealt, and all new holders have proved their shares",
    holdsAtRest(state, scenario) {
      if (!isUndisturbed(state, scenario) || state.shown.record.state !== "active") return true;
      return Object.entries(state.disks).every(([node, disk]) =>
        disk.all("share").every((name) => !isReplaced({ node, name, isAfterDelay: false }, state)),
      );
    },
  },

  activeKeySigns: {
    page: threatModel,
    section: "Guarantees",
    quote: "Signing continues while k honest nodes are reachable",
    holdsAtRest(state, scenario) {
      const { record } = state.shown;
      if (!isUndisturbed(state, scenario) || record.state !== "active") return true;
      const present = state.dealings.find(({ name }) => name === record.dealing.hash)!;
      return isComplete(present, state, scenario.threshold);
    },
  },

  latecomerGainsOneShare: {
    page: keys,
    section: "Generate a key while nodes are down",
    quote: "A copy of that node's identity key could take this one share, but no other",
    holdsIn: ({ dealings }, { missed = [], threshold }) =>
      dealings.every(
        ({ stolen = [], unapproved: request }) =>
          request === undefined ||
          (missed.length === 1 &&
            stolen.every((node) => missed.includes(node)) &&
            request.threshold === threshold &&
            request.parties.join() === firstHolders.join() &&
            !("clients" in request || "custodians" in request)),
      ),
  },
};

/**
 * Whether k honest nodes have real shares of the dealing, or all its honest nodes if those are fewer. The share of a
 * destroyed key counts even after the deletion delay, because a client has ordered its erasure.
 */
function isComplete(
  { name, parties, isForged }: Dealt,
  { disks }: State,
  threshold: number,
): boolean {
  const honest = parties.flatMap((node) => disks[node] ?? []);
  const holding = honest.filter((disk) => disk.has(`share ${name}`) || disk.has(`expired ${name}`));
  return !isForged && holding.length >= Math.min(threshold, honest.length);
}

function wasUsed({ node, name }: Erased, { disks }: State): boolean {
  return disks[node]!.has(`used ${name}`);
}

/** The first three cases of the manual's table. The search has no administrator, who is the fourth. */
function hasCause(erased: Erased, state: State): boolean {
  const isDestroyed = state.shown.record.state === "destroyed";
  return isReplaced(erased, state) || (isDestroyed && erased.isAfterDelay);
}

/** Whether all honest holders of a real successor have proved their shares. After a restore, the delay must be over too. */
function isReplaced({ name, isAfterDelay }: Erased, { dealings, disks }: State): boolean {
  const follows = ({ base, isRestore }: Dealt): boolean =>
    base !== undefined && (isAfterDelay || !isRestore) && (base.name === name || follows(base));
  const isProved = (one: Dealt): boolean =>
    !one.isForged &&
    one.parties.every(
      (node) =>
        one.stolen?.includes(node) === true || (disks[node]?.has(`proved ${one.name}`) ?? true),
    );
  return dealings.some((one) => follows(one) && isProved(one));
}

/** The manual lets NATS, a lost file or one compromised node stop an erasure or a key ("Joint dealings", "Redeal approvals"). */
function isUndisturbed(state: State, { compromised, impersonated, steals }: Scenario): boolean {
  return (
    steals !== true &&
    !state.isRolledBack &&
    !state.hasLostRecords &&
    (compromised ?? impersonated) === undefined
  );
}

/** A command reports on older shares only after it has activated its own dealing. */
function isLatestInUse({ shown: { record }, dealings }: State): boolean {
  return (
    record.state === "active" &&
    dealings.length > 1 &&
    record.dealing.hash === dealings.at(-1)!.name
  );
}

function hasOlderShare({ dealings, disks }: State): boolean {
  const older = dealings.slice(0, -1).filter(({ isForged }) => !isForged);
  return older.some(({ name }) => Object.values(disks).some((disk) => disk.has(`share ${name}`)));
}

function reportsCompletion({ shown: { record }, disks }: State): boolean {
  // A node that owes no receipt can only tell the client in its report. The holders' receipts must suffice without that.
  const outsiders = Object.keys(disks).filter((node) => !record.dealing.parties.includes(node));
  const unrecorded = outsiders.filter((node) =>
    disks[node]!.all("share").some((name) => dealingWith(record, name) === undefined),
  );
  return describeReceipts(receiptsOf(record, unrecorded)) === "no older share is left of this key";
}
