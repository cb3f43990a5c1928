/**
 * @module The one function that decides whether and when a node erases a share. It is pure; `erasures.ts` acts on it.
 * Every erasure needs a cause in THSM_KEY, so a share without a record is left to the administrator.
 */
import { wasActivated, type DealingRecord } from "../../keys/dealing.js";
import { dealingsOf, type KeyRecord } from "../../keys/key-record.js";
import { unmetRequirement } from "../../streams/wire/capabilities.js";
import type { ErasureCause } from "../../identity/approvals/requests.js";

interface ShareFacts {
  /** What THSM_KEY shows. */
  readonly shown: {
    readonly record: KeyRecord;
    readonly dealing: DealingRecord;
    readonly party: number;
  };
  /** The remaining facts come from the node's own disk, because the broker can hide, reorder and insert events. */
  readonly wasActive: boolean;
  /** The node has recorded that the share has not signed. After a loss of records, neither this nor `wasActive` holds. */
  readonly isUnused: boolean;
  /** The key is undestroyable, or the administrator has ordered the node to keep it. */
  readonly isUndestroyable: boolean;
  /** The guard that the node has stored is not the one in THSM_KEY. */
  readonly hasOtherGuard?: boolean;
  /** Whether the node's own cluster.toml lists that client in the key's token. */
  readonly isClient: (client: string) => boolean;
  readonly isClosed: (id: string) => boolean;
  /** Whether the node is a party of that dealing and has no share of it. */
  readonly lacksShareOf: (dealing: DealingRecord) => boolean;
  /** Whether that dealing's proofs fail to show that its parties hold this key. */
  readonly isUnproven: (dealing: DealingRecord) => boolean;
}

export interface PendingErasure {
  readonly when: "after-delay" | "by-administrator";
  readonly cause: ErasureCause;
  /** Names the cause: the hash of the `destroyed` event, or else of the share's dealing. */
  readonly id: string;
}

export type Erasure = { readonly when: "never" } | { readonly when: "now" } | PendingErasure;

export function erasureOf(facts: ShareFacts): Erasure {
  const erasure = erasureByKnownRules(facts);
  const { requires, hash } = facts.shown.dealing;
  if (erasure.when === "never" || unmetRequirement(requires) === undefined) return erasure;
  // The unknown feature may forbid this erasure.
  return {
    when: "by-administrator",
    cause: "unsupported",
    id: "id" in erasure ? erasure.id : hash,
  };
}

function erasureByKnownRules(facts: ShareFacts): Erasure {
  const { shown, wasActive, isUnused, isUndestroyable, isClosed, isClient } = facts;
  const { record, dealing, party } = shown;
  const isWithdrawn = dealing.rejected.has(party);
  if (!wasActive && !isShownActive(dealing, party)) {
    if (!isWithdrawn && dealing.state !== "abandoned") return { when: "never" };
    // Together with a later share of this node, a share that never signed would reveal an earlier one.
    if (isUnused) return { when: "now" };
  }
  const successor =
    facts.hasOtherGuard === true ? undefined : settledSuccessor(record, dealing, facts);
  if (successor === "handover") return { when: "now" };
  const delayed = (cause: ErasureCause, id: string): PendingErasure => ({
    when: isUndestroyable || isClosed(id) ? "by-administrator" : "after-delay",
    cause,
    id,
  });
  if (record.state === "destroyed") {
    const erasure = delayed("destroyed", record.lastDecision);
    // The broker can hide that the other nodes have removed the client too.
    return isClient(record.destroyer ?? "") ? erasure : { ...erasure, when: "by-administrator" };
  }
  // This also covers a dealing that the key has fallen back to after a restore.
  if (dealing.state === "active" && !isWithdrawn) return { when: "never" };
  // No holder approves a restore. So the administrators get time to object, even though the new shares are proved.
  if (successor === "restore") return delayed("restored", dealing.hash);
  if (successor === "former client's restore")
    return { when: "by-administrator", cause: "restored", id: dealing.hash };
  const cause = isShownActive(dealing, party) ? (successor ?? "superseded") : "contradicted";
  return { when: "by-administrator", cause, id: dealing.hash };
}

/** Whether THSM_KEY shows that this party's share signs, or has signed. */
export function isShownActive({ state, rejected }: DealingRecord, party: number): boolean {
  return wasActivated(state) && !rejected.has(party);
}

type Succession = "handover" | "restore" | "former client's restore" | "unproven";

/** How a dealing that all its holders have confirmed descends from this one. Epoch numbers alone prove no descent. */
function settledSuccessor(
  record: KeyRecord,
  ancestor: DealingRecord,
  { lacksShareOf, isUnproven, isClient }: ShareFacts,
): Succession | undefined {
  if (ancestor === record.dealing && record.others.length === 0) return undefined;
  /** Descendant → the clients of the restores on the way to it. */
  const descendants = new Map<string, string[]>([[ancestor.hash, []]]);
  let found: Succession | undefined;
  for (const dealing of dealingsOf(record)) {
    const earlier = descendants.get(dealing.base ?? "");
    if (earlier === undefined) continue;
    const restorers = dealing.isRestored ? [...earlier, dealing.proposal.client] : earlier;
    descendants.set(dealing.hash, restorers);
    if (dealing.confirmed.size < dealing.parties.length) continue;
    if (isUnproven(dealing)) found ??= "unproven";
    else if (lacksShareOf(dealing)) continue;
    else if (restorers.length === 0) return "handover";
    // A former client may have kept a key that it dealt, and can then prove shares on nodes of its choice.
    else if (restorers.every((client) => isClient(client))) found = "restore";
    else if (found !== "restore") found = "former client's restore";
  }
  return found;
}
